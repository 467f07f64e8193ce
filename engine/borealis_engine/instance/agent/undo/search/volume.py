"""Reads a volume's retained page images and log, to search for transactions that destroyed data."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing
from functools import partial
from typing import Final

from borealis_engine.contract.volume import Lsn, format_lsn
from borealis_engine.instance.agent.undo.search.pinning import ImageLists, pin_oldest
from borealis_engine.instance.agent.undo.search.stretches import LogStretch, SearchStart
from borealis_engine.instance.images.image_choice import ImageChoice
from borealis_engine.instance.images.starting_image import StartingImage
from borealis_engine.service.backoff import Backoff
from borealis_engine.volume.client.creation import open_image
from borealis_engine.volume.client.errors import FeedBroken, LogGone
from borealis_engine.volume.client.images import ImageClient, repeat
from borealis_engine.volume.client.log.committed_end import find_committed_end
from borealis_engine.volume.client.log.log_source import LogSource, NearestLogSource
from borealis_engine.volume.client.log.log_until import LogUntil
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.history import backtracks, epoch_of, includes
from borealis_engine.volume.core.messages import History
from borealis_engine.volume.proto.image import Image
from borealis_engine.volume.transport.tasks import start_task

WRITER_S: Final = 10.0  # how long to wait for the last commits to be confirmed as durable, which needs a writer
ANSWER_S: Final = 60.0  # how long storage nodes or the object store may be unreachable
PAUSE_S: Final = 0.1
BATCH: Final = 2 << 20  # bytes of log that a scan gets at once


class SearchedVolume:
    """Reads a volume during one search of its log for transactions that destroyed data.

    It pins the oldest page image, and thus all retained log, until `aclose`.
    """

    def __init__(self, members: Members, zone: str) -> None:
        self.history: History = ()  # set by `list_starts`
        self._log = NearestLogSource(members, zone=zone, batched=True)
        self._images = ImageClient(members, zone=zone)
        self._choice = ImageChoice(self._images, self._fetch_initial, lazily=False)
        self._initial: Image | None = None
        self._pinning: asyncio.Task[None] | None = None

    async def list_starts(self) -> list[SearchStart]:
        """Return the page images from which a log search can start, oldest first.

        Raise FeedBroken if too few storage nodes answer.
        """
        try:
            async with asyncio.timeout(ANSWER_S):
                held, lists = await pin_oldest(self._list_images, self._images.connections.config)
                if held:
                    pin = partial(self._images.list_images, using=held[0].manifest)
                    self._pinning = start_task(repeat(pin), "the renewal of a page image's pin")
                self.history, durable = await self._find_end()
        except TimeoutError as error:
            raise FeedBroken("too few storage nodes answer") from error
        history = self.history
        images = {each.end: (each.made_at, each.epoch) for each in held if includes(history, each.epoch, each.end)}
        is_untrimmed = all(each.floor <= history[0].start for each in lists.values())
        if len(history) > 1 and is_untrimmed and await self._began_empty():
            images.setdefault(history[1].start, (0.0, history[0].epoch))
        branches = backtracks(history)
        return [
            SearchStart(
                end=end,
                made_at=made_at,
                begins_branch=any(entry.epoch == epoch for entry in branches),
                log=self._log,
                reach=next((entry.start for entry in history if entry.backtrack and entry.start >= end), durable),
                open_image=partial(self._open_image, end),
            )
            for end, (made_at, epoch) in sorted(images.items())
            if end < durable or (end == durable and not history[-1].backtrack)
        ]

    async def find_later_end(self) -> Lsn:
        """Return the end of the committed log as of now. Raise FeedBroken after a failover."""
        history, durable = await self._find_end()
        if epoch_of(history) != epoch_of(self.history):
            raise FeedBroken("the cluster has failed over")
        return durable

    async def read_batches(self, at: Lsn, start: SearchStart, stretch: LogStretch) -> AsyncGenerator[bytes]:
        """Yield the log of a stretch from `at` on, for a scan that begins at the image `start`."""
        parts = list[bytes]()
        passed = at
        for source, end in stretch.list_sources(start):
            async with aclosing(self.read_log(source, at, end)) as pieces:
                async for piece in pieces:
                    parts.append(piece)
                    at = Lsn(at + len(piece))
                    if at - passed >= BATCH:
                        yield b"".join(parts)
                        parts.clear()
                        passed = at
        yield b"".join(parts)

    async def read_log(self, source: LogSource, start: Lsn, end: Lsn) -> AsyncGenerator[bytes]:
        """Yield the log between two LSNs, from this volume or its backup.

        Raise LogGone if that log is no longer retained, and FeedBroken if the source does not answer in time.
        """
        clock = asyncio.get_running_loop().time
        advanced_at = clock()
        backoff = Backoff(PAUSE_S)
        while start < end:
            try:
                async with aclosing(source.follow_log(member := source.order()[0], start)) as feeds:
                    async for feed in feeds:
                        if feed.history and source is self._log:
                            end = self._limit_end(feed.history, end)
                        if feed.data and feed.lsn == start < end:
                            yield feed.data[: end - start]
                            start = Lsn(start + len(feed.data))
                            advanced_at = clock()
                        elif start < end:
                            raise FeedBroken(f"{member.name} has no log at {format_lsn(start)}")
                        if start >= end:
                            return
            except FeedBroken as error:
                timeout = WRITER_S if isinstance(error, LogGone) else ANSWER_S
                if clock() - advanced_at > timeout:
                    raise
                source.demote(member)
                await backoff.wait()

    async def aclose(self) -> None:
        """Unpin the page images, and close all connections."""
        if self._pinning is not None:
            self._pinning.cancel()
        self._choice.release()
        await self._images.aclose()

    def _limit_end(self, theirs: History, end: Lsn) -> Lsn:
        """Return `end`, capped at the start of any epoch in a storage node's history that this search does not know.

        A failover since the search began may have overwritten an incomplete last record there. Raise FeedBroken if the
        node's history, `theirs`, is older than the search's.
        """
        if epoch_of(theirs) < epoch_of(self.history):
            raise FeedBroken("a storage node has missed the last failover")
        return min([end, *(entry.start for entry in theirs if entry.epoch > epoch_of(self.history))])

    async def _list_images(self, using: str) -> ImageLists:
        backoff = Backoff(PAUSE_S)
        while len(lists := await self._images.list_images(using=using)) < self._images.connections.config.read_quorum:
            await backoff.wait()
        return lists

    async def _find_end(self) -> tuple[History, Lsn]:
        try:
            async with asyncio.timeout(WRITER_S):
                return await find_committed_end(self._images.connections, self._log)
        except TimeoutError:
            return await self._log.find_durable()

    async def _open_image(self, end: Lsn) -> StartingImage:
        history = LogUntil(self._log, self.history, end).history
        return await self._choice.choose(history, set(), lambda image: image.end > end)

    async def _fetch_initial(self, digest: str) -> Image:
        self._initial = self._initial or open_image(await self._log.image(digest), digest)
        return self._initial

    async def _began_empty(self) -> bool:
        """Return whether the volume was created with an empty database, rather than by a clone or restore.

        Only then does its initial page image contain files.
        """
        return (await self._fetch_initial(self.history[0].image)).head.description.has_files
