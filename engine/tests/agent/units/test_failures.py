"""Which ends of a leadership count as failures, and how long a reader stays out of promotions that fail."""

from dataclasses import replace

import pytest
from borealis_engine.contract.failures import SPARING_S, WriterFailure, choose_pause
from borealis_engine.contract.status import Turn
from borealis_engine.engines.postgres.serverlog import CrashReport
from borealis_engine.instance.agent.failover import failures
from borealis_engine.instance.agent.failover.failures import EpochWatch, OwnFailures, choose_turn
from borealis_engine.volume.client.errors import Cause

FIRST = Turn(allowed=True, places=3)
FORMER_WRITER = replace(FIRST, place=2)


@pytest.mark.parametrize(
    ("cause", "served", "crashed", "counts"),
    [
        (Cause.OTHER, False, False, True),
        (Cause.SERVER_DIED, False, False, True),
        (Cause.FENCED, False, False, False),
        (Cause.LEASE_LOST, True, False, True),
        (Cause.SERVER_DIED, True, True, True),
        (Cause.SERVER_DIED, True, False, False),
        (Cause.RESIGNED, True, False, False),
        (Cause.PAUSED, True, False, False),
    ],
)
def test_only_a_fault_counts_and_it_outlives_the_container(tmp_path, cause, served, crashed, counts):
    own = OwnFailures(tmp_path)
    own.note_election(5)
    own.note_end("no", cause, served=served, crashed=crashed)
    assert (OwnFailures(tmp_path).last is not None) == counts


def test_the_end_of_a_writer_that_has_lasted_does_not_count(tmp_path):
    own = OwnFailures(tmp_path)
    own.note_election(5)
    own.clear()
    own.note_end("no", Cause.LEASE_LOST, served=True)
    assert own.last is None


def test_an_agent_that_is_killed_as_a_new_writer_again_and_again_suspends_its_tasks_for_ever_longer(tmp_path):
    seen = []
    for epoch in range(1, 12):
        own = OwnFailures(tmp_path)
        seen.append(own.suspension_s)
        own.note_election(epoch)
    assert seen == [0, 0, 0, 60, 120, 240, 480, 960, 1920, 3600, 3600]


def measure_wait(turn, *, promised, followed, own=None):
    """Return the seconds for which a reader waits that has watched epoch 2 last."""
    watch = EpochWatch()
    watch.note_leader(2, 0.0)
    watch.note_epoch(promised, 100.0)
    return next(s for s in range(1000) if not watch.must_wait(turn, own, followed=followed, now=100.0 + s))


def failed(count, epoch):
    return WriterFailure(count=count, epoch=epoch, at=0.0, error="no")


@pytest.mark.parametrize("epoch", [2, 3], ids=["the first failover", "a second one soon afterwards"])
def test_an_ordinary_failover_does_not_wait(epoch):
    assert measure_wait(FIRST, promised=epoch, followed=epoch) == 0


def test_after_one_failed_promotion_the_former_writer_comes_first_and_the_failed_reader_last():
    turns = ((FORMER_WRITER, None), (replace(FIRST, place=1), None), (FIRST, failed(1, 3)))
    waits = [measure_wait(turn, promised=3, followed=2, own=own) for turn, own in turns]
    assert failures.RETURN_S == waits[0] < waits[1] < waits[2]


@pytest.mark.parametrize("count", [1, 2, 4, 6, 99])
def test_after_further_ones_the_last_candidate_comes_long_before_all_others(count):
    epoch = 3 + count
    assert measure_wait(FIRST, promised=epoch, followed=2, own=failed(count, epoch)) == choose_pause(count)
    assert measure_wait(FORMER_WRITER, promised=epoch, followed=2) >= choose_pause(count) + failures.SPARE_S


def watch_failover(epoch):
    """Return a watch that has seen the writer of `epoch` take over at the time 100, and serve."""
    watch = EpochWatch()
    watch.note_leader(2, 0.0)
    watch.note_leader(epoch, 100.0)
    watch.note_leader(epoch, 100.0 + failures.PROMOTED_S)
    return watch


@pytest.mark.parametrize("epoch", [3, 4, 9])
def test_a_promotion_that_has_succeeded_delays_no_failover_however_many_epochs_it_took(epoch):
    assert not watch_failover(epoch).must_wait(FIRST, None, followed=epoch, now=124.0)


def test_a_reader_gives_a_lost_writer_some_seconds_to_come_back():
    watch = watch_failover(3)
    assert watch.must_wait(FIRST, None, followed=3, now=105.0)
    assert not watch.must_wait(FIRST, None, followed=3, now=100.0 + SPARING_S)
    assert not watch.must_wait(FORMER_WRITER, None, followed=3, lost=2, now=105.0)


def test_a_writer_that_was_killed_at_once_knows_that_its_promotion_has_not_failed():
    watch = watch_failover(3)
    watch.note_leader(6, 110.0)
    assert not watch.must_wait(FIRST, None, followed=6, lost=6, now=111.0)


def test_from_the_second_loss_on_the_first_lost_writer_has_the_first_turn():
    assert [choose_turn(FORMER_WRITER, followed=3, lost=lost).place for lost in (0, 2, 3)] == [2, 0, 2]


def test_a_writer_that_lasts_ends_the_caution():
    watch = EpochWatch()
    watch.note_leader(2, 0.0)
    assert not watch.note_leader(6, 1.0)
    assert watch.must_wait(FIRST, None, followed=6, now=1.0 + failures.LASTING_S)
    assert watch.note_leader(6, 1.0 + failures.LASTING_S)
    assert not watch.must_wait(FIRST, None, followed=6, now=1.0 + failures.LASTING_S)


@pytest.mark.parametrize(
    ("log", "report"),
    [
        ("FATAL:  28P01: password authentication failed", ""),
        ('LOG:  00000: background worker "launcher" (PID 7) exited with exit code 1', ""),
        (
            "PANIC:  XX000: bad\nLOG:  00000: checkpointer process (PID 7) was terminated by signal 6: Aborted",
            "PANIC:  XX000: bad",
        ),
        (
            "FATAL:  53200: out of shared memory\nLOG:  00000: startup process (PID 7) exited with exit code 1",
            "FATAL:  53200: out of shared memory",
        ),
    ],
)
def test_a_crash_is_reported_in_the_servers_first_words(log, report):
    crash = CrashReport()
    crash.read(log)
    assert crash.text == report
