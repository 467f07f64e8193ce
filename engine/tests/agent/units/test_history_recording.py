"""What an agent records of its load and metrics, and who may read it."""

import os
import secrets
import time
from types import SimpleNamespace

import pytest
from borealis_engine.contract.insights import CHUNK_S, STEP_S, STEPS, Figure, HistoryChunk
from borealis_engine.contract.load import HIDDEN, Load
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.statistics import ServerFigures, ServerTotals, StatisticsReport
from borealis_engine.contract.status import Role
from borealis_engine.instance.agent.monitoring.counters import Counters
from borealis_engine.instance.agent.monitoring.history.chunks import FINISHED, NAMES, RecentChunks
from borealis_engine.instance.agent.monitoring.history.figures import CounterRates, FigureReader
from borealis_engine.instance.agent.monitoring.history.queries import InsightQueries, are_statements_public
from borealis_engine.instance.agent.monitoring.history.recorder import HistoryRecorder
from borealis_engine.instance.sql_engine.values import ActiveSession
from borealis_engine.service.host.usage import measure_container
from borealis_engine.storage.disk.insights import LARGEST
from borealis_engine.testing.control_pod import SIX

SESSION = ActiveSession("CPU", "web", "app", b"select salary")


@pytest.fixture
def attachment():
    state = SimpleNamespace(role=Role.WRITER, paused=False)
    found = SimpleNamespace(counters=Counters(), state=state, replica=None)
    found.counters.load.add([SESSION], bytes.decode, time.monotonic())
    return found


@pytest.fixture
def recorder(attachment):
    return HistoryRecorder("pod", attachment, SimpleNamespace(config=SimpleNamespace(members=SIX)), lambda: None)


def test_a_chunk_is_bounded_and_keeps_the_sum_and_a_short_incident():
    recent = RecentChunks("pod")
    for step in range(STEPS):
        statements = {secrets.token_urlsafe(1000): 1.0 for _ in range(10)} if step != 50 else {"culprit": 10.0}
        recent.add_step(step * STEP_S, {}, Load(total=10, statements=statements))
    [packed] = recent.pack_open().values()
    table = HistoryChunk.unpack(packed).rankings["statements"]
    assert (len(table), table["culprit"][50], len(packed) < LARGEST / 2) == (NAMES + 1, 10, True)
    assert set(map(sum, zip(*table.values(), strict=True))) == {10}


def test_a_clock_that_goes_back_replaces_no_chunk():
    recent = RecentChunks("pod")
    for at in (0, CHUNK_S) * FINISHED:
        recent.add_step(at, {Figure.CPU: 1}, None)
    assert len({name.key for name in recent.finished}) == FINISHED


def test_a_rate_is_unknown_after_a_reset_and_stays_until_the_next_collection():
    rates = CounterRates()
    readings = ((100, 0), (400, 15), (400, 15), (30, 30), (60, 45))
    assert [rates.derive(Figure.TRANSACTIONS, *each) for each in readings] == [None, 20, 20, None, 2]


async def test_no_rate_spans_two_servers(attachment):
    reader = FigureReader(attachment)
    rates = []
    for at, server in enumerate((1, 1, 2, 2)):
        figures = ServerFigures(totals=ServerTotals(commits=50 * at))
        attachment.counters.statistics = SimpleNamespace(report=StatisticsReport(collected_at=at, figures=figures))
        attachment.counters.attachments = server
        rates.append((await reader.read()).get(Figure.TRANSACTIONS))
    assert rates == [None, 50, None, 50]


async def test_each_sample_and_failover_is_recorded_once_and_a_pause_not_at_all(attachment, recorder):
    attachment.counters.note_new_writer(7, is_resume=False)
    attachment.counters.note_new_writer(8, is_resume=True)
    for step in range(3):
        attachment.state.paused = step == 2
        await recorder.record_step(step * STEP_S)
    [chunk] = map(HistoryChunk.unpack, recorder.recent.finished.values())
    assert (chunk.figures[Figure.LOAD][:3], chunk.figures[Figure.WRITER][:3]) == ([1, None, None], [1, 1, None])
    assert [each.epoch for each in chunk.promotions] == [7]


@pytest.mark.parametrize(("own", "shown"), [("token", ""), ("token", "tökén\udcff"), ("", "")])
async def test_statements_and_the_history_need_the_token(attachment, recorder, own, shown):
    load = attachment.counters.load
    queries = InsightQueries(own, load, recorder)
    assert (await queries.read_load({}, shown)).recent.statements == {HIDDEN: 1}
    assert load.publish(time.monotonic()).statements == {HIDDEN: 1}
    load.is_public = lambda: True
    assert (await queries.read_load({}, shown)).recent.statements == {"select salary": 1}
    with pytest.raises(PermissionError):
        await queries.read_history({}, shown)


@pytest.mark.parametrize(("asked", "old_and_new"), [(None, [True, False]), (True, [True] * 2), (False, [False] * 2)])
def test_only_a_new_volume_hides_its_statements_by_default(asked, old_and_new):
    settings = Settings.from_json(Settings(public_statements=asked).to_json())
    volumes = (SimpleNamespace(private_statements=is_new) for is_new in (False, True))
    assert [are_statements_public(settings, volume) for volume in volumes] == old_and_new


def test_a_container_is_measured_by_its_cgroup_without_the_file_cache(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "getpid", lambda: 1)
    (tmp_path / "cpu.stat").write_text("usage_usec 2500000\nuser_usec 1\n")
    (tmp_path / "memory.stat").write_text("anon 70\npagetables 30\nfile 900\nshmem 20\n")
    assert measure_container(tmp_path) is None
    (tmp_path / "memory.current").write_text("1000\n")
    assert measure_container(tmp_path) == (2.5, 100, 20, 30)
