"""A server without the user's parameters replays the log of a writer that has raised its limits."""

import os
from collections.abc import Iterator
from contextlib import suppress

import pytest
from borealis_engine.contract.settings import SLOTS, Settings
from borealis_engine.contract.volume import Epoch
from borealis_engine.engines.postgres.binaries import Binaries, find_binaries
from borealis_engine.engines.postgres.formats.checkpoint import LOGGED_LIMITS
from borealis_engine.engines.postgres.initdb import make_image
from borealis_engine.engines.postgres.limits import MOST_SLOTS
from borealis_engine.engines.postgres.settings import LIMITS, ORIGINS
from borealis_engine.engines.postgres.sql.session import rows, session
from borealis_engine.engines.postgres.testing import MemoryVolume, place
from borealis_engine.engines.postgres.testing.lock_table import CREATE_LOCKABLE, render_filling
from borealis_engine.engines.postgres.testing.writer import make_writer
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.agent.settings.tuning import Tuning
from borealis_engine.service.host.account import choose_account
from borealis_engine.service.host.errors import AttachFailed, ServerDied
from borealis_engine.testing.programs import find_programs
from borealis_engine.volume.proto.image import Image

from ..images.test_images import Attach, ignore, replayed, run

pytestmark = [pytest.mark.postgres, pytest.mark.long]


@pytest.fixture(scope="module", params=["installed", "postgresql-18"])
def binaries(request: pytest.FixtureRequest) -> Binaries:
    return find_binaries(os.environ if request.param == "installed" else {"PG_BIN": str(find_programs(request.param))})


@pytest.fixture(scope="module")
def image(binaries: Binaries) -> Iterator[Image]:
    with place() as folder:
        yield make_image(binaries, folder / "scratch", choose_account())


async def start_writer(attach: Attach, volume: MemoryVolume, parameters: dict[str, str]) -> Replica:
    writer = attach(1, parameters=parameters)
    await writer.start(ignore)
    await make_writer(writer.server, volume, Epoch(2))
    return writer


@pytest.mark.parametrize("binaries", ["postgresql-18"], indirect=True)
async def test_every_server_replays_any_number_of_origins(attach: Attach, volume: MemoryVolume) -> None:
    writer = await start_writer(attach, volume, {ORIGINS: "20"})
    await run(
        writer,
        "select pg_replication_origin_create('o' || n) from generate_series(1, 20) n",
        "select pg_replication_origin_advance(roname, '0/1') from pg_replication_origin",
        "create table t()",
    )
    for standby in (attach(2), attach(3, has_clients=False)):
        await standby.start(ignore)
        await replayed(standby, volume.end)
        assert await run(standby, "select count(*) from pg_replication_origin_status") == [(20,)]

    for parameters in ({ORIGINS: "30"}, {}):  # neither is refused or needs a restart
        tuning = Tuning(writer.engine, writer.setup, Settings(parameters=parameters, digest="d"))
        tuning._vetting.started_with = parameters  # spares the trial start
        await tuning.apply(writer.server)
        assert (tuning.digest, tuning.refused, tuning.pending) == ("d", {}, ())


async def count_locks(replica: Replica) -> int:
    """Return how many locks fit into the lock table."""
    async with session(replica.server.sql_address) as connection:
        await connection.execute(render_filling())
        [(count,)] = await rows(connection, "select current_setting('test.locks')")
    return int(str(count))


async def test_a_server_without_clients_holds_more_locks_than_a_writer_with_many_autovacuum_workers(
    attach: Attach, volume: MemoryVolume, binaries: Binaries
) -> None:
    """Replay ends with FATAL if a lock of the writer does not fit."""
    workers = "autovacuum_worker_slots" if binaries.major >= 18 else "autovacuum_max_workers"
    writer = await start_writer(attach, volume, {workers: "200"})
    standby = attach(2, has_clients=False)
    await standby.start(ignore)
    await run(writer, CREATE_LOCKABLE)
    await replayed(standby, volume.end)
    assert await count_locks(standby) > await count_locks(writer)


async def test_the_limits_are_read_from_the_control_file_and_origins_from_the_server_log(
    attach: Attach, volume: MemoryVolume, binaries: Binaries
) -> None:
    raised = dict(zip(LIMITS, (501, 17, 11, 20, 102, 65), strict=True))
    writer = await start_writer(attach, volume, {name: str(value) for name, value in raised.items()})
    await run(
        writer,
        "select pg_replication_origin_create('o' || n) from generate_series(1, 20) n",
        "select pg_replication_origin_advance(roname, '0/1') from pg_replication_origin",
        "create table t()",
    )
    assert writer.server.read_limits().needed == {name: raised[name] for name in LOGGED_LIMITS}
    reader = attach(2, parameters={name: str(raised[name]) for name in LOGGED_LIMITS})
    with suppress(AttachFailed, ServerDied):
        await reader.start(ignore)
        await replayed(reader, volume.end)
    await reader.aclose()
    assert reader.server.read_limits().lacking == ({SLOTS: MOST_SLOTS} if binaries.major < 18 else {})
