"""Lists and reads the logs of a cluster in an object store. This needs neither the cluster nor an SQL engine.

Invariant: every loss is reported. Where records are missing, damaged, or may be lost, a gap record is yielded.
"""

import asyncio
import heapq
import zlib
from collections import defaultdict
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import count, pairwise
from typing import Any, Final

from borealis_engine.contract.audit import LogEvent, RecordKind, render_time
from borealis_engine.offsite.audit.layout import (
    DAY,
    RUNS,
    SILENT_S,
    AgentRun,
    Batch,
    name_bound,
    open_batch,
    parse_batch,
    render_record,
)
from borealis_engine.offsite.backup.store.errors import ObjectMissing
from borealis_engine.offsite.backup.store.object_store import ObjectStore
from borealis_engine.volume.encryption.errors import EncryptionError
from borealis_engine.volume.encryption.ring import KeyRing

type Record = dict[str, Any]
READS: Final = 16  # concurrent object reads
KILLED: Final = (
    "later records of this instance may be missing: its agent was killed, or does not reach the object store. "
    "The pod's standard output has those of the audit log"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredLogs:
    """The exported logs of one cluster. Its coroutines raise StoreFailed if the object store fails."""

    store: ObjectStore
    folder: str  # of `layout.name_folder`
    runs: Sequence[AgentRun]  # ordered by their last write
    damaged: Sequence[str] = ()  # names of run objects that cannot be read

    @property
    def retention_days(self) -> dict[str, int]:
        """Return the days for which each exported log is kept, by log name. The last agent to export a log decides.

        A temporary clone of the cluster exports its logs into the cluster's folder in the object store. The clone's
        retention period applies only to a log for which the cluster's own agents have recorded none.
        """
        runs = sorted(self.runs, key=lambda run: not run.is_guest)
        return {name: days for run in runs for name, days in run.retention_days.items()}

    def find_key_holder(self) -> AgentRun | None:
        """Return the run with the most recently wrapped key ring, which opens the records of all runs.

        That need not be the run that wrote last, because an agent can miss a rotation.
        """
        holders = {run.key_ring.rotations: run for run in self.runs if run.key_ring}
        return holders[max(holders)] if holders else None

    async def scan_batches(self, log: str, *, since: str = "", before: str = "") -> AsyncIterator[list[Batch]]:
        """List the stored objects (batches) of the exported log `log`, yielding one page of the listing at a time.

        Only batches whose last record lies between the times `since` and `before` are listed.
        """
        start, end = (self.folder + name_bound(log, time) if time else "" for time in (since, before))
        async for page in self.store.scan(self.folder + log, after=start, before=end):
            yield [batch for each in page if (batch := parse_batch(each.name.removeprefix(self.folder)))]

    async def read(self, log: str, keys: KeyRing | None, *, since: str = "", now: float) -> AsyncIterator[Record]:
        """Yield the records from `since` on, in chronological order. Only a few batches are read ahead."""
        batches = sorted([batch async for page in self.scan_batches(log, since=since) for batch in page])
        gaps = self._find_gaps(log, batches, since, now)
        order = count()
        waiting = sorted((gap["time"], True, next(order), gap) for gap in gaps)  # after the records of the same time
        for at in range(0, len(batches) or 1, READS):
            for records in await asyncio.gather(*(self._read_batch(each, keys) for each in batches[at : at + READS])):
                for record in records:
                    if record["time"] >= since:
                        heapq.heappush(waiting, (record["time"], False, next(order), record))
            following = batches[at + READS : at + READS + 1]
            while waiting and not (following and following[0].since <= waiting[0][0]):
                yield heapq.heappop(waiting)[-1]

    async def _read_batch(self, batch: Batch, keys: KeyRing | None) -> list[Record]:
        try:
            return open_batch(batch, await self.store.get(self.folder + batch.name), keys)
        except (ObjectMissing, EncryptionError, OSError, EOFError, zlib.error, ValueError) as error:
            message = f"{batch.name} cannot be read: {error}"
            return [self._mark_gap(batch.log, batch.run, batch.until, message, batch.last - batch.first + 1)]

    def _find_gaps(self, log: str, batches: Sequence[Batch], since: str, now: float) -> Iterator[Record]:
        """Yield a gap record for each place where exported log records are missing, or may be.

        Records are missing where sequence numbers are skipped. They may be missing if an agent's heartbeat object
        (`AgentRun`) is unreadable, or stopped being updated without a clean shutdown.
        """
        by_run = defaultdict[str, list[Batch]](list)
        for batch in sorted(batches, key=lambda batch: batch.first):
            by_run[batch.run].append(batch)
        holes = [
            (run, one.until, other.first - one.last - 1) for run, own in by_run.items() for one, other in pairwise(own)
        ]
        retention = self.retention_days
        for run in (run for run in self.runs if log in run.retention_days):
            own = by_run[run.run]
            days = min(run.retention_days[log], retention[log])
            holes += _count_ends(run, log, own, max(since, render_time(now - days * DAY)))
            time = max([run.at, *(batch.until for batch in own)])
            # An agent that is silent since before `since` may still run, unless another one has begun in between
            replaced = any(time < other.began <= since for other in self.runs if not other.is_guest)
            replaced = replaced or (run.is_guest and time < since)  # a clone has no successor
            if not run.closed and not replaced and time < render_time(now - SILENT_S):
                yield self._mark_gap(log, run.run, time, KILLED)
        for name, time, missing in holes:
            if missing > 0:
                yield self._mark_gap(log, name, time, f"{missing} records are gone from the store", missing)
        for name in self.damaged:
            message = f"{name} cannot be read, so the last records of that agent may be missing"
            yield self._mark_gap(log, name.rpartition("/")[2], render_time(now), message)

    def _mark_gap(self, log: str, run: str, time: str, message: str, missing: int = 0) -> Record:
        event = LogEvent(time=time, kind=RecordKind.GAP, message=message, missing=missing)
        instance = next((each.instance for each in self.runs if each.run == run), "")
        return render_record(event, log=log, cluster=self.folder.split("/")[1], instance=instance, run=run, sequence=0)


async def open_logs(store: ObjectStore, folder: str) -> StoredLogs:
    """Open the exported logs in a folder of an object store. An empty folder is not an error. Raise StoreFailed."""
    names = [each.name for each in await store.list(folder + RUNS)]
    runs = list[AgentRun]()
    damaged = list[str]()

    async def read_run(name: str) -> None:
        try:
            with suppress(ObjectMissing):  # it has just expired
                runs.append(AgentRun.from_json(await store.get(name)))
        except TypeError, ValueError:
            damaged.append(name)

    for at in range(0, len(names), READS):
        await asyncio.gather(*map(read_run, names[at : at + READS]))
    return StoredLogs(store=store, folder=folder, runs=sorted(runs, key=lambda run: run.at), damaged=sorted(damaged))


def _count_ends(run: AgentRun, log: str, batches: Sequence[Batch], since: str) -> Iterator[tuple[str, str, int]]:
    """Count the log records of one agent process that are missing before its first stored batch and after its last.

    Yield (ID of the process's run, time of the gap, count). `batches` are sorted, and should cover everything from
    `since` on. Earlier batches have expired or were not listed.
    """
    stored = run.stored.get(log, 0)
    if run.began >= since:
        yield run.run, run.began, batches[0].first - 1 if batches else stored
    if batches:
        yield run.run, batches[-1].until, stored - batches[-1].last
