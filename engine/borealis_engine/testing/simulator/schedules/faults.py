"""Generates the random faults of a simulation run, numbers them, and injects them.

Each seed omits whole classes of faults, because one class can mask the bugs that another would expose (swarm testing).
All faults end at a time that the run's plan specifies, after which the simulated cluster must recover by itself.
"""

from operator import itemgetter
from random import Random
from typing import Final

from borealis_engine.testing.simulator.model.clockwork import Clockwork
from borealis_engine.testing.simulator.schedules.mishaps import Mishaps
from borealis_engine.testing.simulator.schedules.plan import FAULTS_S, Plan
from borealis_engine.testing.simulator.schedules.rot import Fault, Rot
from borealis_engine.testing.simulator.schedules.scene import Scene
from borealis_engine.testing.simulator.schedules.scripts import SCRIPTS

SHARE: Final = 0.75  # the share of seeds that have a given class of faults
TURN_S: Final = 0.25  # seconds between changes of the writer in a run with `Plan.ages`


class Faults:
    """Injects the faults of a run in time order, except those that its plan omits."""

    def __init__(self, world: Clockwork, without: frozenset[int], until: float) -> None:
        self.happened: list[int] = []  # numbers of the faults so far
        self._world = world
        self._without = without
        self._until = until

    def schedule(self, drawn: list[tuple[float, Fault]]) -> None:
        """Number all faults of the schedule, and let each happen at its time."""
        for number, (when, fault) in enumerate(sorted(drawn, key=itemgetter(0)), 1):
            if number not in self._without and when < self._until:
                self._world.at(when, self._happen, number, fault)

    def _happen(self, number: int, fault: Fault) -> None:
        self.happened.append(number)
        self._world.note("faults", f"{number}:", fault.__name__.strip("_"))
        fault()


def stage_faults(scene: Scene, plan: Plan) -> Faults:
    """Schedule a volume's scripted scenario or random faults, and the time at which all faults end."""
    world = scene.world
    mishaps = Mishaps(scene, plan.until)
    faults = Faults(world, plan.without, plan.until)
    if plan.script:
        SCRIPTS[plan.script](scene)
    else:
        faults.schedule(_draw(scene, mishaps, plan))
        for agent in scene.agents:
            world.at(world.random.uniform(0, 0.3), agent.promote)
    world.at(plan.until, mishaps.end)
    return faults


def draw_kinds(can: Mishaps, dice: Random) -> list[Fault]:
    """Return the kinds of crashes and network faults from which a simulation run may choose."""
    crashes: list[Fault] = [can.node, can.node, can.zone, can.outage, can.quick_restart]
    classes: list[list[Fault]] = [
        [can.power],
        [can.agent, can.agent, can.hand_over, can.rival],
        [can.partition, can.isolate],
        [can.freeze, can.freeze_owner],
    ]
    kinds = sum((kinds for kinds in classes if dice.random() < SHARE), crashes if dice.random() < SHARE else [])
    return kinds or crashes


def _draw(scene: Scene, mishaps: Mishaps, plan: Plan) -> list[tuple[float, Fault]]:
    random = scene.world.random
    dice = Random(f"swarm {plan.seed}")
    membership = plan.seed % 2 == 1
    kinds = draw_kinds(mishaps, dice)
    chosen = random.sample(kinds, random.randint(min(3, len(kinds)), len(kinds)))
    drawn = [(random.uniform(0.1, FAULTS_S), random.choice(chosen)) for _ in range(random.randint(4, 14))]
    if membership:
        drawn += _draw_replacements(mishaps, Random(plan.seed), grows=plan.development)
    if plan.images:
        drawn += draw_image_faults(scene, Random(f"images {plan.seed}"), FAULTS_S)
    if plan.ages:  # the other faults come once there are epochs to cut
        drawn = [((FAULTS_S + when) / 2, fault) for when, fault in drawn[::2]] + _draw_turns(scene, mishaps)
    if plan.development:  # no other copy could repair damage
        return drawn
    return drawn + Rot(scene, dice, membership=membership).draw(dice, FAULTS_S)


def _draw_turns(scene: Scene, can: Mishaps) -> list[tuple[float, Fault]]:
    """Schedule frequent changes of the writer, and make one materializer fast enough to keep up with them."""

    def change_writer() -> None:
        can.hand_over()
        scene.world.after(TURN_S / 10, can.rival)

    scene.makers[0].freezes = (0.0,)
    scene.makers[0].pause = 0.1
    return [(turn * TURN_S, change_writer) for turn in range(2, int(FAULTS_S / TURN_S))]


def _draw_replacements(can: Mishaps, random: Random, *, grows: bool) -> list[tuple[float, Fault]]:
    """Return random membership changes, and faults that disturb them, each with the time at which it occurs.

    `can` provides the faults. With `grows`, members are added to the volume instead of being replaced.
    """
    kinds = [can.grow] if grows else [can.lose, can.lose, can.drain]
    drawn: list[tuple[float, Fault]] = [
        (random.uniform(0.1, FAULTS_S * 0.8), random.choice(kinds)) for _ in range(random.randint(1, 5))
    ]
    for fault in (can.operator_away, can.give_up, can.joiner):
        if random.random() < 0.4:
            drawn.append((random.uniform(0.3, FAULTS_S), fault))
    return drawn


def draw_image_faults(scene: Scene, dice: Random, seconds: float) -> list[tuple[float, Fault]]:
    """Return materializer crashes, new readers, and Snapshots being taken and dropped, each with its time."""
    random = scene.world.random
    snapshots = scene.snapshots

    def kill_maker() -> None:
        random.choice(scene.makers).die()

    def new_reader() -> None:
        random.choice(scene.readers).reattach()

    kinds: list[Fault] = [kill_maker, new_reader, snapshots.take, snapshots.take, snapshots.drop]
    return [(dice.uniform(0.3, seconds), dice.choice(kinds)) for _ in range(dice.randint(0, 8))]
