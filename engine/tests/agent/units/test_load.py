"""Samples become averages that add up and stay bounded, and the sampler outlasts its server's errors."""

import asyncio
from types import SimpleNamespace

import pytest
from borealis_engine.contract.load import NONE, OTHER, STEP_S, STEPS, TOP, Load, LoadReport
from borealis_engine.contract.settings import Settings
from borealis_engine.instance.agent.monitoring.history import sampler
from borealis_engine.instance.agent.monitoring.history.load import LEXED, NAMES, LoadHistory
from borealis_engine.instance.sql_engine.values import ActiveSession
from borealis_engine.service.host.errors import SessionLost

READS = ActiveSession("CPU", "web", "shop", b"select")
COMMITS = ActiveSession("Commit", "web", "", b"commit")


def test_load_is_the_average_of_the_samples_of_the_last_minute():
    history = LoadHistory()
    history.add([READS] * 50, bytes.decode, now=0)
    for now, sessions in ((100, [READS, READS, COMMITS]), (101, [READS]), (110, []), (111, [])):
        history.add(sessions, bytes.decode, now)
    report = LoadReport.from_json(history.report(now=115.5).to_json())
    assert report.recent == Load(
        total=1,
        waits={"CPU": 0.75, "Commit": 0.25},
        statements={"select": 0.75, "commit": 0.25},
        users={"web": 1},
        databases={"shop": 0.75, NONE: 0.25},
    )
    assert (len(report.history), report.history[-3:]) == (STEPS, ({"CPU": 1.5, "Commit": 0.5}, None, {}))
    assert history.recent(now=200) is None


def test_many_sessions_cost_few_shapes_and_still_add_up():
    history = LoadHistory()
    read = []

    def hide(statement):
        read.append(statement)
        return "busy" if int(statement) < 400 else statement.decode()

    sessions = [ActiveSession("CPU", f"user{n}", "shop", b"%d" % n) for n in range(500)]
    for now in range(60):
        history.add(sessions, hide, now)
    load = history.recent(now=59)
    assert len(read) == 60 * NAMES
    assert load.statements["busy"] == pytest.approx(400, abs=50)  # more than seven standard deviations
    for ranking in (load.statements, load.users):
        assert (len(ranking), list(ranking)[-1]) == (TOP + 1, OTHER)
        assert sum(ranking.values()) == pytest.approx(500, abs=0.01)


def test_long_statements_cost_no_more_than_short_ones():
    history = LoadHistory()
    read = []
    sessions = [READS._replace(statement=b"%1000d" % n) for n in range(10)]
    history.add(sessions, lambda text: read.append(text) or "insert", now=0)
    assert (len(b"".join(read)), history.recent(now=0).statements) == (LEXED, {"insert": 10})


def test_old_samples_are_forgotten():
    history = LoadHistory()
    for now in range(0, 3 * STEPS * STEP_S, STEP_S):
        history.add([READS], bytes.decode, now)
    assert len(history._steps) == STEPS


def test_names_of_any_bytes_can_be_printed():
    history = LoadHistory()
    session = ActiveSession.decode("CPU", b"\xe4\x1b[2J", b"a\nb", b"\xf6")
    history.add([session], lambda text: text.decode(errors="surrogateescape"), now=0)
    load = history.recent(now=0)
    assert [*load.users, *load.databases, *load.statements] == [r"\xe4\x1b[2J", r"a\nb", r"\udcf6"]


def test_settings_that_leave_sampling_on_are_those_of_earlier_releases():
    assert Settings().to_json() == '{"parameters":{},"read_only":false,"digest":""}'
    assert Settings.from_json(Settings(insights=False).to_json()).insights is False


async def test_the_sampler_outlasts_a_lost_session_and_keeps_none_while_it_is_off(monkeypatch):
    history = LoadHistory()
    events = asyncio.Queue()
    errors = [SessionLost("replay has cancelled it")]

    async def observe_sessions():
        if errors:
            raise errors.pop()
        try:
            yield [READS]
            events.put_nowait("sampled")
            while True:
                yield [READS]
        finally:
            events.put_nowait("closed")

    monkeypatch.setattr(sampler, "SAMPLE_S", 0.001)
    server = SimpleNamespace(observe_sessions=observe_sessions, process=SimpleNamespace(alive=True))
    async with asyncio.timeout(10), asyncio.TaskGroup() as tasks:
        sampling = tasks.create_task(
            sampler.sample_sessions(SimpleNamespace(hide_literals=bytes.decode), server, history)
        )
        for _ in range(2):
            history.switch(on=True)
            assert await events.get() == "sampled"
            assert history.recent(sampler.time.monotonic()).total == 1
            history.switch(on=False)
            assert await events.get() == "closed"
            assert history.report(sampler.time.monotonic()) == LoadReport(enabled=False, history=(None,) * STEPS)
        sampling.cancel()
