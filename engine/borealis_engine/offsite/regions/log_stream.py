"""Sends the volume's log to another region.

Invariant: only complete records at or below the durable LSN are sent, after the epoch history that covers them. The
first history sent covers every commit acknowledged before the request. An outdated history from a lagging storage node
could make the receiving region conclude wrongly that the two regions' logs have diverged.
"""

import asyncio
import time
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from typing import Final

from borealis_engine.contract.volume import Lsn, format_lsn
from borealis_engine.offsite.regions.frames import HEARTBEAT_S, FrameKind, GatewayFrame
from borealis_engine.offsite.regions.own_volume import OwnVolume
from borealis_engine.service.backoff import Backoff
from borealis_engine.volume.client.errors import FeedBroken, LogGone
from borealis_engine.volume.client.log.committed_end import find_committed_end
from borealis_engine.volume.client.log.log_format import LogFormat
from borealis_engine.volume.client.log.record_stream import RecordStream
from borealis_engine.volume.core.lineage import export_history, find_tip
from borealis_engine.volume.core.messages import History
from borealis_engine.volume.proto.history import write_history

FRAME: Final = 1 << 20  # bytes of log in one frame; reading pauses while this many are buffered
LEADER_S: Final = 2.0  # timeout for finding the end of the committed log
# After this long without contact with any storage node, a heartbeat would carry a stale durable LSN
DEAF_S: Final = 5.0


async def open_log_stream(own: OwnVolume, log: LogFormat, start: Lsn) -> OutgoingLog:
    """Open a stream that sends the log of this region's volume (`own`) to another region, from the LSN `start` on.

    Raise TimeoutError if the volume is empty, or currently has no leader.
    """
    async with asyncio.timeout(LEADER_S):
        history, durable = await find_committed_end(own.images.connections, own.log, own.durable)
    own.learn(history, durable)
    log = log.with_alignment((await own.describe()).alignment)
    return OutgoingLog(own, RecordStream(own.log, log, history=history, durable=durable), start)


class OutgoingLog:
    """The stream of transaction log that this gateway sends in response to one request from another region."""

    def __init__(self, own: OwnVolume, records: RecordStream, start: Lsn) -> None:
        self._own = own
        self._records = records
        self._waiting = bytearray()  # log that has been read but not sent
        self._at = start  # the LSN at which `_waiting` begins
        self._came = asyncio.Event()
        self._left = asyncio.Event()
        self._sent_at = 0.0  # when log was last sent; storage nodes seem silent while a slow link blocks reading

    async def frames(self) -> AsyncGenerator[GatewayFrame]:
        """Yield the messages for the other region: the log, and the epoch history whenever it changes.

        The stream runs until it is cancelled, or the volume no longer retains the requested log. Raise FeedBroken if no
        storage node responds.
        """
        records = self._records
        told: History = ()
        reading = asyncio.create_task(self._read())
        reading.add_done_callback(lambda _: self._came.set())
        try:
            while not reading.done():
                if told is not records.history and told != records.history:
                    told = records.history
                    body = write_history(export_history(told))
                    yield GatewayFrame(FrameKind.HISTORY, 0, records.durable, body)
                    continue  # it may have changed again meanwhile
                told = records.history
                yield self._take()
                await self._gather()
            reading.result()
        except LogGone as error:
            yield GatewayFrame(FrameKind.GONE, body=str(error).encode())
        finally:
            reading.cancel()
            await asyncio.gather(reading, return_exceptions=True)

    def _take(self) -> GatewayFrame:
        records = self._records
        now = time.monotonic()
        if self._waiting:
            self._sent_at = now
        elif now - max(records.heard_at, self._sent_at) > DEAF_S:
            raise FeedBroken("the gateway cannot reach any of its storage nodes")
        durable = records.whole if records.whole and records.scanned == records.durable else records.durable
        frame = GatewayFrame(FrameKind.LOG, self._at, durable, bytes(self._waiting[:FRAME]))
        del self._waiting[:FRAME]
        self._at = Lsn(self._at + len(frame.body))
        self._left.set()
        return frame

    async def _gather(self) -> None:
        """Wait for more log, or until a heartbeat is due."""
        await asyncio.sleep(0)
        if not self._waiting:
            self._came.clear()
            with suppress(TimeoutError):
                async with asyncio.timeout(HEARTBEAT_S):
                    await self._came.wait()

    async def _read(self) -> None:
        records = self._records
        start = self._at
        if start < records.history[0].start:
            raise LogGone(f"its log begins at {format_lsn(records.history[0].start)}")
        backoff = Backoff(HEARTBEAT_S / 5)
        while records.durable < start:  # the peer is ahead, and checks the history for divergence itself
            await backoff.wait()
            await records.refresh()
        async with aclosing(records.pieces(start)) as pieces:
            async for piece in pieces:
                self._own.learn(records.history, records.durable)
                whole = max(start, records.whole)
                scanned = min(records.scanned, records.durable)
                if whole < scanned:
                    self._own.note_unfinished(find_tip(records.history, whole), find_tip(records.history, scanned))
                self._waiting += piece.data
                self._came.set()
                while len(self._waiting) >= FRAME:
                    self._left.clear()
                    await self._left.wait()
