"""Finishes a point-in-time recovery with a clean shutdown, so that the files need no WAL (`Server.shut_down`)."""

import logging
from pathlib import Path
from typing import Final

import psycopg

from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.postgres.formats.checkpoint import ControlMalformed, find_checkpoint
from borealis_engine.engines.postgres.relocation import CONTROL
from borealis_engine.engines.postgres.sql.session import SqlAddress, session
from borealis_engine.engines.postgres.sql.transaction_ids import with_transaction_id
from borealis_engine.service.host.errors import ServerDied
from borealis_engine.service.host.process import ServerProcess

log = logging.getLogger(__name__)
SHUT_DOWN_S: Final = 600.0  # seconds for the last checkpoint
_DISABLE: Final = "update pg_subscription set subenabled = false where subenabled"


async def disable_subscriptions(address: SqlAddress) -> None:
    """Disable all logical replication subscriptions after a point-in-time recovery.

    The publishers' slots have advanced past the recovery target, so a subscription would skip the changes in between.
    """
    async with session(address) as connection:
        await connection.execute(
            "set synchronous_commit = off; set allow_system_table_mods = on; set lock_timeout = '5s'"
        )
        await with_transaction_id(connection, lambda: connection.execute(_DISABLE))


async def flush_buffers(address: SqlAddress) -> None:
    """Run a full checkpoint while clients are still served, so that the coming shutdown has little to write.

    Many buffers may be dirty, because the writer's routine (light) checkpoints do not write them.
    """
    try:
        async with session(address) as connection:
            await connection.execute("checkpoint")
    except (ServerDied, psycopg.Error) as error:
        log.warning("could not run a checkpoint before the shutdown, which will take longer: %s", error)


async def shut_down(process: ServerProcess, data: Path, *, is_writer: bool = False) -> Lsn:
    """Shut PostgreSQL down, and return the LSN of its checkpoint: no page has a higher one.

    Raise ServerDied if pg_control shows no shutdown checkpoint. The exit status is ignored, because the agent stops a
    writer forcibly as soon as its last WAL has reached the volume.
    """
    await process.shut_down(None if is_writer else SHUT_DOWN_S)  # a writer's files may be the only copy
    if process.alive:
        raise ServerDied(f"PostgreSQL did not shut down within {SHUT_DOWN_S:g} s")
    try:
        return find_checkpoint((data / CONTROL).read_bytes())
    except ControlMalformed as error:
        raise ServerDied(str(error)) from error
