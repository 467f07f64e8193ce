"""Uploads an agent's audit and server log records to the object store.

Invariants:
- The database never waits for the store.
- The object that describes an agent process (`AgentRun`) is stored before the process's first record, and is marked
  `closed` only after its last. A reader of the log can thus detect a killed process, whose last records may be lost.
- A temporary clone writes its records into its source cluster's folder. It encrypts with the source's data key, stores
  no key ring, and deletes nothing. So the source's retention and key rotations cover its records.
"""

import asyncio
import logging
import math
import time
from collections import Counter, deque
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

from borealis_engine.contract.audit import RecordKind, render_time
from borealis_engine.contract.encryption import WrappedRing
from borealis_engine.contract.volume import VolumeConfig
from borealis_engine.offsite.audit.expiry import expire_logs
from borealis_engine.offsite.audit.layout import HEARTBEAT_S, RUNS, AgentRun, Batch, name_folder, seal_batch
from borealis_engine.offsite.audit.trail import LogTrail
from borealis_engine.offsite.backup.store.errors import StoreFailed
from borealis_engine.offsite.backup.store.object_store import ObjectStore
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.transport.tasks import describe_error, keep_trying, start_task, stop_tasks

log = logging.getLogger(__name__)
FLUSH_S: Final = 5.0  # seconds between uploads; a killed pod loses the records of this interval
LAST_FLUSH_S: Final = 5.0  # seconds for which an exiting process waits for the store
LATE_S: Final = 30.0  # seconds after which an upload that still runs is reported
LOST_S: Final = 3600.0  # seconds for which the status shows dropped records
EXPIRE_S: Final = 6 * 3600.0  # seconds between checks for expired records


class LogExporter:
    """Uploads the audit and server log records of one agent process to the object store."""

    def __init__(
        self,
        trail: LogTrail,
        secret: Path | None,
        *,
        config: Callable[[], VolumeConfig],
        keys: KeyRing | None,
        on_change: Callable[[], None],
    ) -> None:
        """Set up the upload of the log records that `trail` collects.

        `secret` is the directory with the object store's settings. `config` returns the volume's newest configuration.
        """
        self._trail = trail
        self._secret = secret
        self._config = config
        self._keys = keys
        self._on_change = on_change
        self._folder = name_folder(trail.export.owner or trail.cluster, trail.export.owner_uid or config().cluster_uid)
        self._is_guest = bool(trail.export.owner)
        self._store: ObjectStore | None = None  # None until it is needed, and after an error: the Secret may change
        self._sending: dict[str, tuple[Batch, bytes]] = {}  # by log: taken from the backlog, and not stored yet
        self._stored = Counter[str]()  # by log: the sequence number up to which the store has the records
        self._run_written = -math.inf  # monotonic clock
        self._reached = asyncio.Event()  # set by the first write; never cleared
        self._progressed = time.monotonic()  # when the last write or attempt ended

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Export records in the background while the block runs, and flush the remaining ones on exit."""
        trail = self._trail
        trail.add_soon(RecordKind.STARTED, f"the agent has started, with {trail.export.to_json()}")
        tasks = [start_task(self._watch(), "the log export monitor")]
        if trail.export.url:
            tasks.append(start_task(keep_trying(self.flush, self._note_failure, FLUSH_S), "the export of logs"))
        if trail.export.url and not self._is_guest:
            tasks.append(start_task(self._keep_expiring(), "the expiry of logs"))
        try:
            yield
        finally:
            await stop_tasks(*tasks)
            await asyncio.wrap_future(trail.add_soon(RecordKind.STOPPED, "the agent ends"))
            try:
                if trail.export.url:
                    async with asyncio.timeout(LAST_FLUSH_S):
                        await self.flush(closing=True)
            except (StoreFailed, TimeoutError) as error:
                log.error(
                    "could not export the last log records at shutdown: %s", str(error) or "the store does not answer"
                )

    async def flush(self, *, closing: bool = False) -> None:
        """Upload all queued log records, and rewrite this process's heartbeat object (`AgentRun`) if that is due.

        An encrypted cluster uploads nothing until the agent has its data keys. Raise StoreFailed.
        """
        if self._keys is not None and not self._keys.key_ids:
            self._progressed = time.monotonic()
            return
        began = time.time()
        ends = {name: backlog.sequence for name, backlog in self._trail.backlogs.items()}
        if not self._reached.is_set():
            await self._write_run(self._trail.began)
        for name, end in ends.items():
            while self._stored[name] < end:
                await self._write_batch(name)
        ring = self._key_ring
        is_rotated = ring is not None and ring.version != self._trail.status.key_version
        if closing or is_rotated or time.monotonic() - self._run_written >= HEARTBEAT_S:
            await self._write_run(began, closed=closing)

    @property
    def _key_ring(self) -> WrappedRing | None:
        """The key ring to store beside the logs."""
        return None if self._is_guest else self._config().key_ring

    async def _write_batch(self, name: str) -> None:
        if name not in self._sending:
            self._sending[name] = self._trail.backlogs[name].take()
        batch, packed = self._sending[name]
        batch = replace(batch, sealed=self._keys is not None)
        keys = self._keys
        if keys is not None and self._is_guest:
            keys = KeyRing(keys.data_keys[1:])  # the inherited ones
        await self._put(batch.name, seal_batch(batch, packed, keys))
        self._stored[name] = batch.last
        del self._sending[name]

    async def _write_run(self, at: float, *, closed: bool = False) -> None:
        trail = self._trail
        run = AgentRun(
            run=trail.run,
            instance=trail.instance,
            began=render_time(trail.began),
            at=render_time(at),
            closed=closed,
            retention_days=trail.export.retention_days,
            stored=dict(self._stored),
            key_ring=self._key_ring,
            is_guest=self._is_guest,
        )
        await self._put(f"{RUNS}/{trail.run}", run.to_json().encode())
        self._run_written = time.monotonic()
        self._reached.set()
        if run.key_ring:
            self._report(key_version=run.key_ring.version)

    async def _put(self, name: str, data: bytes) -> None:
        await self._open_store().put(self._folder + name, data)
        self._progressed = time.monotonic()
        self._report(stored=True, trouble="")

    def _open_store(self) -> ObjectStore:
        export = self._trail.export
        # Without its keys the library would try the default endpoint, with the identity of the Kubernetes node
        if self._store is None and export.secret and not (self._secret and any(self._secret.glob("[!.]*"))):
            raise StoreFailed(f"Secret {export.secret} is missing or empty: make it, or correct {export.field}.secret")
        self._store = self._store or ObjectStore(export.url, self._secret, field=export.field)
        return self._store

    def _note_failure(self, error: BaseException) -> None:
        self._store = None
        self._progressed = time.monotonic()
        trouble = str(error) if isinstance(error, StoreFailed) else describe_error(error)
        if trouble != self._trail.status.trouble:
            log.warning("could not export logs to the object store: %s", trouble)
        self._report(trouble=trouble)

    def _report(self, **fields: object) -> None:
        if self._trail.report(**fields):
            self._on_change()

    async def _watch(self) -> None:
        """Monitor the log export until cancelled, and report its problems in the instance's status.

        The problems are dropped records and an unresponsive object store. Also add a record to the audit log whenever
        the cluster's encryption key is rotated.
        """
        trail = self._trail
        ring = self._config().key_ring
        counts = deque[Counter[str]](maxlen=int(LOST_S / FLUSH_S))  # of dropped records, at each check
        while True:
            before, ring = ring, self._config().key_ring
            if ring is not None and before is not None and ring != before:
                trail.note_action("key", f"the key ring is wrapped by version {ring.version} of {ring.kms_key_id}")
            if trail.export.url:
                counts.append(Counter({name: backlog.dropped for name, backlog in trail.backlogs.items()}))
                self._report(lost=dict(counts[-1] - counts[0]))
                if time.monotonic() - self._progressed > LATE_S and not trail.status.trouble:
                    self._report(trouble=f"{trail.export.url} does not answer; look at {trail.export.field}.url")
            await asyncio.sleep(FLUSH_S)

    async def _keep_expiring(self) -> None:
        async def expire() -> None:
            await expire_logs(self._open_store(), self._folder, self._trail.run)

        await self._reached.wait()
        await keep_trying(expire, lambda error: log.warning("could not delete expired logs: %s", error), EXPIRE_S)
