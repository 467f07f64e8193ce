"""A volume goes back to an earlier point in place: exactly, once, and so that it can be undone."""

import asyncio
import signal
from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path

import pytest
import pytest_asyncio
from borealis_engine.contract import names
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import BacktrackRequest, BacktrackStage, Role
from borealis_engine.contract.volume import Lsn, Pin, format_lsn
from borealis_engine.instance.agent.travel.backtrack import sparing_disk
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.service.host.signals import signal_all
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import DEADLINE_S, Agent, ask, read_clock
from borealis_engine.testing.dialect import Dialect
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.client.errors import ImageNotMade

from .sources import SPEC
from .tables import REPETITIVE, create_large, read_numbers, require_equal, sum_large

pytestmark = [pytest.mark.postgres, pytest.mark.long]
PARAMETERS = {"postgresql": {"track_commit_timestamp": "on"}}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def shared_pods(shared_folder: Path, hurried: None) -> AsyncIterator[list[Agent]]:
    """Return two instances and a materializer that are not started. Their volume keeps all log."""
    nodes = StorageNodes(shared_folder, lease_s=3.0)
    nodes.config = replace(nodes.config, replay_target=0.2, pins=(Pin(name="window", lsn=Lsn(0)),))
    made = [Agent(nodes, shared_folder, number) for number in (0, 1)]
    made.append(Agent(nodes, shared_folder, 2, program="materializer"))
    async with nodes:
        yield made
        await asyncio.gather(*(agent.kill() for agent in made))


@pytest.fixture
async def pods(shared_pods: list[Agent], engine: str) -> AsyncIterator[list[Agent]]:
    """Return the writer with an empty table, its reader, and a materializer that is not started.

    An instance that the last test has killed starts again. Backtracks need names that no other test uses.
    """
    *instances, maker = shared_pods
    for agent in instances:
        if agent.process is None or agent.process.returncode is not None:
            await agent.start({names.ENV_SETTINGS: Settings(parameters=PARAMETERS.get(engine, {})).to_json()})
    roles = [(await agent.until(lambda _: True)).role for agent in instances]
    writer, reader = reversed(instances) if roles[1] is Role.WRITER else instances
    await writer.take_over()
    await writer.ready(Role.WRITER)
    assert await writer.apply(SPEC) == 200
    await ask(writer, SPEC, "drop table if exists t", "create table t(i int primary key)")
    await follows(reader, writer)
    yield [writer, reader, maker]
    await maker.kill()
    await require_equal(instances, SPEC)


async def insert(writer: Agent, number: int) -> str:
    """Commit a row, and return a time at which it is the last one."""
    await ask(writer, SPEC, f"insert into t values ({number})")
    return await read_clock(writer, SPEC)


async def rows(agent: Agent) -> list[object]:
    return await read_numbers(agent, SPEC)


async def follows(reader: Agent, writer: Agent) -> None:
    end = (await writer.status()).durable_lsn
    await reader.until(lambda status: status.ready and status.replay_lsn >= end)


async def test_a_healthy_reader_refuses_a_backtrack(pods: list[Agent]) -> None:
    """It comes first: later tests can make a writer fail, which then accepts a backtrack as a reader too."""
    request = BacktrackRequest(uid="u", name="n", point="0/1", epoch=2)
    assert await pods[1].post(names.BACKTRACK, request.to_json()) == 409


async def test_every_time_keeps_its_content_across_backtracks(pods: list[Agent], dialect: Dialect) -> None:
    writer, reader, _ = pods
    await ask(writer, SPEC, "create database other", *dialect.prepare("p", "insert into t values (9)"))
    one = await insert(writer, 1)
    await ask(writer, SPEC, "drop database other", dialect.finish_prepared("p", "rollback"))
    await insert(writer, 2)
    first = await writer.backtrack("first", one)
    assert (first.stage, await rows(writer)) == (BacktrackStage.DONE, [1])
    assert await ask(writer, replace(SPEC, database_name="other"), "select 1") == [(1,)]
    await ask(writer, SPEC, dialect.finish_prepared("p", "commit"))
    three = await insert(writer, 3)
    await follows(reader, writer)
    assert await rows(reader) == [1, 3, 9]

    await writer.backtrack("undo", format_lsn(first.left_lsn))
    assert await rows(writer) == [1, 2]
    assert (await writer.backtrack("first", one), await rows(writer)) == (first, [1, 2]), "it happens once"
    await writer.backtrack("onto the branch that was left", three)
    await writer.backtrack("to now", await read_clock(writer, SPEC))
    assert await rows(writer) == [1, 3, 9]


@pytest.mark.engine("postgresql")
async def test_it_stops_exactly_at_the_microsecond_of_a_commit(pods: list[Agent]) -> None:
    writer = pods[0]
    query = "select pg_xact_commit_timestamp(xmin) from t where i = 2"
    for number in (1, 2, 3):
        await insert(writer, number)
    [(at,)] = await ask(writer, SPEC, query)
    assert isinstance(at, datetime)
    await writer.backtrack("at", at.isoformat())
    assert (await rows(writer), await ask(writer, SPEC, query)) == ([1, 2], [(at,)])
    await writer.backtrack("before", (at - timedelta(microseconds=1)).isoformat())
    assert await rows(writer) == [1]


async def test_images_go_on_from_that_of_a_backtrack_and_survive_a_restart(pods: list[Agent]) -> None:
    writer, reader, maker = pods
    await maker.start({names.ENV_HASTY_IMAGES: "true", names.ENV_COMPARE_IMAGES: "true"})
    await create_large(writer, SPEC, 40000, REPETITIVE)
    await maker.make_image(writer, SPEC)
    await maker.kill()
    await ask(writer, SPEC, "update large set s = 'changed' where i % 1000 = 0")
    before = await sum_large(writer, SPEC)
    point = await insert(writer, 1)
    await ask(writer, SPEC, "drop table large")
    await maker.start({names.ENV_HASTY_IMAGES: "true", names.ENV_COMPARE_IMAGES: "true"})
    done = await writer.backtrack("back", point)
    assert await sum_large(writer, SPEC) == before
    await maker.make_image(writer, SPEC)
    await reader.kill()
    await writer.nodes.kill(*range(6))
    await writer.nodes.start(*range(6), format_disk=False)
    await writer.kill()
    await reader.start()
    await reader.ready(Role.READER)
    await reader.take_over()
    assert await sum_large(reader, SPEC) == before
    assert await reader.backtrack("back", point) == done
    assert "differs" not in maker.log()


async def test_the_new_writer_answers_without_another_request(pods: list[Agent]) -> None:
    writer = pods[0]
    point = await insert(pods[0], 1)
    request = BacktrackRequest(uid="once", name="asked once", point=point, epoch=(await writer.status()).epoch)
    assert await writer.post(names.BACKTRACK, request.to_json()) == 202
    status = await writer.until(lambda status: status.role is Role.WRITER and status.epoch > request.epoch)
    assert status.backtrack is not None
    assert (status.backtrack.uid, status.backtrack.stage) == ("once", BacktrackStage.DONE)


async def test_a_point_that_cannot_be_reached_disturbs_no_client(pods: list[Agent]) -> None:
    async with await pods[0].connect(SPEC) as client:
        for point, words in (
            ("FFFFFF/0", "its log ends at"),
            ("0/0", "its log begins at"),
            ("2999-01-01T00:00:00Z", "lies in the future"),
        ):
            answer = await pods[0].backtrack(point, point)
            assert (answer.stage, words in answer.message) == (BacktrackStage.FAILED, True)
        await client.execute("insert into t values (1)")


async def test_a_restoration_whose_server_is_killed_begins_again(pods: list[Agent]) -> None:
    writer = pods[0]
    one = await insert(writer, 1)
    known = len(writer.log())
    await insert(writer, 2)
    serving = writer.first_pids()
    backtrack = asyncio.create_task(writer.backtrack("killed", one))
    async with asyncio.timeout(DEADLINE_S):
        restoring = set[int]()
        while not backtrack.done() and "was interrupted" not in writer.log()[known:]:
            signal_all(signal.SIGKILL, restoring)  # listed before that look, so none is of the second attempt
            await asyncio.sleep(0.001)
            restoring = writer.first_pids() - serving
    assert ((await backtrack).stage, await rows(writer)) == (BacktrackStage.DONE, [1]), writer.log()[known:]
    assert "was interrupted" in writer.log()[known:]


async def freeze_at(writer: Agent, name: str, point: str, words: str) -> None:
    """Ask for a backtrack, and freeze the agent once it has logged `words`."""
    known = len(writer.log())
    request = BacktrackRequest(uid=name, name=name, point=point, epoch=(await writer.status()).epoch)
    assert await writer.post(names.BACKTRACK, request.to_json()) == 202
    await eventually(lambda: words in writer.log()[known:], seconds=DEADLINE_S, every=0.001)
    assert writer.process is not None
    await writer.process.freeze()


async def test_a_reader_takes_over_when_the_writer_dies_with_the_backtrack_written(pods: list[Agent]) -> None:
    """Only its own election tells the reader that its pages are of no use any more."""
    writer, reader, _ = pods
    one = await insert(writer, 1)
    await insert(writer, 2)
    await freeze_at(writer, "written", one, "wrote backtrack")
    await writer.kill()
    await reader.take_over()
    assert await rows(reader) == [1]
    await insert(reader, 3)
    assert ((await reader.backtrack("written", one)).stage, await rows(reader)) == (BacktrackStage.DONE, [1, 3])


async def test_a_backtrack_never_happens_after_another_writer_has_served(pods: list[Agent]) -> None:
    writer, reader, _ = pods
    one = await insert(writer, 1)
    await insert(writer, 2)
    await freeze_at(writer, "overtaken", one, "stopping the database server: backtrack")
    await reader.take_over()
    await insert(reader, 3)
    served = await rows(reader)
    assert await reader.post(names.RESIGN) == 202
    await reader.ready(Role.READER)
    assert writer.process is not None
    writer.process.send_signal(signal.SIGCONT)
    await writer.until(lambda status: status.backtrack is None)
    await writer.take_over()
    assert await rows(writer) == served


async def test_a_restoration_ends_before_it_fills_the_writers_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    free = iter((900 << 20, 64 << 20, 32 << 20, 31 << 20))
    monkeypatch.setattr(DiskSpace, "of", lambda _: DiskSpace(size=1 << 30, free=next(free)))
    with pytest.raises(ImageNotMade, match=r"less than 32 MiB .* enlarge spec\.instance\.scratch"):
        async with asyncio.timeout(DEADLINE_S), sparing_disk(Path()):
            await asyncio.Event().wait()
