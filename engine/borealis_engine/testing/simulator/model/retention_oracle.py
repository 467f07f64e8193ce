"""Checks the retention invariant: a committed page image, and all log after it, are always retained.

Whenever a simulated disk drops log or a page image, the end of the acknowledged log and every actively pinned LSN must
remain restorable. An LSN is restorable if a page image at or below it is known to be complete, and four disks hold each
byte of log that replay from the image needs.
"""

from collections.abc import Callable, Mapping
from typing import Protocol

from borealis_engine.contract.volume import MemberId, VolumeConfig
from borealis_engine.testing.simulator.model import wal
from borealis_engine.testing.simulator.model.page_image import SimulatedImage
from borealis_engine.testing.simulator.model.violation import require
from borealis_engine.volume.core.journal import DurableState


class KeepingDisk(Protocol):
    """The part of a simulated disk that the retention oracle reads."""

    state: DurableState
    forgetful: bool  # whether it has lost data that it had reported as durable
    images_known: dict[str, bool]

    def written(self, start: int, upto: int) -> bytes:
        """Return a range of the log as it was originally written, ignoring any corruption that was injected since."""


class RetentionOracle:
    """Checks that disks never drop log or page images that are still needed."""

    def __init__(self, truth: bytearray, disks: Callable[[], Mapping[MemberId, KeepingDisk]]) -> None:
        """Create a checker for the retention on the disks that `disks` returns.

        `truth` is the reference copy of all acknowledged log, from the log's first LSN (`wal.BASE`) on.
        """
        self._truth = truth
        self._disks = disks
        self._config: VolumeConfig | None = None  # the latest one in force
        self._counted: set[str] = set()  # images that four disks have known as complete
        self.pins: dict[str, int] = {}  # LSN of each pin in force, by name
        self.dropped = 0  # how often log or an image was dropped

    def configured(self, config: VolumeConfig) -> None:
        """Record the current configuration, and recount the page images, because a new member may hold some."""
        self._config = config
        self.known()

    def known(self) -> None:
        """Update the set of page images that a quorum of disks has recorded as complete."""
        holders = self._holders()
        self._counted |= {name for name, count in holders.items() if count >= self._quorum}

    def trimmed(self, name: str, disk: KeepingDisk, *, is_cut: bool) -> None:
        """Check that a simulated disk was allowed to drop its log below the new retention floor.

        The durable LSN recorded on the disk must be at least that floor. The disk must also know a complete page image
        that makes the dropped log unnecessary, unless the log's epoch was pruned from the epoch history (`is_cut`).
        """
        state = disk.state
        images = disk.images_known
        replaced = any(SimulatedImage.parse(image).log_start >= state.floor for image in images if images[image])
        require(replaced or is_cut, "a complete image here replaces the log that is dropped", name, state.floor)
        require(state.committed >= state.floor, "no log above D is dropped", name, state.committed, state.floor)
        self.check("log was dropped", name, state.floor)

    def check(self, what: str, *details: object) -> None:
        """Check that the end of the log and every pin can still be restored after a disk has dropped something."""
        self.dropped += 1
        end = wal.BASE + len(self._truth)
        spans = self._spans()
        holders = self._holders()
        known = max(1, self._quorum - 1)  # a member that has just joined may not know an image yet
        images = [SimulatedImage.parse(name) for name in self._counted if holders.get(name, 0) >= known]
        copies = 1 if len(spans) == 2 else self._quorum  # the second member has had no vote while it joined
        for name, pin in (("the end of the log", end), *self.pins.items()):
            goal = min(pin, end)  # D may lie inside a record
            starts = [wal.BASE, *(image.log_start for image in images if image.end <= goal)]
            reached = any(_covered(spans, start, goal, copies) for start in starts)
            require(reached, "an image and the log from there reach every commit and pin", name, goal, what, *details)

    @property
    def _quorum(self) -> int:
        return len(self._config.members) // 2 + 1 if self._config else 1

    def _members(self) -> list[KeepingDisk]:
        ids = {member.id for member in self._config.members} if self._config else set()
        return [disk for id, disk in self._disks().items() if id in ids]

    def _holders(self) -> dict[str, int]:
        """Return, for each page image, the number of disks that have recorded it as complete.

        A disk that has lost writes through an injected fault is counted for every image, so that the loss is not blamed
        on retention.
        """
        disks = self._members()
        lost = sum(disk.forgetful for disk in disks)
        names = {name for disk in disks for name in disk.images_known}
        return {name: lost + sum(not d.forgetful and d.images_known.get(name, False) for d in disks) for name in names}

    def _spans(self) -> list[tuple[int, int]]:
        """Return, for each member's disk, the (start, end) LSN range of the acknowledged log that it holds."""
        end = wal.BASE + len(self._truth)
        return [(wal.BASE, end) if disk.forgetful else self._span(disk, end) for disk in self._members()]

    def _span(self, disk: KeepingDisk, end: int) -> tuple[int, int]:
        start = disk.state.start
        low = 0
        high = max(0, min(end, disk.state.flush) - disk.state.start)
        log = disk.written(start, start + high)
        truth = self._truth[start - wal.BASE : start - wal.BASE + high]
        if log != truth:
            while low < high:  # the log agrees with the truth up to `low`, and not up to `high` + 1
                middle = (low + high + 1) // 2
                low, high = (middle, high) if log[:middle] == truth[:middle] else (low, middle - 1)
        return start, start + high


def _covered(spans: list[tuple[int, int]], start: int, goal: int, copies: int) -> bool:
    """Return whether at least `copies` spans contain each byte of [start, goal)."""
    borders = {start, *(border for span in spans for border in span if start < border < goal)}
    return all(sum(low <= at < high for low, high in spans) >= copies for at in borders if at < goal)
