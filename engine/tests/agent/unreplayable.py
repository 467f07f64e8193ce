"""Commits that the writer acknowledges and that no replica can replay, made behind the log's back, and the ways out."""

import os
import secrets
from contextlib import AbstractAsyncContextManager, aclosing
from pathlib import Path

from borealis_engine.contract import names
from borealis_engine.contract.engines import MYSQL, POSTGRESQL
from borealis_engine.contract.names import SUPERUSER
from borealis_engine.contract.status import (
    BacktrackRequest,
    BacktrackStage,
    BacktrackStatus,
    Leniency,
    ResyncRequest,
    Role,
)
from borealis_engine.engines.mysql.sql.session import Sessions
from borealis_engine.testing.agents import DEADLINE_S, POLL_S, Agent, ask
from borealis_engine.testing.dialect import DIALECTS
from borealis_engine.testing.waiting import eventually
from psycopg import AsyncConnection

from .sources import SPEC


def open_sessions(agent: Agent) -> AbstractAsyncContextManager[Sessions]:
    """Return sessions of Borealis's superuser on an instance of MySQL."""
    return aclosing(Sessions(agent.directory / f"run-{agent.number}" / "mysql" / "sql"))


async def run_unlogged(writer: Agent, statement: str) -> None:
    """Run a statement on a writer of MySQL as Borealis's superuser, whose sessions write no binlog."""
    async with open_sessions(writer) as sessions:
        await sessions.rows(statement)


async def break_replay(writer: Agent) -> None:
    """Commit something that stops every replica, and that leaves the table `t` as it is."""
    if writer.dialect is DIALECTS[MYSQL.name]:
        key = secrets.randbelow(1 << 30)
        await ask(writer, SPEC, "create table if not exists hidden(i int primary key, n int)")
        await run_unlogged(writer, f"insert into app.hidden values ({key}, 0)")
        await ask(writer, SPEC, f"update hidden set n = 1 where i = {key}")
        return
    place = f"pg_stat_tmp/{secrets.token_hex(4)}"  # only the writer's data directory has this folder
    folder = Path(f"/proc/{writer.server_pid()}/cwd/{place}")
    os.mkdir(folder)
    os.chown(folder, folder.parent.stat().st_uid, -1)
    run = str(writer.directory / f"run-{writer.number}")
    options = {"host": run, "port": POSTGRESQL.port, "user": SUPERUSER, "dbname": "postgres", "autocommit": True}
    async with await AsyncConnection.connect(**options) as session:
        await session.execute(f"create tablespace only_here location '/proc/self/cwd/{place}'")
        await session.execute("drop tablespace only_here")


async def backtrack_alone(agent: Agent, name: str, point: str, leniency: Leniency = Leniency.NONE) -> BacktrackStatus:
    """Ask an instance whose replay has stopped for a backtrack without a writer, and return the final answer."""
    await agent.until(lambda status: status.stranded)
    epoch = (await agent.nodes.shows(0, lambda _: True)).promised
    request = BacktrackRequest(uid=name, name=name, point=point, epoch=epoch, leniency=leniency)
    ended = (BacktrackStage.DONE, BacktrackStage.FAILED)

    async def find_answer() -> BacktrackStatus | None:
        if (answer := (await agent.status()).backtrack) is None or answer.uid != name:
            await agent.post(names.BACKTRACK, request.to_json())
        return answer if answer and answer.uid == name and answer.stage in ended else None

    return await eventually(find_answer, agent.log, seconds=DEADLINE_S, every=POLL_S)


async def resync(agent: Agent, lsn: int) -> None:
    """Have the writer resynchronize the replicas, of which one has stopped at `lsn`, and wait until it is back."""
    epoch = (await agent.ready(Role.WRITER)).epoch
    await agent.post(names.RESYNC, ResyncRequest(lsn=lsn).to_json())
    await agent.until(lambda status: status.role is Role.WRITER and status.ready and status.epoch > epoch)
