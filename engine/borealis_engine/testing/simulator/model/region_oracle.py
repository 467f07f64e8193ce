"""Checks a global database's invariants, using the acknowledged log of each region and the stored write mandates.

It compares the log's bytes, not timeline identifiers, so it is independent of `core.lineage`.
"""

from borealis_engine.contract.regions import Mandate
from borealis_engine.contract.volume import VolumeConfig
from borealis_engine.testing.simulator.model import wal
from borealis_engine.testing.simulator.model.key_oracle import KeyOracle
from borealis_engine.testing.simulator.model.oracle import JudgedAgent, Oracle
from borealis_engine.testing.simulator.model.violation import require
from borealis_engine.volume.core.journal import DurableState
from borealis_engine.volume.core.messages import EpochStart, History


class GlobalOracle:
    """Checks the invariants that span several regions."""

    def __init__(self, first: Mandate) -> None:
        self.mandate = first  # the highest one that any operator has stored
        self.logs: dict[str, bytearray] = {}  # the acknowledged log of each region
        self.switchovers = 0
        self.failovers = 0  # after the first one, two regions may write
        self._starts: dict[tuple[int, str], int] = {}  # of each writer's leadership, by timeline and salt

    def stored(self, before: Mandate, mandate: Mandate, *, adopted: bool) -> None:
        """Check a change in a region's stored mandate, which names the region that may write.

        `adopted` means that the region only learned the mandate from another region, so it is not counted as a new
        switchover or failover.
        """
        require(mandate.rank >= before.rank, "the mandate that a region knows never falls", before, mandate)
        self.mandate = max(self.mandate, mandate, key=lambda each: each.rank)
        if adopted or mandate.primary == before.primary:
            return
        if mandate.failovers > before.failovers:
            self.failovers += 1
        else:
            self.switchovers += 1
            self._check_has_all(mandate.primary)

    def committed(self, region: str) -> None:
        """Check that a region which commits is the primary and has all earlier commits, unless a failover occurred."""
        alone = self.failovers > 0 or region == self.mandate.primary
        require(alone, "only the region with the mandate commits", region, self.mandate)
        self._check_has_all(region)

    def _check_has_all(self, region: str) -> None:
        if not self.failovers:
            for other, log in self.logs.items():
                whole = self.logs[region].startswith(log)
                require(whole, "a new primary has every acknowledged commit", region, other, wal.BASE + len(log))

    def relayed(self, source: str, log: bytes) -> None:
        """Check that a secondary's log is a prefix of its source region's log."""
        is_prefix = self.logs[source].startswith(log)
        require(is_prefix, "a secondary's log is a prefix of its source's", source, wal.BASE + len(log))

    def discontinuity(self, source: str, log: bytes, *, known: int, diverged: bool) -> None:
        """Check a secondary region's report that its `log` cannot be continued from the region `source`.

        The reported cause must be divergence (`diverged`), a failover must have occurred, and `log` must not be a
        prefix of the source's log up to the LSN `known`.
        """
        is_prefix = self.logs[source].startswith(log, 0, known - wal.BASE)
        is_right = diverged and self.failovers > 0 and not is_prefix
        require(is_right, "only a log that a failover has left behind diverges", source, wal.BASE + len(log))

    def entered(self, history: History, *, writes: bool) -> None:
        """Check a new leader's timeline: a writer must start a new one, and a secondary must reuse its source's."""
        before, entry = history[-2:]
        origin = (entry.timeline, entry.salt)
        if writes:
            is_highest = entry.timeline == entry.epoch > max(each.timeline for each in history[:-1])
            require(is_highest, "a writer's epoch exceeds all timelines", history)
            self._starts[origin] = entry.start
        elif origin != (before.timeline, before.salt):
            require(entry.timeline > before.timeline, "timelines rise", history)
            require(self._starts.get(origin) == entry.start, "a timeline has one beginning in all regions", entry)


class RegionOracle(Oracle):
    """Checks the invariants of one region's volume, whose leader is a writer or copies another region's log."""

    relay: JudgedAgent

    def __init__(self, keys: KeyOracle, *, region: str, whole: GlobalOracle) -> None:
        super().__init__(keys)
        self._region = region
        self._whole = whole
        whole.logs[region] = self.truth

    def began(self, owner: str, epoch: int, history: History, config: VolumeConfig) -> None:
        """Check a new leader's election, and also its timeline."""
        super().began(owner, epoch, history, config)
        self._whole.entered(history, writes=owner != self.relay.owner)

    def durable(self, owner: str, epoch: int, lsn: int, config: VolumeConfig) -> None:
        """Check a reported durable LSN and, for a writer, that its region is allowed to write."""
        super().durable(owner, epoch, lsn, config)
        if owner != self.relay.owner:
            self._whole.committed(self._region)

    def truncating(self, name: str, before: DurableState, log: bytes, keep: int) -> None:
        """Check that a disk's truncation of its log to `keep` bytes removes no acknowledged log, with one exception.

        In a secondary region, a later leader may have copied the same bytes from the primary again. They were then
        acknowledged in the later epoch, so the older epoch's copy may be truncated.
        """
        at = before.start + keep
        newest = self._histories.get(self._established, ())
        if keep < len(log) and _find_entry(before.held, at) != _find_entry(newest, at):
            self.truncations += 1
        else:
            super().truncating(name, before, log, keep)


def _find_entry(history: History, lsn: int) -> EpochStart | None:
    return next((entry for entry in reversed(history) if entry.start <= lsn), None)
