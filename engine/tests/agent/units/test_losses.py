"""What an agent remembers of its ends as the writer, and when it admits clients again."""

import asyncio
from itertools import count
from types import SimpleNamespace

import pytest
from borealis_engine.contract.load import HIDDEN
from borealis_engine.contract.status import Role
from borealis_engine.engines.postgres.sql.active_sessions import hide_literals
from borealis_engine.instance.agent.failover import writer_endpoint
from borealis_engine.instance.agent.failover.losses import OwnLosses
from borealis_engine.instance.agent.failover.writer_endpoint import KEPT, MOST_WAITS, WriterEndpoint
from borealis_engine.instance.agent.role_state import RoleState
from borealis_engine.instance.sql_engine.values import ActiveSession
from borealis_engine.service.host import memory
from borealis_engine.volume.client.errors import Cause


@pytest.fixture
def losses(tmp_path, monkeypatch):
    monkeypatch.setattr(memory, "EVENTS", [tmp_path / "memory.events"])
    memory.EVENTS[0].write_text("oom 9\noom_kill 1\n")
    made = OwnLosses(tmp_path, hide_literals)
    made.note_promotion(5)
    return made


@pytest.mark.parametrize("cause", Cause)
def test_each_unplanned_end_counts_once(losses, tmp_path, cause):
    losses.note_end("no", cause)
    losses.note_end("now as a reader", Cause.SERVER_DIED)
    is_planned = cause in ("resigned", "stopped", "backtrack", "paused")
    assert [loss.reason for loss in OwnLosses(tmp_path, hide_literals).recent] == ([] if is_planned else [cause])


def test_the_cgroup_says_that_only_the_server_was_killed_for_memory(losses):
    memory.EVENTS[0].write_text("oom 9\noom_kill 2\n")
    losses.note_end("no", Cause.SERVER_DIED)
    assert losses.recent[0].reason == "out-of-memory"


def test_the_next_container_names_the_oldest_statement_first_and_without_literals(losses, tmp_path):
    hungry = ActiveSession("CPU", "app", "app", b"select eat('secr\xe9t')")
    vacuum = ActiveSession("CPU", "", "app", b"autovacuum: VACUUM t")
    losses.note_sample([vacuum, hungry])
    losses.note_sample([vacuum, *(hungry._replace(statement=b"select %d" % n) for n in range(9)), hungry])
    restarted = OwnLosses(tmp_path, hide_literals)
    [loss] = restarted.publish(with_statements=True)
    assert (loss.epoch, loss.reason, loss.statements) == (5, "agent-lost", ("select eat(...)", "select ?"))
    assert restarted.publish(with_statements=False)[0].statements == (HIDDEN,)


class Reader:
    """A container that has just caught up."""

    def __init__(self, setup):
        self.setup = setup
        self.serving = asyncio.Event()
        self.state = RoleState(lambda: None, self.serving.set)
        self.endpoint = WriterEndpoint(setup, self.state)
        self.state.become(Role.READER, "", ready=True)


@pytest.fixture
def former(tmp_path_factory, monkeypatch):
    monkeypatch.setattr(writer_endpoint, "QUIET_S", 0)
    first = Reader(SimpleNamespace(run=tmp_path_factory.mktemp("run"), data=tmp_path_factory.mktemp("data")))
    assert first.state.ready
    first.endpoint.note_promotion(5)
    return Reader(first.setup)


@pytest.mark.parametrize("folder", ["run", "data"], ids=["a restart of the node", "a full disk"])
def test_a_former_writer_refuses_clients_until_it_leads_again(former, folder):
    (getattr(former.setup, folder) / KEPT).unlink()
    state = Reader(former.setup).state
    assert (state.ready, state.takes_connections) == (False, False)
    state.become(Role.WRITER, "", ready=True)
    assert state.ready


async def test_only_the_confirmation_of_the_last_leadership_admits_clients(former):
    admission = asyncio.create_task(former.endpoint.admit_after_move(former.serving, lambda: 0))
    former.endpoint.confirm_move(4)
    await asyncio.wait({admission}, timeout=0.05)
    assert not former.state.ready
    former.endpoint.confirm_move(5)
    await admission
    assert (former.state.ready, Reader(former.setup).state.ready) == (True, True)


async def test_clients_that_still_arrive_prolong_the_refusal_but_not_for_ever(former):
    refused = count()
    former.endpoint.confirm_move(5)
    await former.endpoint.admit_after_move(former.serving, lambda: next(refused))
    assert (next(refused), former.state.ready) == (2 * MOST_WAITS, True)


async def test_a_promotion_voids_a_confirmation_that_is_still_waiting(former):
    former.endpoint.confirm_move(5)
    await former.endpoint.admit_after_move(former.serving, lambda: former.endpoint.note_promotion(6))
    assert Reader(former.setup).endpoint.former_epoch == 6
