"""The upgrader reports why an attempt has failed."""

import asyncio

import pytest
from borealis_engine.instance.agent.upgrade.upgrader import explain_failure, unless_pages_lost
from borealis_engine.service.host.errors import StartFailed
from borealis_engine.volume.client.errors import ImageNotMade


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (StartFailed("PostgreSQL ended with 1", "FATAL:  no memory"), "PostgreSQL ended with 1: FATAL:  no memory"),
        (StartFailed("PostgreSQL ended with 1", ""), "PostgreSQL ended with 1"),
        (StartFailed("MySQL ended with 1: no memory", "no memory"), "MySQL ended with 1: no memory"),
        (TimeoutError(), "TimeoutError"),
    ],
)
def test_a_failed_start_quotes_the_server_once(error, reason):
    assert explain_failure(error) == reason


async def test_lost_pages_end_a_conversion_that_hangs():
    lost = asyncio.Event()
    stopped = asyncio.Event()

    async def hang():
        try:
            lost.set()
            await asyncio.sleep(3600)
        finally:
            stopped.set()

    with pytest.raises(ImageNotMade, match="lost pages"):
        await asyncio.wait_for(unless_pages_lost(lost, hang()), 30)
    assert stopped.is_set()


async def test_without_a_loss_a_conversion_keeps_its_result_or_error():
    async def fail():
        raise StartFailed("no start", "")

    assert await unless_pages_lost(asyncio.Event(), asyncio.sleep(0, "converted")) == "converted"
    with pytest.raises(StartFailed):
        await unless_pages_lost(asyncio.Event(), fail())
