"""How the writer stops commits for its binlog consumers, and waits for them to catch up."""

from itertools import chain, repeat
from unittest.mock import AsyncMock

import pytest
from borealis_engine.engines.mysql.sql.session import LOCK_TIMEOUT, MysqlRefusal
from borealis_engine.engines.mysql.upgrade.draining import drain_consumers, rehearse_drain
from borealis_engine.service.host.errors import ConsumersBehind, StatementFailed

BLOCKED = MysqlRefusal(LOCK_TIMEOUT, "Lock wait timeout exceeded")


@pytest.fixture
def sessions():
    """The sessions of a server with one consumer, which is current."""
    return AsyncMock(rows=AsyncMock(side_effect=lambda query: [("consumer", True)] if "Binlog Dump" in query else []))


async def test_the_drain_waits_for_a_rollback(sessions):
    variables = AsyncMock(suspend_commits=AsyncMock(side_effect=[BLOCKED, BLOCKED, None]))
    await drain_consumers(sessions, variables, 60)
    assert variables.suspend_commits.await_count == 3
    variables.resume_commits.assert_not_awaited()


async def test_commits_resume_if_the_rollback_takes_too_long(sessions):
    variables = AsyncMock(suspend_commits=AsyncMock(side_effect=BLOCKED))
    with pytest.raises(StatementFailed, match="has not rolled back"):
        await drain_consumers(sessions, variables, 0)
    variables.resume_commits.assert_awaited_once()


def show_consumers(*polls):
    """Return the sessions of a server whose consumers are these at each poll. The last state stays."""
    states = chain(polls, repeat(polls[-1]))
    return AsyncMock(rows=AsyncMock(side_effect=lambda query: next(states) if "Binlog Dump" in query else []))


@pytest.mark.parametrize("gap", [[], [[]]], ids=["at once", "after a poll"])
async def test_a_lagging_consumer_that_reconnects_is_not_drained(gap):
    before = [("session 1", False)]
    variables = AsyncMock()
    with pytest.raises(ConsumersBehind):
        await drain_consumers(show_consumers(before, before, *gap, [("session 2", False)]), variables, 0.5)
    variables.resume_commits.assert_awaited_once()


async def test_in_a_rehearsal_each_consumer_catches_up_only_once():
    sessions = show_consumers([("one", False), ("other", True)], [("one", True), ("other", False)])
    await rehearse_drain(sessions)
    assert sessions.rows.await_count == 2
