"""The names and formats of a cluster's exported logs in an object store. Does no I/O.

    _logs/<cluster>/<uid>/runs/<run>                      JSON: one process of an agent, rewritten periodically
    _logs/<cluster>/<uid>/<log>/<until>_<since>_<run>_<first>-<last>.jsonl.gz     records; plus `.sealed` if encrypted

No cluster can be named `_logs`, so this folder is separate from all backups, and backup operations never touch it.
"""

import gzip
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from borealis_engine.contract.audit import LogEvent
from borealis_engine.contract.encryption import WrappedRing
from borealis_engine.contract.formats import JsonValue
from borealis_engine.volume.encryption.ring import KeyRing

ROOT: Final = "_logs"
RUNS: Final = "runs"
DAY: Final = 86400.0  # seconds
HEARTBEAT_S: Final = 15.0  # seconds between two writes of a run
SILENT_S: Final = 3 * HEARTBEAT_S  # an open run without a heartbeat for this long is considered killed
_TIME: Final = r"(\d{4}-\d\d-\d\dT\d\d)(\d\d)(\d\d\.\d{3}Z)"  # without colons, which some file systems refuse
_NAME: Final = re.compile(rf"(\w+)/{_TIME}_{_TIME}_(\w+)_(\d+)-(\d+)\.jsonl\.gz(\.sealed)?")


@dataclass(frozen=True, slots=True, kw_only=True)
class AgentRun(JsonValue):
    """The heartbeat object that an agent process rewrites periodically to record how far it has exported its logs.

    Each process numbers its records from 1, separately for the audit log and the server log.
    """

    run: str  # random
    instance: str  # name of the pod
    began: str = ""  # no record of it is older
    at: str  # all its records from before this time are in the store, or are marked as missing
    closed: bool  # the process exited cleanly, and all its records are stored
    retention_days: Mapping[str, int]  # of each log that it exports
    stored: Mapping[str, int] = field(default_factory=dict)  # by log: the store has got the records up to this number
    key_ring: WrappedRing | None = None  # of an encrypted cluster; so the store and the KMS key are enough for reading
    is_guest: bool = False  # it ran in a temporary clone, and does not determine the retention


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class Batch:
    """Consecutive log records of one agent process, stored as one object."""

    since: str  # the earliest time of a record
    until: str  # the latest
    run: str
    first: int  # sequence number
    last: int
    log: str
    sealed: bool = False

    @property
    def name(self) -> str:
        """Return the name of the object, within the folder of the cluster."""
        name = f"{name_bound(self.log, self.until)}_{self.since.replace(':', '')}_{self.run}_{self.first}-{self.last}"
        return f"{name}.jsonl.gz{'.sealed' if self.sealed else ''}"


def name_folder(cluster: str, uid: str) -> str:
    """Return the folder of a cluster's logs."""
    return f"{ROOT}/{cluster}/{uid}/"


def name_bound(log: str, time: str) -> str:
    """Return the object name at which to start or stop a listing, in order to select exported log records by time.

    Objects whose last record is older than `time` sort before this name, and all other objects after it.
    """
    return f"{log}/{time.replace(':', '')}"


def parse_batch(name: str) -> Batch | None:
    """Parse an object name produced by `Batch.name`. Return None for any other name."""
    if (found := _NAME.fullmatch(name)) is None:
        return None
    log, *times, run, first, last, sealed = found.groups()
    until = ":".join(times[:3])
    since = ":".join(times[3:])
    return Batch(since=since, until=until, run=run, first=int(first), last=int(last), log=log, sealed=bool(sealed))


def render_record(event: LogEvent, *, log: str, cluster: str, instance: str, run: str, sequence: int) -> dict[str, Any]:
    """Return an audit or server log record as a JSON object. Users query its field names, so they must not change."""
    rare = {
        "class": event.statement_class,
        "session": event.session,
        "proxy": event.proxy,
        "action": event.action,
        "truncated": event.truncated,
        "missing": event.missing,
    }
    return {
        "time": event.time,
        "log": log,
        "kind": event.kind.value,
        "cluster": cluster,
        "instance": instance,
        "role": event.role,
        "identity": event.identity,
        "client": event.client,
        "database": event.database,
        "statement": event.statement,
        "message": event.message,
        **{name: value for name, value in rare.items() if value},
        "run": run,
        "sequence": sequence,
    }


def seal_batch(batch: Batch, packed: bytes, keys: KeyRing | None) -> bytes:
    """Encrypt a batch's gzipped lines if there are `keys`. The name is authenticated, so objects cannot be swapped."""
    return packed if keys is None else keys.seal(f"log/{batch.name}", packed)


def open_batch(batch: Batch, data: bytes, keys: KeyRing | None) -> list[dict[str, Any]]:
    """Return the records of a stored batch. If `keys` is given, the batch must be encrypted.

    Errors from `KeyRing.open` and gzip propagate. Raise ValueError if the content does not match the batch's name.
    """
    packed = data if keys is None else keys.open(f"log/{batch.name}", data)
    records = [json.loads(line) for line in gzip.decompress(packed).splitlines()]
    if not all(isinstance(record, dict) and record.get("run") == batch.run for record in records):
        raise ValueError("it has other content")
    if sum(record.get("missing", 1) for record in records) != batch.last - batch.first + 1:
        raise ValueError(f"it has {len(records)} records")  # gzip accepts an empty file as empty content
    return records
