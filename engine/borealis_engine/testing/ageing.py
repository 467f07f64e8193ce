"""Test helpers that simulate a volume after years of writer changes, and pause its writer as the operator would."""

import asyncio
import json
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import aclosing, asynccontextmanager, closing
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Final
from uuid import UUID

from borealis_engine.contract import names
from borealis_engine.contract.serverless import ENV_SERVERLESS, PAUSE, CapacityRange, PauseOrder, PauseState
from borealis_engine.contract.status import DatabaseSpec, InstanceStatus, Role
from borealis_engine.contract.volume import MEMBERS, Epoch, Lsn
from borealis_engine.engines.mysql.sql.session import Sessions
from borealis_engine.storage.disk.disk import RealDisk
from borealis_engine.storage.disk.member import open_store
from borealis_engine.testing.agents import DEADLINE_S, POLL_S, Agent, ask
from borealis_engine.testing.forked import ENV_CONSTANTS
from borealis_engine.testing.nodes import StorageNodes
from borealis_engine.volume.client.log.log_source import NearestLogSource
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.history_cut import Spared, cut_history
from borealis_engine.volume.core.journal import DurableState, Entered, Promised, Record, Resigned
from borealis_engine.volume.core.messages import History

SERVERLESS: Final = {ENV_SERVERLESS: CapacityRange().to_json()}
_DROPPING_SOON: Final = {
    ENV_CONSTANTS: json.dumps({"volume.core.retention.ATTACH_S": 4.0, "volume.client.log.retention.LOOK_S": 0.5})
}


def make_nodes(folder: Path, *, count: int = MEMBERS, level: int = names.PROTOCOL, lease_s: float = 8) -> StorageNodes:
    """Return the storage nodes of an encrypted test volume, on which a page image is due after only a little log.

    `level` is the protocol version in the volume's configuration, and `lease_s` the leader's lease in seconds.
    """
    nodes = StorageNodes(folder, count=count, lease_s=lease_s).encrypt()
    nodes.config = replace(nodes.config, development=count < MEMBERS, level=level, replay_target=0.2)
    return nodes


@asynccontextmanager
async def started(agent: Agent, extra: Mapping[str, str] | None = None) -> AsyncIterator[Agent]:
    """Run an agent during the block."""
    try:
        await agent.start(extra)
        yield agent
    finally:
        await agent.kill()


async def create_aged(nodes: StorageNodes, spec: DatabaseSpec, *, epochs: int, listed: int) -> None:
    """Create a database on running, empty nodes, as if `epochs` writers had come and gone.

    The epoch history lists the last `listed` of those writers. Each listed epoch but the last is one byte long, and
    lies in the part of the log that retention has already dropped.
    """
    await _append(nodes, lambda _: [Promised(epoch=Epoch(epochs), owner="past"), Resigned(epoch=Epoch(epochs))])
    async with started(Agent(nodes, nodes.directory, 0), _DROPPING_SOON) as writer:
        await writer.lead(spec)
        await ask(writer, spec, writer.dialect.write_filler)
        maker = Agent(nodes, nodes.directory, 1, program="materializer")
        async with started(maker, {names.ENV_HASTY_IMAGES: "true"}):
            await drop_log(writer, maker, spec)

    @cache
    def invent(history: History) -> History:
        first, *_, real = history
        numbers = map(Epoch, range(2, real.epoch + 1))
        past = (replace(real, epoch=n, timeline=n, start=Lsn(real.start + n - 2)) for n in numbers)
        return cut_history((first, *past), Lsn(real.start + real.epoch), spared=Spared(epochs=listed))

    await _append(
        nodes, lambda state: [Entered(history=invent(state.history), end=state.flush), Resigned(epoch=state.promised)]
    )


async def add_uuids(agent: Agent, count: int) -> None:
    """Add `count` server UUIDs to `gtid_purged`, as if that many writers of Borealis 0.3.0 had each used a new one."""
    gtids = ",".join(f"{UUID(int=number + 1)}:1-3" for number in range(count))
    async with aclosing(Sessions(agent.directory / f"run-{agent.number}" / "mysql" / "sql")) as sessions:
        await sessions.rows("set global gtid_purged = %s", (f"+{gtids}",), seconds=DEADLINE_S)


async def drop_log(writer: Agent, maker: Agent, spec: DatabaseSpec) -> None:
    """Write log and make a page image, then wait until all running storage nodes have dropped the older log.

    `maker` is the agent of the materializer.
    """
    end = (await writer.status()).durable_lsn
    await ask(writer, spec, *[writer.dialect.write_filler] * 2)  # more than a segment
    await maker.make_image(writer, spec)
    for number in writer.nodes.processes:
        await writer.nodes.shows(number, lambda status: status.log_start > end, DEADLINE_S)


async def read_history(nodes: StorageNodes) -> History:
    """Return the epoch history that a storage node reports to readers."""
    members = Members(tls=nodes.tls(names.ROLE_INSTANCE), identity="test", config=nodes.config, keys=nodes.keys)
    async with asyncio.timeout(DEADLINE_S):
        return (await NearestLogSource(members, zone="").find_durable())[0]


async def pause(writer: Agent) -> None:
    """Pause a serverless writer, and wait until it has restarted as a standby. The next connection resumes it."""

    def is_in(status: InstanceStatus, state: PauseState) -> bool:
        return status.serverless is not None and status.serverless.state is state

    async def has_paused() -> bool:
        status = await writer.until(lambda status: bool(status.serverless and status.serverless.idle_since))
        assert status.serverless is not None
        await writer.put(PAUSE, PauseOrder(state=PauseState.PAUSED, idle_since=status.serverless.idle_since).to_json())
        status = await writer.until(lambda status: not is_in(status, PauseState.PREPARING))
        return is_in(status, PauseState.PAUSED)

    async with asyncio.timeout(DEADLINE_S):
        while not await has_paused():  # noqa: ASYNC110 - the last session may not have ended yet
            await asyncio.sleep(POLL_S)
    await writer.until(lambda status: status.role is Role.READER)


async def _append(nodes: StorageNodes, choose: Callable[[DurableState], list[Record]]) -> None:
    """Stop the nodes, append records to their journals, and start them again."""
    numbers = list(nodes.processes)
    await nodes.stop(*numbers)
    for number in numbers:
        disk = RealDisk(nodes.data(number))
        store = open_store(disk, member=nodes.known(number).id, cluster_uid=nodes.cluster_uid, allow_format=False)
        with closing(store.journal) as journal:
            journal.append(choose(journal.state))
    await nodes.start(*numbers, format_disk=False)
