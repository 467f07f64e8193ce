"""The log of a volume up to a fixed point, for a server that must not replay more."""

from contextlib import aclosing
from dataclasses import replace

from borealis_engine.contract.volume import Lsn, Member
from borealis_engine.volume.client.log.log_source import BEGINNING, Feeds, LogSource
from borealis_engine.volume.core.messages import Feed, History


class LogUntil:
    """A LogSource that never reports a durable LSN beyond `end`, which must be durable."""

    def __init__(self, source: LogSource, history: History, end: Lsn) -> None:
        """Wrap `source` so that its log appears to stop at the LSN `end`.

        `history` must begin with the volume's epochs up to `end`, and may contain later ones.
        """
        self._source = source
        self.end = end
        count = sum(entry.start < end for entry in history)
        if 0 < count < len(history) and history[count - 1].backtrack and history[count].start == end:
            count += 1  # the epoch after a backtrack shows that it has happened
        self.history = history[:count]

    def order(self) -> list[Member]:
        """Return the storage nodes in the order in which to try them for reading the log."""
        return self._source.order()

    def demote(self, member: Member) -> None:
        """Move a storage node to the end of the order in which nodes are tried for reading log."""
        self._source.demote(member)

    async def follow_log(self, member: Member, start: Lsn) -> Feeds:
        """Stream the log from one member. The stream stays open, but yields no bytes at or beyond `end`."""
        async with aclosing(self._source.follow_log(member, start)) as feeds:
            async for feed in feeds:
                yield self._cut(feed)

    async def find_durable(self, start: Lsn = BEGINNING) -> tuple[History, Lsn]:
        """Return the epoch history up to the fixed end LSN, and that LSN."""
        return self.history, self.end

    def _cut(self, feed: Feed) -> Feed:
        return replace(
            feed,
            durable=min(feed.durable, self.end),
            data=feed.data[: max(0, self.end - feed.lsn)],
            history=None if feed.history is None else self.history,
        )
