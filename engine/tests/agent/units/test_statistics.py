"""Which figures are dangers, whom they blame, and that collection stays bounded."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest
from borealis_engine.contract.dangers import CulpritKind, DangerReason
from borealis_engine.contract.monitoring import DEFAULT_MONITORING, Thresholds
from borealis_engine.contract.statistics import MOST_DATABASES, STOP_AGE, ServerFigures, ServerTotals
from borealis_engine.contract.status import Role
from borealis_engine.engines.postgres.serverlog import count_timeouts
from borealis_engine.engines.postgres.statistics import figures as postgres_figures
from borealis_engine.instance.agent.monitoring.statistics import dangers, sampling, survey
from borealis_engine.instance.agent.monitoring.statistics.collected import CollectedStatistics
from borealis_engine.instance.agent.monitoring.statistics.context import CollectionContext
from borealis_engine.instance.agent.monitoring.statistics.sampling import FigureSampler
from borealis_engine.instance.agent.monitoring.statistics.sequences import BATCH, BATCHES, SequenceScan
from borealis_engine.instance.agent.monitoring.statistics.survey import measure_folders
from borealis_engine.instance.sql_engine.statistics import (
    ClientGroup,
    Culprit,
    LimitUse,
    LockWait,
    SequenceBatch,
    SequenceUse,
)
from borealis_engine.service.host.errors import StatementFailed
from borealis_engine.service.host.usage import Usage

SESSION = Culprit(kind=CulpritKind.SESSION, name="7", seconds=1.0)
SLOT = Culprit(kind=CulpritKind.SLOT, name="cdc", position="0/1")


class Source:
    """A server with one ratio for each sequence, by database. Each batch takes a second of its clock."""

    def __init__(self):
        self.figures = ServerFigures()
        self.holders = []
        self.waits = []  # the seconds and the blocker of each, longest first
        self.ratios = {}
        self.batches = 0
        self.now = 0.0

    async def read_figures(self):
        return self.figures

    async def list_holders(self):
        return self.holders

    async def find_oldest_database(self, *, by_multixacts):
        return "locks" if by_multixacts else "app"

    async def list_lock_waits(self):
        return [LockWait(session, seconds) for session, (seconds, _) in enumerate(self.waits)]

    async def find_blocker(self, session):
        return self.waits[session][1]

    async def find_largest_group(self):
        return None

    find_temp_user = find_lock_user = find_largest_group

    async def list_limit_uses(self):
        return []

    async def list_databases(self):
        return {name: name for name in self.ratios}

    async def read_sequences(self, database, first, count):
        self.batches += 1
        self.now += 1
        if (ratios := self.ratios[database]) is None:
            raise StatementFailed("locked")
        start = int(first or 0)
        found = [SequenceUse(it, database, f"s{n}", 100) for n, it in enumerate(ratios[start : start + count], start)]
        return SequenceBatch(found, str(start + count) if start + count < len(ratios) else "")


@pytest.fixture
def context(tmp_path):
    return CollectionContext(
        source=Source(),
        data=tmp_path,
        collected=CollectedStatistics(),
        settings=lambda: DEFAULT_MONITORING,
        role=lambda: Role.WRITER,
    )


@pytest.fixture
def sample(context):
    sampler = FigureSampler(context)

    async def take(*holders, now=0.0, **figures):
        context.source.figures = ServerFigures(connection_limit=100, **figures)
        context.source.holders = holders
        await sampler.sample(now)
        return context.collected.dangers

    return take


@pytest.mark.parametrize(
    ("field", "threshold", "below", "reason"),
    [
        ("transaction_id_age", 10**9, [], "WraparoundNear"),
        ("multixact_age", 1_800_000_000, ["WraparoundNear"], "WraparoundImminent"),
        ("transaction_id_age", STOP_AGE, ["WraparoundImminent"], "WraparoundStop"),
        ("connections", 80, [], "ConnectionsNearLimit"),
        ("connections", 98, ["ConnectionsNearLimit"], "ConnectionsExhausted"),
        ("longest_lock_wait_s", 30, [], "SessionsBlocked"),
        ("lock_table_ratio", 0.8, [], "LockTableNearlyFull"),
        ("history_length", 10**6, [], "HistoryListLong"),
    ],
)
async def test_the_default_thresholds(sample, field, threshold, below, reason):
    assert [each.reason for each in await sample(**{field: threshold - 1})] == below
    assert [each.reason for each in await sample(**{field: threshold})] == [reason]


@pytest.mark.parametrize(("page_tables", "reasons"), [(249, []), (250, ["PageTablesLarge"])])
async def test_page_tables_cause_a_warning_far_below_max_connections(sample, monkeypatch, page_tables, reasons):
    monkeypatch.setattr(sampling, "memory", lambda: 1000)
    monkeypatch.setattr(sampling, "measure_container", lambda: Usage(cpu_s=0, private=300, page_tables=page_tables))
    assert [each.reason for each in await sample(connections=20)] == reasons


async def test_a_pile_up_outlasts_lock_timeouts(sample):
    found = [bool(await sample(longest_lock_wait_s=seconds)) for seconds in (20, 35, 3, 0.1, 20)]
    assert found == [False, True, True, False, False]


OLD = replace(SESSION, seconds=600.0)
LOADER = replace(SESSION, seconds=0.0, has_locked_tables=True)
XA = Culprit(kind=CulpritKind.PREPARED, name="xa")


@pytest.mark.parametrize(
    ("blockers", "timeouts", "commits", "expected"),
    [
        pytest.param([OLD] * 3 + [None], [0] * 4, 100, "..B.", id="clients cancel their waits"),
        pytest.param([OLD, replace(SESSION, name="8"), OLD], [1] * 3, 9999, "..B", id="amid other contention"),
        pytest.param([OLD] * 3 + [None, OLD, None, None], [9] * 7, 0, "..BBBB.", id="a sample misses the waits"),
        pytest.param([replace(OLD, seconds=None, state_s=600)] * 3, [0] * 3, 0, "..B", id="LOCK TABLES"),
        pytest.param([LOADER] * 4, [1] * 4, 9999, "..BB", id="short statements under LOCK TABLES"),
        pytest.param([LOADER] * 4, [0] * 4, 9999, "....", id="LOCK TABLES without timeouts"),
        pytest.param([XA] * 3, [0] * 3, 0, "..B", id="one XA transaction"),
        pytest.param([replace(XA, name="")] * 3, [0] * 3, 0, "...", id="any XA transactions"),
        pytest.param([SESSION] * 4, [0] * 4, 100, "....", id="short transactions of one session"),
        pytest.param([SESSION] * 4, [1] * 4, 9999, "..BB", id="a job in batches"),
        pytest.param([replace(SESSION, seconds=None)] * 4, [1] * 4, 9999, "..BB", id="locks without a transaction"),
        pytest.param([replace(SESSION, seconds=0.01)] * 4, [1] * 4, 9999, "....", id="a hot row beside timeouts"),
        pytest.param([SESSION, None, None, SESSION], [1] * 4, 9999, "....", id="a session that blocks now and then"),
        pytest.param([OLD, None, None], [0] * 3, 100, "...", id="one wait behind an old transaction"),
        pytest.param([None] * 6, [9, 0, 9, 9, 0, 0], 100, "...TT.", id="timeouts"),
        pytest.param([None] * 3, [900, 900, 0], 100, "...", id="a burst of timeouts"),
        pytest.param([None] * 4, [9] * 4, 1000, "....", id="a small share of timeouts"),
        pytest.param([None] * 4, [1] * 4, 0, "....", id="few timeouts"),
    ],
)
async def test_short_waits_are_judged_by_their_blocker_and_by_timeouts(
    sample, context, monkeypatch, *, blockers, timeouts, commits, expected
):
    monkeypatch.setattr(sampling, "PROBE_S", 0)
    letters = {"SessionsBlocked": "B", "StatementsTimeOut": "T"}
    seen = ""
    for number, blocker in enumerate(blockers, 1):
        context.source.waits = [(0.0, blocker)]
        totals = ServerTotals(successes=number * commits, timeouts=sum(timeouts[:number]))
        found = await sample(now=15 * number, totals=totals, lock_waits=1, oldest_transaction_s=600)
        seen += "".join(letters[each.reason] for each in found) or "."
    assert seen == expected


async def test_a_finished_load_does_not_hide_later_timeouts(sample, monkeypatch):
    monkeypatch.setattr(sampling, "PROBE_S", 0)
    found = [await sample(totals=ServerTotals(successes=10**6, timeouts=timeouts)) for timeouts in (0, 2, 4, 6)]
    assert [[each.reason for each in dangers] for dangers in found] == [[], [], [], ["StatementsTimeOut"]]


@pytest.mark.parametrize(("victims", "words"), [(4, "4 sessions wait"), (500, "about 438 sessions wait")])
async def test_the_blocker_with_the_most_waiters_comes_first(sample, context, victims, words):
    context.source.waits = [(100.0, OLD), *[(40.0, replace(OLD, name="8"))] * victims]
    found = await sample(lock_waits=1 + victims, longest_lock_wait_s=100)
    assert [each.culprit for each in found] == ["8", "7"]
    assert found[0].message.startswith(f"{words} for locks; the longest wait has lasted 40 s")


def test_only_unwanted_timeouts_are_counted_in_the_server_log():
    def render(error, statement):
        return f"ERROR:  {error}\nLOCATION:  ProcessInterrupts, postgres.c:1\nSTATEMENT:  {statement}\n"

    timeout = "55P03: canceling statement due to lock timeout"
    messages = [
        render("57014: canceling statement due to statement timeout at character 15", "select * from t"),
        render(timeout, "delete from t"),
        render(timeout, "select\n\tpg_advisory_lock(1)"),
        render('55P03: could not obtain lock on relation "t"', "lock t nowait"),
        render("57014: canceling statement due to user request", f"select '\n\tERROR:  {timeout}'"),
    ]
    assert [count_timeouts(each) for each in messages] == [1, 1, 0, 0, 1]
    assert count_timeouts("".join(messages)) == 3
    assert count_timeouts("FATAL:  25P04: terminating connection due to transaction timeout\n") == 1


def test_the_fullest_connection_limit_comes_first():
    uses = [LimitUse("shop", False, 8, 10), LimitUse("jobs", True, 7, 10), LimitUse("web", True, 5, 5)]
    assert [each.message for each in dangers.describe_limit_uses(uses, Thresholds())] == [
        "role web uses 5 of its 5 connections, so further ones are refused",
        "database shop uses 8 of its 10 connections",
    ]


async def test_a_young_session_is_not_blamed_for_the_age_that_it_inherits(sample):
    [alone] = await sample(SESSION, multixact_age=10**9)
    assert (alone.culprit, alone.message.partition(";")[0]) == (
        "",
        "writes stop in 1,100,000,000 multixact IDs, unless database locks is vacuumed",
    )
    prepared = Culprit(kind=CulpritKind.PREPARED, name="lost", seconds=100.0, xid_age=10**9)
    found = await sample(replace(SESSION, xid_age=10**9), prepared, transaction_id_age=10**9)
    assert [(each.reason, each.culprit) for each in found] == [("WraparoundNear", "lost"), ("OldTransaction", "lost")]


async def test_a_slot_that_is_read_now_and_then_is_no_danger(sample):
    moved = replace(SLOT, position="0/2")
    assert [await sample(slot, now=now) for slot, now in ((SLOT, 0), (moved, 3000), (moved, 6000))] == [()] * 3
    [danger] = await sample(moved, now=6600)
    assert danger.message == "replication slot cdc (no progress for 60 min) prevents the removal of WAL and dead rows"


def test_a_message_is_short_and_cannot_drive_a_terminal():
    message = dangers.describe_holder(replace(SESSION, application="\x1b[2J\n" * 1000)).message
    assert len(message) <= dangers.LONGEST
    assert message.isprintable()


async def test_totals_do_not_fall_with_a_dropped_database(sample, context):
    for commits in (1000, 1100, 700, 750):
        await sample(totals=ServerTotals(commits=commits))
    assert context.collected.report.figures.totals == ServerTotals(commits=1150)


async def test_a_step_reads_few_of_100000_sequences_and_sees_a_repair_at_once(context):
    source = context.source
    source.ratios = {"locked": None, "app": [0.1] * 100_000}
    source.ratios["app"][70_000] = 0.9
    scan = SequenceScan(source)
    for _ in range(100_000 // (BATCH * BATCHES) + 1):
        source.batches = 0
        fullest = await scan.advance(source.ratios, 0.8)
        assert source.batches <= BATCHES + 1
    assert scan.is_complete
    assert [each.message[:6] for each in dangers.describe_sequences(fullest, Thresholds())] == ["s70000"]
    source.ratios["app"][70_000] = 0.2
    assert (await scan.advance(source.ratios, 0.8))[0].ratio == 0.2
    assert await scan.advance(["locked"], 0.8) == []


async def test_the_survey_pauses_by_its_cost_and_leaves_an_idle_server_alone(context, monkeypatch):
    source = context.source
    source.ratios = {"app": [0.5]}
    monkeypatch.setattr(survey, "time", SimpleNamespace(monotonic=lambda: source.now))
    monkeypatch.setattr(survey, "is_resting", lambda: True)
    ends = [1]
    surveyor = survey.SchemaSurvey(context, None, lambda: ends[-1])
    for now, end, batches in ((0, 1, 1), (900, 2, 1), (1100, 2, 2), (9000, 2, 2), (9100, 3, 3)):
        source.now = now
        ends.append(end)
        await surveyor.take_due_steps()
        assert source.batches == batches


@pytest.mark.parametrize(("seconds", "listed"), [((4, 0, 0), 3), ((0, 4, 0), 3), ((4, 4, 0), 2)])
async def test_only_a_repeated_delay_postpones_the_list_of_databases(context, monkeypatch, seconds, listed):
    source = context.source
    monkeypatch.setattr(survey, "time", SimpleNamespace(monotonic=lambda: source.now))
    delays = iter(seconds)

    async def list_databases():
        source.now += next(delays)
        return {name: name for name in source.ratios}

    source.list_databases = list_databases
    surveyor = survey.SchemaSurvey(context, None, object)
    for name in ("first", "second", "third"):
        source.ratios[name] = []
        source.now += 15
        await surveyor.take_due_steps()
    assert len(context.collected.databases) == listed


async def test_a_cheap_survey_waits_five_minutes_or_for_a_new_database(context, monkeypatch):
    source = context.source
    monkeypatch.setattr(survey, "time", SimpleNamespace(monotonic=lambda: source.now))
    monkeypatch.setattr(survey, "PAUSE_FACTOR", 1)
    surveyor = survey.SchemaSurvey(context, None, object)
    for now, database, batches in ((0, "app", 1), (290, "app", 1), (310, "app", 2), (320, "new", 3)):
        source.now = now
        source.ratios = {database: []}
        await surveyor.take_due_steps()
        assert source.batches == batches


async def test_only_the_largest_databases_are_listed_and_none_during_a_pause(context):
    context.source.ratios = {f"d{number}": [] for number in range(MOST_DATABASES + 20)}
    (context.data / "d99").mkdir()
    await asyncio.to_thread((context.data / "d99" / "table").write_bytes, bytes(5))
    await survey.SchemaSurvey(replace(context, role=lambda: None), None, object).take_due_steps()
    assert context.collected.databases == ()
    await survey.SchemaSurvey(context, None, object).take_due_steps()
    report = context.collected.report
    assert (report.databases[0].size, len(report.databases), report.more_databases) == (5, MOST_DATABASES, 20)


def test_a_deferred_file_counts_until_it_is_on_the_disk(tmp_path):
    (tmp_path / "5").mkdir()
    (tmp_path / "5" / "grown").write_bytes(bytes(30))
    deferred = {"5/grown": 10, "5/absent": 200, "6/other": 4000}
    assert measure_folders(tmp_path, ["5", "dropped"], deferred) == {"5": 230, "dropped": 0}


def test_the_temporary_files_of_parallel_queries_count_and_very_many_are_estimated(tmp_path, monkeypatch):
    folder = tmp_path / postgres_figures.TEMPORARY
    (folder / "pgsql_tmp8.0.fileset").mkdir(parents=True)
    for name in ("pgsql_tmp7.0", "pgsql_tmp8.1", "pgsql_tmp8.0.fileset/0.0", "pgsql_tmp8.0.fileset/1.0"):
        (folder / name).write_bytes(bytes(10))
    assert postgres_figures.measure_temp_files(tmp_path) == {7: 10, 8: 30}
    monkeypatch.setattr(postgres_figures, "MOST_FILES", 2)
    assert postgres_figures.measure_temp_files(tmp_path) == {7: 10, 8: 30}


@pytest.mark.parametrize(("idle", "culprit"), [(300, "web"), (1, "")])
def test_only_a_user_with_idle_connections_is_blamed_for_a_leak(idle, culprit):
    group = ClientGroup(Culprit(kind=CulpritKind.USER, name="web"), 400, idle)
    danger = dangers.describe_connections(DangerReason.CONNECTIONS_NEAR_LIMIT, ServerFigures(), group)
    assert (danger.culprit, "user web has 400" in danger.message) == (culprit, True)
