"""The only module that chooses the mode of a reconcile pass: serving, paused, stopping and so on.

See docs/design/operator.md#modes.
"""

from typing import Final

from borealis_engine.contract.operations import Operation

from borealis_operator.api.names import GATEWAY, INSTANCE, MATERIALIZER, PROXY, STORAGE, UPGRADER
from borealis_operator.plan.actions import InOrder
from borealis_operator.plan.adoption.ownership import ownership_steps
from borealis_operator.plan.adoption.restored_disks import may_elect, restoration_steps
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.cluster.modes import (
    Adopting,
    ChangingVersion,
    ComparingDisks,
    Deferred,
    Mode,
    Need,
    Paused,
    Serving,
    ShuttingDown,
    Steady,
)
from borealis_operator.plan.cluster.steps import list_due_work
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.lifecycle.agenda import OperationRequest
from borealis_operator.plan.major_upgrade.version_change import version_steps
from borealis_operator.plan.serverless.activity import find_activity, find_paused_writer, is_pause_unconfirmed
from borealis_operator.plan.serverless.pause import Pause, PauseStep, judge_pause
from borealis_operator.plan.shutdown.components import list_needed_components

UNCONFIRMED_S: Final = 0.2  # until the instances of a paused cluster have answered a new operator
REMOVAL_S: Final = 2.0
COMPONENTS: Final = frozenset({INSTANCE, MATERIALIZER, GATEWAY, UPGRADER, PROXY, STORAGE})
PROVIDED_BY: Final = {STORAGE: Need.STORAGE, MATERIALIZER: Need.MATERIALIZER, GATEWAY: Need.GATEWAY}


def decide_mode(a: Assessment, *, has_unsaved_commits: bool) -> Mode:
    """Choose the mode of this reconcile pass, such as serving, paused or shutting down.

    Adopting a volume or recording a new major version takes priority, since all other planning depends on the result.
    `has_unsaved_commits` is True if a deletion would have to wait for the backup or for another region.
    """
    steady = _decide_steady_mode(a, has_unsaved_commits=has_unsaved_commits)
    owning = tuple(ownership_steps(a.facts))
    restoring = tuple(restoration_steps(a.facts))
    rest: Steady | Deferred | ChangingVersion = steady
    if not restoring and (changing := tuple(version_steps(a.facts))):
        rest = ChangingVersion(writes=changing, fallback=steady)
    if owning:
        return Adopting(writes=(InOrder(parts=owning),), fallback=rest)
    return Adopting(writes=restoring, fallback=steady) if restoring else rest


def _decide_steady_mode(a: Assessment, *, has_unsaved_commits: bool) -> Steady | Deferred:
    facts = a.facts
    if shutdown := a.storage.agenda.find_running(Operation.DELETE, Operation.STOP):
        if shutdown.kind is Operation.DELETE and not shutdown.step and not has_unsaved_commits:
            return Deferred(delay=REMOVAL_S)  # the handler of the deletion removes the cluster
        return _decide_shutdown(facts, shutdown)
    if not may_elect(facts):
        return ComparingDisks()
    if find_paused_writer(facts):
        return _decide_pause(judge_pause(a, find_activity(a, list_due_work(a))))
    if is_pause_unconfirmed(facts):
        return Deferred(delay=UNCONFIRMED_S)
    return Serving(activity=find_activity(a, list_due_work(a)))


def _decide_shutdown(facts: Facts, operation: OperationRequest) -> ShuttingDown:
    """Return the mode of a reconcile pass that stops or deletes the cluster, with the kinds of pods to keep running.

    The first pass of a stop or deletion only writes the status, and deletes no pod.
    """
    if not operation.step:
        return ShuttingDown(operation=operation, provides=Need.NO_PAUSE)
    needed = list_needed_components(facts, operation)
    if not may_elect(facts):
        needed &= {STORAGE}  # a materializer or a gateway would lead the volume
    provides = Need.NO_PAUSE
    for component in needed:
        provides |= PROVIDED_BY[component]
    return ShuttingDown(operation=operation, provides=provides, idle=COMPONENTS - needed, ends=COMPONENTS - needed)


def _decide_pause(pause: Pause) -> Paused:
    idle = frozenset({INSTANCE})
    standbys = Need.STORAGE | Need.SERVERS
    match pause.step:
        case PauseStep.PAUSING:
            return Paused(pause=pause, provides=standbys | Need.MATERIALIZER, idle=idle)
        case PauseStep.PAUSED:
            return Paused(pause=pause, provides=standbys, idle=idle, ends=frozenset({MATERIALIZER}))
        case PauseStep.DEEP if pause.needs_volume:
            return Paused(pause=pause, provides=Need.STORAGE, idle=idle | {STORAGE}, ends=frozenset({MATERIALIZER}))
        case PauseStep.DEEP:
            ends = frozenset({MATERIALIZER, STORAGE})
            return Paused(pause=pause, provides=Need.NOTHING, idle=idle | {STORAGE}, ends=ends)
        case PauseStep.RESUMING:
            return Paused(pause=pause, provides=standbys, idle=idle)
