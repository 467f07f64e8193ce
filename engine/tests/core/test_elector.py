"""When a reader campaigns unasked: tables against six members that answer at once, and the simulator's schedules."""

from collections.abc import Callable
from dataclasses import replace

import pytest
from borealis_engine.contract.status import Turn
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.testing.simulator.attempt import attempt
from borealis_engine.testing.simulator.schedules.plan import Plan
from borealis_engine.testing.simulator.schedules.unattended_scripts import UNATTENDED
from borealis_engine.testing.simulator.world import _config
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.leading import elector
from borealis_engine.volume.core.leading.elector import Elector

CONFIG = _config()
IDS = [member.id for member in CONFIG.members]
FIRST = Turn(allowed=True, last_of_tier=1, places=3)


class Watch:
    """An elector with a lease of 4 s, whose log grew last at second 0."""

    def __init__(self, turn: Turn = FIRST, lag_s: float = 0.0, *, unhealthy: bool = False) -> None:
        self.core = Elector(lease=4.0, now=0.0)
        self.turn = turn
        self.lag_s = lag_s
        self.unhealthy = unhealthy
        self.now = 0.0
        self.asked = 0
        assert self.core.look(CONFIG, (2, 1), 0.0) == []

    def run(self, until: float, hears: Callable[[int, float], bool | None]) -> float | None:
        """Return when it stands. `hears` says by number and time whether a member hears a leader; None: no answer."""
        while self.now < until:
            self.now += self.core.interval
            due = self.core.look(CONFIG, (2, 1), self.now)
            for member in due:
                self.asked += 1
                if (heard := hears(IDS.index(member), self.now)) is not None:
                    due += self.core.receive(CONFIG, member, reply(heard=heard), self.now)
                    if self.core.decide(self.turn, lag_s=self.lag_s, unhealthy=self.unhealthy):
                        return self.now
        return None


def reply(*, heard: bool) -> m.PreVoteReply:
    reason = m.Reason.LEASE if heard else m.Reason.EPOCH
    position = m.Position(history=(), flush=Lsn(0))
    return m.PreVoteReply(epoch=Epoch(0), granted=False, reason=reason, promised=Epoch(2), position=position)


@pytest.mark.parametrize(
    ("turn", "lag_s", "vacant", "stands"),
    [
        pytest.param(FIRST, 0, 4, 4.5, id="a busy writer is killed"),
        pytest.param(FIRST, 0, 0, 4.5, id="a busy writer resigns"),
        pytest.param(FIRST, 0, 20, 21, id="an idle writer ends"),
        pytest.param(replace(FIRST, place=1), 0, 4, 5.5, id="the second turn"),
        pytest.param(FIRST, 2, 4, 5.75, id="a reader that is behind ends its tier"),
        pytest.param(FIRST, 600, 4, 6, id="and comes before the next tier"),
        pytest.param(Turn(), 0, 4, None, id="never told"),
    ],
)
def test_a_reader_waits_for_its_turn(turn: Turn, lag_s: float, vacant: float, stands: float | None) -> None:
    assert Watch(turn, lag_s).run(60, lambda _, now: now < vacant) == stands


@pytest.mark.parametrize("others", [True, None], ids=["hear the writer", "are silent"])
def test_three_members_make_no_vacancy(others: bool | None) -> None:
    assert Watch().run(60, lambda number, _: False if number < 3 else others) is None


def test_an_idle_volume_costs_one_question_a_look_and_a_busy_one_none() -> None:
    watch = Watch()
    assert watch.run(10, lambda *_: True) is None
    assert watch.asked == 6 + 39
    assert watch.core.look(CONFIG, (2, 2), watch.now) == []


def test_after_a_rest_all_members_are_asked_and_the_reader_stands_as_early_as_without_one() -> None:
    watch = Watch()
    watch.run(3, lambda *_: True)
    assert watch.core.has_witness
    watch.now = 20 - watch.core.interval
    watch.core.end_rest(watch.now)
    assert watch.run(60, lambda number, _: None if number in (1, 2) else False) == 21


def test_the_time_of_a_pause_does_not_count() -> None:
    watch = Watch()
    watch.now = 100.0
    assert watch.run(200, lambda *_: False) == 104.25


def test_an_ailing_reader_comes_after_all_others() -> None:
    assert Watch(unhealthy=True).run(60, lambda *_: False) == 4.5 + FIRST.places + 20  # the old writer can attach


def test_an_ailing_reader_does_not_wait_if_it_is_the_only_instance() -> None:
    assert Watch(Turn(allowed=True, places=1), unhealthy=True).run(60, lambda *_: False) == 4.5 + 1


def test_a_reader_that_has_stood_in_vain_comes_after_all_others() -> None:
    watch = Watch()
    assert watch.run(60, lambda *_: False) == 4.5
    assert watch.run(60, lambda *_: False) == 4.75 + 0.5 + FIRST.places


def test_a_reader_that_was_promoted_keeps_its_turn() -> None:
    watch = Watch()
    assert watch.run(60, lambda *_: False) == 4.5
    watch.core.note_promotion()
    assert watch.run(60, lambda *_: False) == 4.75 + 0.5


@pytest.mark.slow
@pytest.mark.parametrize("script", UNATTENDED)
def test_further_schedules_keep_the_rules(script: str) -> None:
    assert [o.failure for seed in range(10, 13) if (o := attempt(Plan(seed=seed, script=script))).failure] == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("script", "changes", "rule"),
    [
        ("unattended death", {"GRACE": 9, "IDLE_GRACE": 9}, "a successor is elected without the operator"),
        ("unattended death", {"STEP": 0}, "only the live reader of the best tier stands"),
        ("unattended pauses", {"elects": lambda *_: True}, "a pause starts no failover"),
        ("operator and readers", {"GRACE": -1, "IDLE_GRACE": -1, "LEAST_GRACE_S": 0}, "the operator's choice wins"),
    ],
)
def test_each_oracle_catches_a_fault(script: str, changes: dict, rule: str, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in changes.items():
        monkeypatch.setattr(elector, name, value)
    assert any(rule in attempt(Plan(seed=seed, script=script)).failure for seed in range(12))
