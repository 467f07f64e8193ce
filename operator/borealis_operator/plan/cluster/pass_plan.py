"""Plan one reconcile pass of a serving, paused or stopping cluster: its actions, and the delay until the next pass."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.dbcluster.phases import OUTAGE_PHASES, Phase
from borealis_engine.contract.operations import WaitReason

from borealis_operator.plan.access.steps import database_steps
from borealis_operator.plan.actions import Action
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.cluster.host_labels import with_host_labels
from borealis_operator.plan.cluster.modes import ComparingDisks, Paused, Serving, ShuttingDown
from borealis_operator.plan.cluster.step import Pass, Step
from borealis_operator.plan.cluster.steps import REPORT, WORK
from borealis_operator.plan.facts import list_upgraders
from borealis_operator.plan.instances.switchover import Postponement
from borealis_operator.plan.serverless.pause import PauseStep
from borealis_operator.plan.storage.member_health import Fate
from borealis_operator.plan.storage.steps import storage_steps

SETTLED_S: Final = 10.0
BUSY_S: Final = 1.0
URGENT_S: Final = 0.5


@dataclass(frozen=True, slots=True, kw_only=True)
class PassPlan:
    """The ordered actions of a pass, and the seconds until the next pass unless an event triggers it earlier."""

    actions: tuple[Action, ...]
    delay: float


def plan_pass(p: Pass) -> PassPlan:
    """Plan the first half of a reconcile pass: the changes to objects and pods. `plan_report` plans the second."""
    if isinstance(p.mode, ShuttingDown) and not p.mode.operation.step:
        # Write the status before any pod is deleted. Other regions are notified through the volume configuration.
        return PassPlan(actions=tuple(storage_steps(p.storage)) if p.facts.gateway else (), delay=URGENT_S)
    actions = tuple(with_host_labels(p.facts, _plan_steps(p, WORK)))
    return PassPlan(actions=actions, delay=_decide_delay(p, acted=bool(actions)))


def plan_report(p: Pass) -> tuple[Action, ...]:
    """Plan the second half of a pass: Events and statuses, followed by the configuration requests to agents."""
    return tuple(_plan_steps(p, REPORT))


def _plan_steps(p: Pass, steps: Iterable[Step]) -> Iterator[Action]:
    for step in steps:
        if step.needs in p.mode.provides:
            yield from step.plan(p)


def _decide_delay(p: Pass, *, acted: bool) -> float:
    match p.mode:
        case Serving() | ComparingDisks():
            return _decide_serving_delay(p.assessment, acted=acted or any(database_steps(p.access)))
        case Paused(pause=pause) if pause.step is PauseStep.RESUMING:
            return URGENT_S
        case Paused(pause=pause):
            return SETTLED_S if pause.step.phase == Phase.PAUSED and not acted else BUSY_S
        case ShuttingDown(operation=operation):
            return SETTLED_S if operation.step == Phase.STOPPED and not acted else BUSY_S


def _decide_serving_delay(a: Assessment, *, acted: bool) -> float:
    facts = a.facts
    regions = a.storage.configuration.regions
    if facts.leader is None and facts.cluster.status.phase in (Phase.AVAILABLE, *OUTAGE_PHASES, Phase.DELETING):
        return URGENT_S
    if regions.waits_for or regions.rebuild or facts.awaits_seed or facts.open_backtracks or list_upgraders(facts):
        return BUSY_S
    if any(wait.reason is WaitReason.ONLY_COPY for wait in a.storage.agenda.waits.values()):
        return BUSY_S
    if isinstance(a.instances.switchover, Postponement) and a.instances.switchover.brief:
        return BUSY_S
    if a.storage.joining or any(health.fate is Fate.UNHEALTHY for health in a.storage.members):
        return BUSY_S
    quiet = facts.leader is not None and not any(p.agent.suspect or p.agent.status is None for p in facts.pods)
    return SETTLED_S if quiet and not acted else BUSY_S
