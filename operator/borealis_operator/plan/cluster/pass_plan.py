"""Plan one pass: which actions are due, in which order, and when to look again.

Order is safety: a promotion before the endpoint that leads to it, budgets and certificates before pods, a sealed
configuration before instances. A pass that fails between two actions leaves a state from which the next pass goes
on.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.operations import WaitReason

from borealis_operator.api.errors import OperatorError, StateBroken
from borealis_operator.api.names import DELETING
from borealis_operator.plan.access.declared.steps import declaration_steps, role_secret_steps
from borealis_operator.plan.access.endpoints import endpoint_steps
from borealis_operator.plan.access.proxy.steps import proxy_steps
from borealis_operator.plan.access.steps import access_steps, database_steps, further_service_steps
from borealis_operator.plan.access.topology import topology_steps
from borealis_operator.plan.actions import Action, Announce, AskPromotion, Patch
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.cluster.backtracks import backtrack_steps
from borealis_operator.plan.cluster.budgets import budget_steps
from borealis_operator.plan.cluster.encryption import key_secret_steps
from borealis_operator.plan.cluster.expiry import expiry_steps
from borealis_operator.plan.cluster.last_failover import last_failover_steps
from borealis_operator.plan.cluster.phase import AVAILABLE, OUTAGES, begin_failover, failover_events
from borealis_operator.plan.cluster.resync import resync_steps
from borealis_operator.plan.cluster.status import render_status, status_steps
from borealis_operator.plan.cluster.turns import turn_steps
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.autoscaling import autoscaler_steps
from borealis_operator.plan.instances.failover import Promote
from borealis_operator.plan.instances.materializer import materializer_steps
from borealis_operator.plan.instances.report import instance_events, instance_statuses
from borealis_operator.plan.instances.settings import push_settings
from borealis_operator.plan.instances.steps import instance_steps
from borealis_operator.plan.instances.switchover import Postponement
from borealis_operator.plan.lifecycle.stop import start_steps
from borealis_operator.plan.major_upgrade.progress import upgrade_events
from borealis_operator.plan.major_upgrade.request import list_upgraders
from borealis_operator.plan.major_upgrade.upgrader import upgrader_steps
from borealis_operator.plan.regions.gateway import gateway_steps
from borealis_operator.plan.regions.gateway_service import gateway_service_steps
from borealis_operator.plan.rollout.engine_image import withdrawal_steps
from borealis_operator.plan.rollout.pending import request_steps
from borealis_operator.plan.rollout.storage import storage_rollout_steps
from borealis_operator.plan.serverless.activity import pause_steps
from borealis_operator.plan.serverless.resize import resize_steps
from borealis_operator.plan.snapshots.schedule import schedule_steps
from borealis_operator.plan.snapshots.stored import stored_snapshot_steps
from borealis_operator.plan.snapshots.taking import log_start_steps
from borealis_operator.plan.storage.member_health import Fate
from borealis_operator.plan.storage.report import storage_events
from borealis_operator.plan.storage.steps import storage_steps

SETTLED_S: Final = 10.0
BUSY_S: Final = 1.0
URGENT_S: Final = 0.5


@dataclass(frozen=True, slots=True, kw_only=True)
class PassPlan:
    """What to do, in order, and after how many seconds to look again if no event comes first."""

    actions: tuple[Action, ...]
    delay: float


def plan_pass(a: Assessment) -> PassPlan:
    """Plan the work of a pass over a cluster that is not being removed; `plan_report` comes after it."""
    actions = (
        *start_steps(a.facts),
        *_promote(a),
        *upgrader_steps(a.instances),
        *endpoint_steps(a.facts, leaving=a.instances.leaving),
        *_restore_labels(a.facts),
        *budget_steps(a),
        *access_steps(a.access),
        *storage_steps(a.storage),
        *key_secret_steps(a.facts),
        *instance_steps(a.instances),
        *storage_rollout_steps(a.storage),
        *materializer_steps(a.instances),
        *gateway_steps(a.instances),
        *withdrawal_steps(a.instances),
        *autoscaler_steps(a.facts),
        *schedule_steps(a.facts, a.instances.backup),
        *request_steps(a.instances),
        *further_service_steps(a.access),
        *gateway_service_steps(a.facts),
        *proxy_steps(a.access.proxy),
        *role_secret_steps(a.access),
    )
    return PassPlan(actions=actions, delay=_decide_delay(a, acted=bool(actions or [*database_steps(a.access)])))


def plan_report(a: Assessment, *, refusal: OperatorError | None) -> tuple[Action, ...]:
    """Plan events and statuses, then what the agents are asked to do for applications.

    `refusal` is the first error that the work of the pass met and went on from.
    """
    trouble = a.trouble if isinstance(a.trouble, StateBroken) else refusal or a.trouble
    return (
        *failover_events(a),
        *upgrade_events(a.facts, a.storage.agenda),
        *last_failover_steps(a),
        *storage_events(a.storage),
        *instance_events(a.instances),
        *status_steps(a.facts, render_status(a, trouble=trouble), refresh=not a.facts.cluster.deleting),
        *instance_statuses(a.instances),
        *stored_snapshot_steps(a.facts, a.instances.backup),
        *log_start_steps(a.facts),
        *push_settings(a.facts, a.instances.settings),
        *database_steps(a.access),
        *turn_steps(a),
        *topology_steps(a.access),
        *backtrack_steps(a.facts, a.storage.agenda),
        *resync_steps(a.facts),
        *declaration_steps(a.access),
        *pause_steps(a),
        *resize_steps(a.facts),
        *expiry_steps(a.facts),
    )


def _promote(a: Assessment) -> Iterator[Action]:
    """Ask an instance to become the writer if there is none. Nothing is more urgent, so it comes first."""
    if isinstance(a.instances.succession, Promote):
        yield AskPromotion(pod=a.instances.succession.pod)
    yield from begin_failover(a)


def _restore_labels(facts: Facts) -> Iterator[Action]:
    """Put back the labels by which the operator finds its objects, and name the objects that lacked them."""
    for lost in facts.stripped:
        yield Patch(kind=lost.kind, name=lost.name, body={"metadata": {"labels": dict(lost.labels)}})
    if facts.stripped:
        names = ", ".join(f"{lost.kind} {lost.name}" for lost in facts.stripped)
        message = f"labels by which the operator finds its objects were missing and are put back: {names}"
        yield Announce(reason="LabelsRestored", message=message, warning=True)


def _decide_delay(a: Assessment, *, acted: bool) -> float:
    facts = a.facts
    regions = a.storage.configuration.regions
    if facts.leader is None and facts.cluster.status.phase in (AVAILABLE, *OUTAGES, DELETING):
        return URGENT_S
    if regions.waits_for or regions.rebuild or facts.awaits_seed or facts.open_backtracks or list_upgraders(facts):
        return BUSY_S
    if any(wait.reason is WaitReason.ONLY_COPY for wait in a.storage.agenda.waits.values()):
        return BUSY_S
    if isinstance(a.instances.switchover, Postponement) and a.instances.switchover.brief:
        return BUSY_S
    if a.storage.joining or any(health.fate is Fate.AILING for health in a.storage.members):
        return BUSY_S
    quiet = facts.leader is not None and not any(p.agent.suspect or p.agent.status is None for p in facts.pods)
    return SETTLED_S if quiet and not acted else BUSY_S
