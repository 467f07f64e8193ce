"""A real PostgreSQL as a reader: it is ready while it replays or waits for a query, and says why it is not."""

import asyncio
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest
from borealis_engine.contract.status import Role
from borealis_engine.contract.volume import Epoch
from borealis_engine.engines.postgres import settings
from borealis_engine.engines.postgres.sql.session import session
from borealis_engine.engines.postgres.testing import MemoryVolume
from borealis_engine.engines.postgres.testing.writer import make_writer
from borealis_engine.instance.agent.replay import stall
from borealis_engine.instance.agent.replay.reading import serve_as_reader
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.testing.waiting import eventually

from ...agent.units.test_supervisor import DEADLINE_S, ScriptedInstance
from ..images.test_images import Attach, ignore, replayed, run

pytestmark = pytest.mark.postgres


@pytest.fixture
async def serve(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Callable[[Replica], ScriptedInstance]]:
    monkeypatch.setattr(stall, "STALL_S", 0.5)
    tasks = []

    def begin(replica: Replica) -> ScriptedInstance:
        reader = ScriptedInstance(tmp_path, lambda instance, number: asyncio.sleep(0))
        reader.attachment.replica = replica
        reader.attachment.state.role = Role.ATTACHING
        tasks.append(asyncio.create_task(serve_as_reader(reader.attachment, replica, asyncio.Event())))
        return reader

    yield begin
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def until(done: Callable[[], bool], writer: Replica | None = None) -> None:
    """Wait for a condition. The writer commits meanwhile."""

    async def is_done() -> bool:
        if not (found := done()) and writer is not None:
            await run(writer, "select pg_logical_emit_message(true, 'test', 'more')")
        return found

    await eventually(is_done, seconds=DEADLINE_S, every=0.05)


async def test_a_reader_that_can_receive_no_log_never_becomes_ready(
    attach: Attach, serve: Callable[[Replica], ScriptedInstance], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(settings, "quote_conninfo", lambda value: "/nowhere")
    standby = attach(1)
    await standby.start(ignore)
    reader = serve(standby)
    await until(lambda: reader.status.message == stall.UNCONNECTED)
    assert not reader.status.ready
    assert Role.READER not in reader.roles


async def test_a_reader_is_ready_during_a_conflict_and_not_while_its_replay_stands(
    attach: Attach, volume: MemoryVolume, serve: Callable[[Replica], ScriptedInstance]
) -> None:
    writer = attach(1)
    standby = attach(2, parameters={"max_standby_streaming_delay": "-1"})
    await asyncio.gather(writer.start(ignore), standby.start(ignore))
    await make_writer(writer.server, volume, Epoch(2))
    await run(writer, "create table t(i int)")
    await replayed(standby, volume.end)
    reader = serve(standby)
    await until(lambda: reader.status.ready)

    async with session(standby.server.sql_address) as query, query.transaction():
        await query.execute("table public.t")
        await run(writer, "drop table t")
        await until(lambda: (reader.status.lag_seconds or 0) > 3 * stall.STALL_S, writer)
        assert reader.status.ready

    await run(standby, "select pg_wal_replay_pause()")
    await until(lambda: not reader.status.ready, writer)
    assert (reader.status.role, reader.status.message) == (Role.READER, stall.STANDING)
    await run(standby, "select pg_wal_replay_resume()")
    await until(lambda: reader.status.ready)
    assert reader.status.message == ""
