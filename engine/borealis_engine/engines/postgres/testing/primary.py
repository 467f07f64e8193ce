"""A primary without a volume, which starts in a second: for tests of the agent's SQL alone."""

import asyncio
import shutil
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

import psycopg

from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.engines.postgres.directory import write_access
from borealis_engine.engines.postgres.image_files import FILES
from borealis_engine.engines.postgres.postmaster import Postmaster
from borealis_engine.engines.postgres.settings import PostgresConfiguration, render_configuration
from borealis_engine.engines.postgres.sql.session import SqlAddress, session
from borealis_engine.instance.images.archive import unpack
from borealis_engine.instance.sql_engine.setup import MIB, LocalSettings
from borealis_engine.service.host.account import choose_account, make_private, own
from borealis_engine.service.host.errors import ServerDied
from borealis_engine.service.host.testing import allocate_port
from borealis_engine.volume.proto.image import Image

ADDRESS: Final = "127.0.0.1"


@asynccontextmanager
async def primary(
    binaries: Binaries, image: Image, folder: Path, parameters: Mapping[str, str] | None = None
) -> AsyncIterator[SqlAddress]:
    """Run PostgreSQL from a page image as a primary without a synchronous standby. Yield its Unix socket's address."""
    port = allocate_port()
    account = choose_account()
    data = folder / "primary"
    sockets = folder / "sockets"
    for each in (data, sockets):
        make_private(each, account)
    unpack(image, data)
    data.chmod(0o700)
    FILES.write_initial_log(image, data)
    place = LocalSettings(
        name="primary", addresses=(ADDRESS,), port=port, sockets=str(sockets), shared_buffers=32 * MIB
    )
    text = (
        render_configuration(PostgresConfiguration(place=place, major=binaries.major, parameters=parameters or {}))
        + "synchronous_standby_names = ''\n"
    )
    (data / "postgresql.conf").write_text(text)
    write_access(data)
    own(data, account)
    lines: list[str] = []
    server = Postmaster.start(binaries.path("postgres"), data, account, lines.append)
    sql_address = SqlAddress(sockets=str(sockets), port=port, major=binaries.major)
    try:
        async with asyncio.timeout(60):
            while not await _answers(sql_address):
                assert server.alive, lines
                await asyncio.sleep(0.02)
        yield sql_address
    finally:
        await server.stop()
        shutil.rmtree(data, ignore_errors=True)


async def connect(
    sql_address: SqlAddress, user: str, password: str, dbname: str, **more: str
) -> psycopg.AsyncConnection[tuple[object, ...]]:
    """Connect over TCP, as a client does."""
    conninfo = psycopg.conninfo.make_conninfo(
        host=ADDRESS, port=sql_address.port, user=user, password=password, dbname=dbname, connect_timeout=5, **more
    )
    return await psycopg.AsyncConnection.connect(conninfo, autocommit=True)


async def _answers(sql_address: SqlAddress) -> bool:
    try:
        async with session(sql_address):
            return True
    except ServerDied:
        return False
