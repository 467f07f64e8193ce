"""Tables that the agent's tests fill and compare, in any engine's SQL."""

from collections.abc import Iterable
from functools import partial

from borealis_engine.contract.engines import MYSQL
from borealis_engine.contract.status import DatabaseSpec, Role
from borealis_engine.testing.agents import DEADLINE_S, Agent, ask
from borealis_engine.testing.dialect import DIALECTS, Row
from borealis_engine.testing.waiting import eventually

NOISE = "concat(md5(concat(i, 'a')), md5(concat(i, 'b')), md5(concat(i, 'c')), md5(concat(i, 'd')))"
REPETITIVE = "repeat(md5(concat(i)), 20)"


async def create_large(writer: Agent, spec: DatabaseSpec, count: int, text: str = NOISE) -> None:
    """Create the table `large`, with a number `i` and a text `s` in each row."""
    await ask(writer, spec, f"create table large as select i, {text} as s from {writer.dialect.series(1, count)}")


async def sum_large(agent: Agent, spec: DatabaseSpec) -> list[Row]:
    """Read all of the table `large`, and return its count and checksum."""
    return await ask(agent, spec, f"select count(*), {agent.dialect.checksum('s')} from large")


async def read_numbers(agent: Agent, spec: DatabaseSpec) -> list[int]:
    """Return the numbers in the table `t`, in order."""
    return [number for (number,) in await ask(agent, spec, "select i from t order by i")]


async def require_equal(agents: Iterable[Agent], spec: DatabaseSpec) -> None:
    """Compare all tables of the running instances with the newest writer's. Only a logical log needs that."""
    running = [each for each in agents if each.program == "agent" and each.process and each.process.returncode is None]
    if len(running) < 2 or running[0].dialect is not DIALECTS[MYSQL.name]:
        return
    if not any([(await agent.until(lambda _: True)).epoch for agent in running]):
        return  # no volume was created
    writer = await eventually(partial(_find_writer, running), "an instance is the writer", seconds=DEADLINE_S)
    end = await writer.ready(Role.WRITER)
    there = "select table_name from information_schema.tables where table_schema = database()"
    checksums = f"checksum table {', '.join(['mysql.user', *(name for (name,) in await ask(writer, spec, there))])}"
    for reader in set(running) - {writer}:
        await reader.until(lambda s: s.ready and s.epoch >= end.epoch and s.replay_lsn >= end.durable_lsn)
        assert await ask(reader, spec, checksums) == await ask(writer, spec, checksums)


async def _find_writer(agents: list[Agent]) -> Agent | None:
    statuses = {agent: await agent.status() for agent in agents}
    newest = max(status.epoch for status in statuses.values())
    return next((agent for agent, it in statuses.items() if it.role is Role.WRITER and it.epoch == newest), None)
