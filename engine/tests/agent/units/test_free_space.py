"""When writing must stop for lack of space, and when it may start again."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from borealis_engine.contract.volume import Lsn
from borealis_engine.instance.agent.writer.free_space import (
    BACK,
    FASTEST,
    HEADROOM,
    LOOK_S,
    MEMORY_S,
    REACTION_S,
    REST_S,
    Brake,
    SpaceKeeper,
)
from borealis_engine.service import rest
from borealis_engine.volume.core.space_limit import MIB
from hypothesis import given, settings
from hypothesis import strategies as st

START = 1 << 30


@settings(max_examples=50)
@given(st.floats(0, 2000.0), st.integers(100, 10_000), st.floats(0, 1.0))
def test_what_is_written_before_a_writer_has_ended_fits_at_any_rate(rate: float, capacity: int, share: float) -> None:
    """This holds as long as the log of one reaction time is less than the whole space."""
    brake = Brake()
    now = 0.0
    horizon = START + capacity * MIB
    if rate * (REACTION_S + 3 * LOOK_S) + HEADROOM / MIB > capacity:
        return
    while not brake.observe(now, Lsn(START + int(rate * now * MIB)), Lsn(horizon)):
        now += LOOK_S
        if rate * now > 2 * capacity or now > 60:
            assert rate * now <= capacity, "nothing stopped it"
            return
    ended = now + share * (REACTION_S - LOOK_S)
    assert START + rate * ended * MIB <= horizon


@pytest.mark.parametrize("horizon", [None, Lsn(START + 10 * HEADROOM)])
def test_who_writes_nothing_is_not_stopped(horizon: Lsn | None) -> None:
    brake = Brake()
    assert not any(brake.observe(at * LOOK_S, Lsn(START), horizon) for at in range(50))


def first_stop(steps: list[int], capacity: int) -> int | None:
    """Return the MiB that are left when writing is stopped. The log grows by `steps`, in MiB for each check."""
    brake = Brake()
    grown = 0
    for number, step in enumerate([0] * 20 + steps):
        grown += step
        if brake.observe(number * LOOK_S, Lsn(START + grown * MIB), Lsn(START + capacity * MIB)):
            return capacity - grown
    return None


@pytest.mark.parametrize("beside", [0, 1], ids=["alone", "beside other commits"])
@pytest.mark.parametrize(
    ("burst", "capacity"), [([900], 4861), ([900], 1200), ([450, 450], 2000), ([900, *[0] * 50, 900], 4861)], ids=str
)
def test_a_burst_is_not_taken_for_a_rate(burst: list[int], capacity: int, beside: int) -> None:
    assert first_stop([step + beside for step in [0, 0, 0, *burst, *[0] * 50]], capacity) is None


@pytest.mark.parametrize(
    ("period", "needed"), [([900, *[0] * 40], 0), ([64, 0, 0, 0], 192), ([40, 0], 280), ([30], 420)], ids=str
)
def test_log_that_goes_on_in_bursts_is_stopped_while_it_fits(period: list[int], needed: int) -> None:
    """`needed` is what comes in the time of the reaction."""
    left = first_stop(period * 200, 5000)
    assert left is not None
    assert needed <= left < 1000


def test_it_stays_stopped_until_there_is_clearly_room_and_nobody_was_fast_lately() -> None:
    brake = Brake()
    end = Lsn(START + 500 * MIB)

    def stopped(now: float, capacity: int) -> bool:
        """Observe a few times with this much free space while nothing is written."""
        return [brake.observe(now + at * LOOK_S, end, Lsn(end + capacity)) for at in range(5)][-1]

    assert not brake.observe(0.0, Lsn(START), Lsn(START + 1000 * MIB))
    assert [brake.observe(n / 10, Lsn(START + n * 50 * MIB), Lsn(START + 1000 * MIB)) for n in range(1, 11)][-1]
    assert brake.observe(2.0, end, None), "nobody told: as it was"
    assert stopped(2.1, 500 * MIB), "who was so fast may be so again"
    assert not stopped(2 + MEMORY_S, 500 * MIB)
    assert stopped(50.0, HEADROOM - 1)
    assert stopped(100.0, int(BACK * HEADROOM) - 1)
    assert not stopped(150.0, int(BACK * HEADROOM))


def rested(capacity: int) -> Brake:
    """Return a brake that has seen the log stand still, with `capacity` MiB left."""
    brake = Brake()
    for number in range(10):
        brake.observe(number * LOOK_S, Lsn(START), Lsn(START + capacity * MIB))
    return brake


def test_with_little_space_checks_are_rare_only_while_the_log_stands_still_and_the_room_is_known() -> None:
    brake = rested(2000)
    horizon = Lsn(START + 2000 * MIB)
    assert (brake.choose_rest(horizon), brake.choose_rest(None)) == (REST_S, LOOK_S)
    for number in range(3):
        brake.observe(2.0 + number * LOOK_S, Lsn(START + 1), horizon)
        assert brake.choose_rest(horizon) == LOOK_S


def test_a_growing_log_is_checked_seldom_while_space_is_ample() -> None:
    brake = rested(20_000)
    horizon = Lsn(START + 20_000 * MIB)
    brake.observe(2.0, Lsn(START + MIB), horizon)
    assert brake.choose_rest(horizon) == REST_S


@pytest.mark.parametrize("capacity", [*range(1000, 1700, 100), 5100, 20_000])
def test_the_fastest_writer_that_begins_with_a_rest_is_stopped_in_time(capacity: int) -> None:
    brake = rested(capacity)
    horizon = Lsn(START + capacity * MIB)
    began = 9 * LOOK_S
    now = began + brake.choose_rest(horizon)
    while not brake.observe(now, Lsn(START + int(FASTEST * (now - began))), horizon):
        now += brake.choose_rest(horizon)
    assert START + FASTEST * (now - began + REACTION_S - LOOK_S) <= horizon


@pytest.mark.parametrize(("capacity", "rests"), [(1, False), (1000, True)])
async def test_the_writer_of_a_full_volume_does_not_rest(monkeypatch, capacity, rests):
    monkeypatch.setattr(rest._state, "quiet_looks", rest.QUIET_LOOKS)
    writer = SimpleNamespace(watch_writes=lambda look, every_s: look(AsyncMock(log_end=START)))
    leadership = SimpleNamespace(horizon=START + capacity * MIB, durable=START)
    await SpaceKeeper(writer, leadership, Lsn(START), AsyncMock()).run()
    assert rest.is_resting() == rests
