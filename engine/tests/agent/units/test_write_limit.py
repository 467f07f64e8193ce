"""The limit on a writer's log, against a model of the materializer."""

import pytest
from borealis_engine.instance.agent.writer.write_limit import LEAST_RATE, STUCK_S, WriteLimit

MIB = 1 << 20
ALLOWED = 256 * MIB


def simulate(demand, replay_rate, seconds=300, capture=()):
    """Return the writer's rate and the backlog of each second. `replay_rate` is a function of the time."""
    limit = WriteLimit()
    durable = replayed = MIB
    rates = []
    backlogs = []
    for now in range(seconds):
        most = limit.observe(now, replayed=replayed, durable=durable, allowed=ALLOWED, is_capturing=now in capture)
        rates.append(min(demand, most or demand))
        replayed = min(durable, replayed + replay_rate(now))
        durable += rates[-1]
        backlogs.append(durable - replayed)
    return rates, backlogs


@pytest.mark.parametrize("paused", [0, 4], ids=["steady", "with pauses for images"])
def test_a_fast_writer_settles_at_the_rate_of_the_materializer(paused):
    rates, backlogs = simulate(60 * MIB, lambda now: 0 if now % 10 < paused else 20 * MIB)
    sustained = 2 * MIB * (10 - paused)
    assert max(backlogs) < 2.2 * ALLOWED
    assert all(0.7 * sustained < rate < 1.3 * sustained for rate in rates[100:])


@pytest.mark.parametrize("rate", [20 * MIB, 60 * MIB], ids=["behind", "near"])
def test_the_limit_lasts_through_a_long_capture(rate):
    capture = range(60, 160)
    rates, _ = simulate(50 * MIB, lambda now: 0 if now in capture else rate, capture=capture)
    assert all(5 * MIB < each < 20 * MIB for each in rates[80:161])
    assert max(rates[161:170]) <= rate / 2


def test_a_writer_that_the_materializer_follows_has_no_limit():
    rates, _ = simulate(19 * MIB, lambda now: 20 * MIB)
    assert set(rates) == {19 * MIB}


def test_a_stuck_materializer_slows_nobody_and_catches_up_afterwards():
    rates, backlogs = simulate(30 * MIB, lambda now: 0 if 60 <= now < 120 else 20 * MIB, seconds=500)
    assert rates[59] < 30 * MIB
    assert set(rates[60 + int(STUCK_S) : 120]) == {30 * MIB}
    assert min(rates[120:]) >= 9 * MIB
    assert backlogs[-1] < 2.1 * ALLOWED


@pytest.mark.parametrize("last", [0, 5], ids=["silent", "restarted"])
def test_the_limit_has_a_floor_and_ends_with_its_materializer(last):
    limit = WriteLimit()
    rates = [
        limit.observe(now, replayed=at, durable=9 * ALLOWED, allowed=ALLOWED) for now, at in enumerate((10, 11, last))
    ]
    assert rates == [None, LEAST_RATE, None]
