"""The steps of a promotion come in the same order for every SQL engine, and stop when the leadership ends."""

import asyncio
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from borealis_engine.instance.agent.failover.takeover import take_over
from borealis_engine.service.host.process import choose_grace
from borealis_engine.volume.client.errors import Cause, LeadershipEnded

STEPS = ["connect_writer", "end_recovery", "stream_log", "prove_writable"]
LEASE = 4.0


class ScriptedServer:
    """A server with its promotion and its writer. The leadership ends during the step `last`, which still succeeds."""

    def __init__(self, last=""):
        self.steps = []
        self.process = Mock()
        self.promotion = self
        self._last = last
        self.leadership = SimpleNamespace(ended=asyncio.get_running_loop().create_future())

    def _step(self, name):
        self.steps.append(name)
        if name == self._last:
            self.leadership.ended.set_exception(LeadershipEnded("fenced", Cause.FENCED))

    async def connect_writer(self, leadership, epoch, end, latency):
        self._step("connect_writer")
        return self

    async def end_recovery(self, epoch, end):
        self._step("end_recovery")

    def stream_log(self, *, lease, preloaded):
        self._step("stream_log")

    async def prove_writable(self):
        self._step("prove_writable")

    async def take_over(self):
        return await take_over(self, self.leadership, Mock(), lease=LEASE, latency=Mock(), preloaded=True)


async def test_the_volume_holds_the_commits_before_the_server_can_write():
    server = ScriptedServer()
    assert await server.take_over() is server
    assert server.steps == STEPS
    server.process.halt.assert_not_called()


@pytest.mark.parametrize("last", ["connect_writer", "end_recovery", "prove_writable"])
async def test_no_step_follows_the_end_of_the_leadership_and_the_server_is_halted(last):
    server = ScriptedServer(last)
    with pytest.raises(LeadershipEnded, match="fenced"):
        await server.take_over()
    assert server.steps == STEPS[: STEPS.index(last) + 1]
    server.process.halt.assert_called_once_with(choose_grace(LEASE))
