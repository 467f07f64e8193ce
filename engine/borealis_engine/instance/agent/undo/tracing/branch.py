"""The part of the log in which transactions can be undone: from the last backtrack or gap until now."""

from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextlib import aclosing
from dataclasses import dataclass, replace
from math import inf
from typing import Self

from borealis_engine.contract.jobs import JobFailed
from borealis_engine.contract.tracing import NOT_EXACT
from borealis_engine.contract.transactions import TransactionQuery
from borealis_engine.contract.volume import Lsn, format_lsn
from borealis_engine.instance.agent.undo.search.stretches import LogStretch, SearchStart, plan_stretches
from borealis_engine.instance.agent.undo.search.volume import SearchedVolume
from borealis_engine.volume.core.history import branch_start


@dataclass(frozen=True, slots=True, kw_only=True)
class PresentBranch:
    """The contiguous log that leads to the present state of the database, with the page images in it."""

    volume: SearchedVolume
    stretch: LogStretch
    tell: Callable[[str], None]

    @classmethod
    def find(
        cls,
        volume: SearchedVolume,
        in_volume: Sequence[SearchStart],
        in_backup: Sequence[SearchStart],
        tell: Callable[[str], None],
    ) -> Self:
        """Return the branch. Raise JobFailed if it has no log."""
        after = branch_start(volume.history)
        in_volume, in_backup = ([each for each in starts if each.end > after] for starts in (in_volume, in_backup))
        stretches = plan_stretches(in_volume, in_backup, TransactionQuery(since=inf))
        if not stretches or stretches[-1].onward is None:
            raise JobFailed("no transaction has committed since the last backtrack or upgrade", code=NOT_EXACT)
        return cls(volume=volume, stretch=stretches[-1], tell=tell)

    async def extend(self) -> Self:
        """Return the branch with the log that has been committed meanwhile."""
        return replace(self, stretch=replace(self.stretch, end=await self.volume.find_later_end()))

    def go_back(self, position: int) -> Iterator[SearchStart]:
        """Yield ever older images that lack the transaction at `position`, down to the oldest one.

        Raise JobFailed if there is none.
        """
        starts = [each for each in self.stretch.starts if each.end <= position]
        if not starts:
            raise self._explain_unreached(Lsn(position))
        back = 1
        while back < len(starts):
            yield starts[-back]
            back *= 2
        yield starts[0]

    async def read_log(self, start: SearchStart, at: Lsn, end: int, doing: str = "") -> AsyncGenerator[bytes]:
        """Yield the log from `at` up to `end`, which follows the image `start`. `doing` names the step for progress."""
        stretch = replace(self.stretch, end=min(Lsn(end), self.stretch.end))
        done = 0
        async with aclosing(self.volume.read_batches(at, start, stretch)) as batches:
            async for batch in batches:
                if doing:
                    self.tell(f"{doing}: {done >> 20:,} of at most {stretch.end - at >> 20:,} MiB of log")
                yield batch[: stretch.end - at - done]
                done += len(batch)
                if at + done >= stretch.end:
                    return

    def _explain_unreached(self, position: Lsn) -> JobFailed:
        if position <= branch_start(self.volume.history):
            reason = "a backtrack, a major version upgrade or a resynchronization has replaced the database since"
        else:
            reason = f"the retained log begins at {format_lsn(self.stretch.starts[0].end)}, after"
        return JobFailed(f"{reason} {format_lsn(position)}", code=NOT_EXACT)
