"""The faults of a soak come from its seed alone, and all kinds occur."""

from itertools import islice

from borealis_local.soak.faults import WEIGHTS, Action, Moment, Target, draw_brief_faults, draw_faults


def test_a_seed_draws_the_same_faults_again() -> None:
    first, again, other = (list(islice(draw_faults(seed), 50)) for seed in (1, 1, 2))
    assert first == again != other


def test_every_kind_of_fault_occurs_in_an_hour() -> None:
    assert {(fault.action, fault.target) for fault in islice(draw_faults(3), 700)} == set(WEIGHTS)


def test_a_brief_soak_has_a_frozen_writer_and_a_dark_zone_and_awaits_no_moment() -> None:
    faults = list(islice(draw_brief_faults(7), 50))
    assert [(each.action, each.target) for each in faults[:2]] == [
        (Action.FREEZE, Target.WRITER),
        (Action.ZONE, Target.STORAGE),
    ]
    assert {each.moment for each in faults} == {Moment.ANY}
