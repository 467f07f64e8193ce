"""A real writer beside the reports of a materializer that crawls. The full load of test_long_history has a real one."""

import asyncio
import itertools
import json
import re
import time
from contextlib import closing

import pytest
from borealis_engine.contract import names
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import DEADLINE_S, ask
from borealis_engine.testing.clones import revise
from borealis_engine.testing.forked import ENV_CONSTANTS
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.image_feedback import exchange_image_feedback
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.messages import ImageFeedback
from borealis_engine.volume.transport.tasks import stop_tasks

from .sources import SPEC, writing

pytestmark = [pytest.mark.postgres, pytest.mark.long]
RATE = 256 << 10
CONSTANTS = {
    "instance.agent.writer.write_limit.LEAST_ALLOWED": 1 << 20,
    "instance.agent.writer.write_limit.CLAIM_SHARE": 0,
    "instance.agent.writer.write_limit.LEAST_RATE": RATE,
    "instance.agent.writer.back_pressure.ASKED_EVERY": 0,
    "instance.agent.writer.back_pressure.SHOWN_S": 3.0,
}


async def crawl(nodes):
    members = Members(tls=nodes.tls(names.ROLE_INSTANCE), identity="materializer", config=nodes.config)
    with closing(Connections(members)) as connections:
        for replayed in itertools.count(1):
            await exchange_image_feedback(connections, ImageFeedback(replayed=replayed))
            await asyncio.sleep(0.5)


async def read_metric(writer, name):
    found = re.search(rf"(?m)^borealis_instance_{name} (.*)", (await writer.probe("/metrics"))[1])
    return found and float(found[1])


async def await_limit(writer, limit):
    async def is_set():
        return await read_metric(writer, "write_limit_bytes_per_second") == limit

    await eventually(is_set, writer.log, seconds=DEADLINE_S, every=0.3)


@pytest.mark.core
async def test_the_sessions_that_write_much_are_throttled_while_the_materializer_advances(folder, dialect, monkeypatch):
    def insert(kilobytes):
        return f"insert into bulk select repeat('x', 1000) from {dialect.series(1, kilobytes)}"

    monkeypatch.setenv(ENV_CONSTANTS, json.dumps(CONSTANTS))
    async with writing(StorageNodes(folder, lease_s=10.0)) as writer:
        await ask(writer, SPEC, "create table bulk(s text)", "create table small(i int)", insert(2000))
        tasks = [asyncio.create_task(crawl(writer.nodes))]
        try:
            await await_limit(writer, RATE)
            for statements in ([insert(1000)], [insert(20)] * 50):
                began = time.monotonic()
                await ask(writer, SPEC, *statements)
                assert time.monotonic() - began > 0.9 * 1_000_000 / RATE

            # A load of ten minutes. It is slowed down within its statement, and holds up no other commit
            before = await read_metric(writer, "throttled_seconds_total")
            load = asyncio.create_task(ask(writer, SPEC, *[insert(9000)] * 17))
            tasks.append(load)
            async with asyncio.timeout(DEADLINE_S):
                while await read_metric(writer, "throttled_seconds_total") < before + 3:
                    await ask(writer, SPEC, *["insert into small values (1)"] * 200)
            assert await ask(writer, SPEC, "select count(*) from bulk") == [(4000,)]
            assert (await writer.status()).throttled
            await stop_tasks(load)

            for is_on in (False, True):
                await revise(writer.nodes, writer, back_pressure=is_on)
                await await_limit(writer, RATE if is_on else None)
        finally:
            await stop_tasks(*tasks)
        await await_limit(writer, None)
        await writer.until(lambda status: status.throttled is False)
