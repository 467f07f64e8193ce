"""Starts get a page image that no replay target asks for."""

import json
from contextlib import closing
from dataclasses import replace

import pytest
from borealis_engine.contract import names
from borealis_engine.contract.status import Role
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import DEADLINE_S, Agent, ask
from borealis_engine.testing.clones import CloneNodes, cloning
from borealis_engine.testing.forked import ENV_CONSTANTS
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.image_feedback import exchange_image_feedback
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.messages import ImageFeedback

from .sources import NEW, SPEC, running
from .tables import read_numbers

pytestmark = [pytest.mark.postgres, pytest.mark.long]
CONSTANTS = {
    "instance.agent.imaging.image_pace.READ_RATE": 20_000,  # so that a megabyte is worth waiting for
    "instance.agent.imaging.replay_report.IDLE_S": DEADLINE_S,
    "engines.postgres.log.checkpoint_keeper.LOOK_S": 0.3,
    "engines.postgres.log.checkpoints.LIGHT_STEP": 1000,
    "storage.server.image_feedback.OFFER_S": 10.0,
}


async def write_until_offered(writer, maker, number, engine):
    """Return a position that only a new image reaches."""
    bulk = f"insert into bulk select repeat('x', 1000) from {writer.dialect.series(1, 1000)}"
    await ask(writer, SPEC, f"insert into t values ({number})")
    before = (await writer.status()).durable_lsn
    await ask(writer, SPEC, bulk)
    end = (await writer.status()).durable_lsn
    nodes = writer.nodes
    members = Members(tls=nodes.tls(names.ROLE_INSTANCE), identity="test", config=nodes.config)

    async def is_offered():
        heard = await exchange_image_feedback(connections, ImageFeedback())
        if not heard.saves_s or heard.replayed < end:
            return False
        # The writer's control file names a checkpoint before its record has reached the volume
        has_replayed_checkpoint = (
            f"select redo_lsn - '0/0' > {before} and checkpoint_lsn - '0/0' < {heard.replayed} "
            "from pg_control_checkpoint()"
        )
        return engine != "postgresql" or await ask(writer, SPEC, has_replayed_checkpoint) == [(True,)]

    with closing(Connections(members)) as connections:
        await eventually(is_offered, maker.log, seconds=DEADLINE_S, every=0.5)
    assert (await maker.status()).image_lsn < before
    return before


async def test_a_reader_a_clone_and_the_successor_of_the_only_instance_begin_with_a_new_image(
    folder, engine, monkeypatch
):
    monkeypatch.setenv(ENV_CONSTANTS, json.dumps(CONSTANTS))
    nodes = StorageNodes(folder, lease_s=10.0)
    nodes.config = replace(nodes.config, replay_target=1000.0)
    async with running(nodes) as writer:
        maker = Agent(nodes, folder, 1, program="materializer")
        other = Agent(nodes, folder, 2)
        try:
            await writer.lead(SPEC)
            await maker.start()
            await ask(writer, SPEC, "create table t(i int)", "create table bulk(s text)")

            position = await write_until_offered(writer, maker, 1, engine)
            await other.start()
            await other.ready(Role.READER)
            assert (await maker.status()).image_lsn > position
            assert 'from image 0"' not in other.log()
            assert await read_numbers(other, SPEC) == [1]
            await other.kill()

            position = await write_until_offered(writer, maker, 2, engine)
            async with cloning(CloneNodes(folder / "clone", nodes, "latest")) as (clone, *_):
                await clone.start()
                await clone.lead(NEW)
                assert (await maker.status()).image_lsn > position
                assert await read_numbers(clone, NEW) == [1, 2]

            position = await write_until_offered(writer, maker, 3, engine)
            await writer.kill()
            await other.start()
            await other.until(lambda status: status.role is Role.READER)
            assert (await maker.status()).image_lsn > position
            await other.take_over()
            assert await read_numbers(other, SPEC) == [1, 2, 3]
        finally:
            await maker.kill()
            await other.kill()
