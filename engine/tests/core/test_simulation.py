"""The simulator: some schedules (`make sim` runs thousands), all mutants, smaller schedules, and the commands."""

import pytest
from borealis_engine.testing.simulator import mutation, sim
from borealis_engine.testing.simulator.actors import library
from borealis_engine.testing.simulator.attempt import attempt, shrink
from borealis_engine.testing.simulator.bugs.key_mutants import KEYS
from borealis_engine.testing.simulator.bugs.mutant import Mutant
from borealis_engine.testing.simulator.bugs.mutants import MUTANTS
from borealis_engine.testing.simulator.schedules.plan import Plan, list_plans, numbers, ranges
from borealis_engine.testing.simulator.schedules.region_scripts import REGION_SCRIPTS
from borealis_engine.testing.simulator.schedules.scripts import SCRIPTS
from borealis_engine.testing.simulator.world import Totals

pytestmark = pytest.mark.long

BY_NAME = {mutant.name: mutant for mutant in MUTANTS}
CAUGHT_BY = {  # after a change that gives seeds another meaning, `make mutants` names others
    "an ack before the bytes are durable": Plan(seed=0),
    "a promise that is not persisted": Plan(seed=0),
    "one epoch promised to two": Plan(seed=6),
    "three promises elect": Plan(seed=0),
    "no truncation": Plan(seed=3),
    "an append that is not contiguous": Plan(seed=3),
    "the fast path open to anybody": Plan(seed=46),
    "the fast path for an append that is not contiguous": Plan(seed=13),
    "D on three": Plan(seed=0),
    "acks from before the entry move D": Plan(seed=0),
    "D believed without the entry": Plan(seed=0, script="other image"),
    "a log that ends inside a record": Plan(seed=1),
    "readers above D": Plan(seed=0),
    "promises within the lease": Plan(seed=0),
    "the generation of a message ignored": Plan(seed=0, script="old generation"),
    "messages of an older epoch taken": Plan(seed=0, script="late begin"),
    "a resignation that names another owner": Plan(seed=13),
    "a promise of an earlier round": Plan(seed=1, script="late promise"),
    "a heartbeat's ack before the bytes are durable": Plan(seed=8),
    "a promise before it is durable": Plan(seed=0, script="torn entry"),
    "an epoch begun before its entry is durable": Plan(seed=1),
    "D sent before the quorum": Plan(seed=0),
    "a member counted that has not caught up": Plan(seed=1),
    "an entry and its truncation apart": Plan(seed=3, script="torn entry"),
    "feeds that go on over a truncation": Plan(seed=3),
    "a common point by the own history": Plan(seed=30),
    "the least advanced log carried on": Plan(seed=0),
    "the longest log carried on, of whatever epoch": Plan(seed=3, script="longer log"),
    "the fast path open after something else came": Plan(seed=1, script="late append"),
    "a lease from the receipt of answers": Plan(seed=0, script="late answers"),
    "a lease longer than the nodes'": Plan(seed=1, script="late answers"),
    "a lease that a restart forgets": Plan(seed=0, script="restart"),
    "an epoch asked for twice": Plan(seed=1, script="late promise"),
    "D by the old six alone while joint": Plan(seed=3),
    "D by the new six alone while joint": Plan(seed=3),
    "elected by the old six alone while joint": Plan(seed=3),
    "elected by the new six alone while joint": Plan(seed=3),
    "a joiner counted before it has caught up": Plan(seed=17),
    "a joiner begins before its elders know of it": Plan(seed=17),
    "a joiner current with any log": Plan(seed=0, script="late joiner"),
    "a joiner current before its log is durable": Plan(seed=0, script="slow joiner"),
    "a member before it has caught up": Plan(seed=1),
    "a member that is smaller without its image": Plan(seed=0, script="unreadable images"),
    "a candidate deaf to the D that members know": Plan(seed=0, script="forgotten log"),
    "a damaged promise guessed": Plan(seed=0, script="damaged promises"),
    "a disk of nobody taken for an empty one": Plan(seed=0, script="damaged identities"),
    "the first configuration for a damaged one": Plan(seed=0, script="damaged configurations"),
    "a disk formatted again taken for the old one": Plan(seed=0, script="emptied disks"),
    "damaged log given to others": Plan(seed=0, script="damaged log"),
    "a damaged member that gives nothing": Plan(seed=0, script="log damaged everywhere"),
    "a configuration adopted by its number alone": Plan(seed=0, script="later generation"),
    "log dropped without an image in its place": Plan(seed=0, script="silent members"),
    "log dropped above the D that the node knows": Plan(seed=0, script="old member"),
    "a floor that an election forgets": Plan(seed=0, script="old member"),
    "a floor that rises unknown to those who join": Plan(seed=1, script="slow catch-up"),
    "a member that begins below the floor": Plan(seed=0, script="old member"),
    "a member that begins above the floor": Plan(seed=0, script="new member"),
    "silence taken for absence": Plan(seed=0, script="silent members"),
    "pins that hold nothing": Plan(seed=0, script="late pin"),
    "a plan by a configuration without the latest pins": Plan(seed=0, script="unknown pin"),
    "a pin in force before members know it": Plan(seed=0, script="late pin"),
    "a feed that goes on over dropped log": Plan(seed=0, script="late readers"),
    "a history cut above the floor": Plan(seed=0, script="member from before the cut"),
    "a cut that forgets the last backtrack": Plan(seed=49),
    "logs that part where one history has a gap": Plan(seed=0, script="member from before the cut"),
    "log kept without its epochs": Plan(seed=0, script="log from before the cut"),
    "a member from before the cut turned away": Plan(seed=0, script="member from before the cut"),
    "a writer's pages revoked for space": Plan(seed=0),
    "a silent writer's pages expired": Plan(seed=0),
    "a protection that a restart forgets": Plan(seed=0),
    "a protection ended by an election": Plan(seed=4),
    "a protection that never ends": Plan(seed=0),
    "one key for all epochs of a volume": Plan(seed=2, script="longer log"),
    "a backtrack under the key of before": Plan(seed=9),
    "a key by the epoch's number": Plan(seed=2, script="clone"),
    "one key for every image 0": Plan(seed=2, script="other image"),
    "plain zeros in an encrypted log": Plan(seed=39),
    "effects carried out in the middle of older ones": Plan(seed=35),
    "the generation of an append ignored": Plan(seed=3),
    "a configuration that a restart forgets": Plan(seed=1),
}
PREFIX = "a secondary's log is a prefix of its source's"
DIVERGES = "only a log that a failover has left behind diverges"
WHOLE = "a new primary has every acknowledged commit"
ALONE = "only the region with the mandate commits"
RULE_BROKEN = {  # by the mutants of two regions: the rule, and the script that shows it; without one, the seed does
    "log relayed behind a last byte of any origin": (PREFIX, "twin timelines", 0),
    "origins compared without their salts": (PREFIX, "twin timelines", 0),
    "log relayed above D": (PREFIX, "", 0),
    "log relayed under the entry of another origin": (DIVERGES, "", 0),
    "a source's history from a member that lags": (DIVERGES, "", 0),
    "a timeline that begins wherever the log ends": ("timelines rise", "seeded twice", 0),
    "a relay's epoch below the timeline that it copies": ("a writer's epoch exceeds all timelines", "", 3),
    "a grant without a fixed end": (WHOLE, "", 0),
    "a grant without equal tips": (WHOLE, "", 0),
    "a role change without the office check": (ALONE, "sleeper", 0),
    "a role change without a new generation": (ALONE, "sleeper", 0),
}
OLD_ACKS = BY_NAME["acks from before the entry move D"]
FAILS = 46  # a seed that catches it with many faults, of which few are needed
EVERYWHERE = BY_NAME["D on three"]  # caught by nearly every seed


@pytest.mark.parametrize("first", [0, 10_000])
def test_some_schedules_keep_the_rules(first: int) -> None:
    outcomes = [attempt(Plan(seed=seed)) for seed in range(first, first + 15)]
    assert [o for o in outcomes if o.failure] == []
    totals = sum((o.totals for o in outcomes), Totals())
    assert all(getattr(totals, name) > 0 for name in (*sim.SHOWN, "cuts", "fed_bytes"))
    assert totals.committed > 12


def test_schedules_whose_leaders_are_lent_keep_the_rules(monkeypatch: pytest.MonkeyPatch) -> None:
    """A library that counts D by three members is caught."""
    plans = [Plan(seed=seed) for seed in range(5, 75, 7)]
    assert all(plan.lends for plan in plans)
    outcomes = [attempt(plan) for plan in plans]
    assert [o for o in outcomes if o.failure] == []
    assert sum((o.totals for o in outcomes), Totals()).replaced > 0
    monkeypatch.setattr(library, "covered", lambda acked: ([0] * 3 + sorted(acked))[-3])
    assert all(attempt(plan).failure for plan in plans[:3])


@pytest.mark.parametrize("script", SCRIPTS)
@pytest.mark.parametrize("seed", range(mutation.SCRIPTED))
def test_the_scripts_keep_the_rules(script: str, seed: int) -> None:
    assert not attempt(Plan(seed=seed, script=script)).failure


def test_every_mutant_is_in_the_table() -> None:
    assert [*CAUGHT_BY, *RULE_BROKEN] == [mutant.name for mutant in MUTANTS]


@pytest.mark.parametrize("name", CAUGHT_BY)
def test_a_mutant_is_caught(name: str) -> None:
    with BY_NAME[name].alive():
        assert attempt(CAUGHT_BY[name]).failure


@pytest.mark.parametrize("mutant", KEYS[:-1], ids=lambda mutant: mutant.name)
def test_a_key_that_is_used_twice_is_named(mutant: Mutant) -> None:
    with mutant.alive():
        assert attempt(CAUGHT_BY[mutant.name]).rule == "Violation: no key and counter encrypt two contents"


def test_mutants_leave_nothing_behind() -> None:
    for mutant in MUTANTS:
        before = [owner.__dict__[name] for owner, name, _ in mutant.patches]
        with mutant.alive():
            assert [owner.__dict__[name] for owner, name, _ in mutant.patches] != before
        assert [owner.__dict__[name] for owner, name, _ in mutant.patches] == before


def test_a_seed_is_a_schedule(capsys: pytest.CaptureFixture[str]) -> None:
    traces = []
    for seed in (7, 7, 8):
        attempt(Plan(seed=seed), trace=True)
        traces.append(capsys.readouterr().out)
    assert traces[0] == traces[1] != traces[2]
    assert "elected" in traces[0]


# --- several regions --------------------------------------------------------------------------------------------------


def test_schedules_of_several_regions_keep_the_rules_and_most_switch_over() -> None:
    plans = [plan for plan in list_plans(range(10_000, 10_070)) if plan.regions > 1]
    assert {plan.regions for plan in plans} == {2, 3}
    outcomes = [attempt(plan) for plan in plans]
    assert [o for o in outcomes if o.failure] == []
    totals = sum((o.totals for o in outcomes), Totals())
    assert totals.switched > len(plans) / 2
    assert min(totals.failovers, totals.diverged) > 0


@pytest.mark.parametrize("script", REGION_SCRIPTS)
@pytest.mark.parametrize("seed", range(mutation.SCRIPTED))
def test_the_scripts_of_two_regions_keep_the_rules(script: str, seed: int) -> None:
    assert not attempt(Plan(seed=seed, script=script, regions=2)).failure


@pytest.mark.parametrize("name", RULE_BROKEN)
def test_a_mutant_of_two_regions_breaks_its_rule(name: str) -> None:
    rule, script, seed = RULE_BROKEN[name]
    with BY_NAME[name].alive():
        assert attempt(Plan(seed=seed, script=script, regions=2)).rule == f"Violation: {rule}"


def test_the_command_repeats_a_schedule_of_two_regions(capsys: pytest.CaptureFixture[str]) -> None:
    with BY_NAME["log relayed under the entry of another origin"].alive():
        assert sim.main(["--seed", "0", "--regions", "2", "--until", "1"]) == 1
    assert "again with: make sim SEED=0 REGIONS=2 UNTIL=1" in capsys.readouterr().out


# --- smaller schedules ------------------------------------------------------------------------------------------------


def test_faults_left_out_do_not_happen() -> None:
    whole = attempt(Plan(seed=1)).faults
    assert whole == tuple(range(1, len(whole) + 1))
    assert attempt(Plan(seed=1, without=frozenset({2, 3}))).faults == (1, *whole[3:])
    assert attempt(Plan(seed=1, until=0)).faults == ()


@pytest.mark.slow
def test_a_failure_is_made_smaller() -> None:
    with OLD_ACKS.alive():
        failed = attempt(Plan(seed=FAILS))
        smaller = shrink(failed)
        assert smaller.rule == failed.rule == "Violation: D is on four disks"
        assert len(smaller.faults) <= len(failed.faults) // 2
        assert shrink(failed) == smaller == attempt(smaller.plan)
    assert not attempt(smaller.plan).failure


@pytest.mark.parametrize("text", ["1", "3-5,9", "1-2,4,6-11"])
def test_numbers_are_written_as_ranges(text: str) -> None:
    assert ranges(numbers(text)) == text


# --- the commands -----------------------------------------------------------------------------------------------------


def test_the_command_reports_and_judges(capsys: pytest.CaptureFixture[str]) -> None:
    assert sim.main(["--seeds", "20", "--jobs", "1"]) == 0
    line = capsys.readouterr().out
    assert all(f"{name}=" in line for name in (*sim.SHOWN, *sim.SHOWN_GLOBAL, "failures"))


def test_the_command_shows_the_first_failure(capsys: pytest.CaptureFixture[str]) -> None:
    with EVERYWHERE.alive():
        assert sim.main(["--seeds", "2", "--jobs", "1"]) == 1
    output = capsys.readouterr()
    assert "SEED=0: Violation: D is on four disks" in output.err
    assert "again with: make sim SEED=0" in output.out
    assert "failures=4" in output.out  # seed 0 also has a development volume, and several regions


@pytest.mark.slow
def test_the_command_finds_a_smaller_one_and_repeats_it(capsys: pytest.CaptureFixture[str]) -> None:
    with OLD_ACKS.alive():
        assert sim.main(["--seed", str(FAILS)]) == 1
        small = capsys.readouterr().out
        words = small.rsplit(f"make sim SEED={FAILS} ", 1)[1].split()
        options = [word for pair in words for word in f"--{pair}".replace("=", " ").lower().split()]
        assert sim.main(["--seed", str(FAILS), *options]) == 1
        assert capsys.readouterr().out == small
    assert sim.main(["--seed", str(FAILS), *options]) == 0


def test_mutants_are_counted(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    harmless = Mutant(name="none at all", patches=())
    monkeypatch.setattr(mutation, "SCRIPTS", ["old generation"])
    monkeypatch.setattr(mutation, "REGION_SCRIPTS", [])
    monkeypatch.setattr(mutation, "MUTANTS", (EVERYWHERE,))
    assert mutation.main(["--seeds", "3", "--jobs", "1"]) == 0
    assert "caught by    5 seeds, first 0     D on three; by script: old generation" in capsys.readouterr().out
    monkeypatch.setattr(mutation, "MUTANTS", (EVERYWHERE, harmless))
    assert mutation.main(["--seeds", "3", "--jobs", "1"]) == 1
    output = capsys.readouterr().out
    assert "NOT CAUGHT" in output
    assert "mutants: 1 of 2 caught" in output
