"""Fetches the segments of WAL that a slot needs and that a new writer does not have on its disk."""

import asyncio
from contextlib import aclosing
from pathlib import Path
from typing import Final

from borealis_engine.client.errors import VolumeError
from borealis_engine.client.log.record_stream import RecordStream
from borealis_engine.contract.volume import Lsn
from borealis_engine.host.account import Account
from borealis_engine.host.errors import CommandFailed
from borealis_engine.postgres import directory

FETCH_S: Final = 60.0  # seconds for one segment


async def fetch_segment(records: RecordStream, data: Path, account: Account | None, name: str) -> None:
    """Write a segment into pg_wal, where a checkpoint deletes it once no slot needs it.

    The volume has one history, so the timeline in the name does not matter. Raise CommandFailed if the volume does not
    have the segment, and OSError if the disk is full.
    """
    size = records.log.alignment
    start, content = Lsn((int(name[8:16], 16) << 32) + int(name[16:], 16) * size), bytearray()
    try:
        async with asyncio.timeout(FETCH_S), aclosing(records.fork().pieces(start)) as pieces:
            async for piece in pieces:
                content += piece.data[: size - len(content)]
                if len(content) == size:
                    break
    except (VolumeError, TimeoutError) as error:
        raise CommandFailed(f"WAL segment {name} cannot be read from the volume: {error!r}") from error
    # Two consumers may ask for one segment, so this does not yield
    directory.put_file(data / directory.WAL_DIRECTORY / name, bytes(content), account)
