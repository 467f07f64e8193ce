"""Plan the passes over a cluster whose writer has paused (decision 117). Condition `Paused` records the step.

    Pausing      the readers pause too, and the materializer completes the backup
    Paused       only storage nodes and the instances' standbys run
    DeepPause    only the instances' agents run
    Resuming     the storage nodes start, and the paused writer campaigns

Invariants: the endpoints stay as they are, so that a client reaches an agent in every step. No storage node ends while
a server or a clone needs it. There is no failover, unless the paused writer is lost or has given up.
"""

from collections.abc import Iterator
from typing import Any, Final

from borealis_engine.contract.serverless import PausedWriter, PauseOrder, PauseState

from borealis_operator.api.errors import OperatorError
from borealis_operator.api.fields import timestamp
from borealis_operator.api.names import INSTANCE, PAUSED, PAUSING, RESUMING, STORAGE
from borealis_operator.plan.access.proxy.steps import proxy_steps
from borealis_operator.plan.access.steps import access_steps
from borealis_operator.plan.access.tls.report import CERTIFICATES_READY
from borealis_operator.plan.actions import Action, Announce, AskPause, Patch
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.cluster.budgets import budget_steps
from borealis_operator.plan.cluster.encryption import key_secret_steps
from borealis_operator.plan.cluster.expiry import expiry_steps
from borealis_operator.plan.cluster.pass_plan import BUSY_S, SETTLED_S, URGENT_S, PassPlan
from borealis_operator.plan.cluster.shutdown import (
    LAST_KNOWN,
    OF_THE_VOLUME,
    end_pods,
    render_ended_nodes,
    write_status,
)
from borealis_operator.plan.cluster.status import render_status
from borealis_operator.plan.cluster.turns import revoke_turns
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.autoscaling import autoscaler_steps
from borealis_operator.plan.instances.backup import READY
from borealis_operator.plan.instances.materializer import materializer_steps
from borealis_operator.plan.instances.settings import push_settings
from borealis_operator.plan.serverless.activity import (
    PAUSE,
    count_lost,
    find_activity,
    find_paused_writer,
    read_serverless,
)
from borealis_operator.plan.serverless.resize import RESIZING, resize_steps
from borealis_operator.plan.storage.configuration_plan import copy_steps
from borealis_operator.plan.storage.steps import storage_steps

STEP_PAUSING, STEP_PAUSED, STEP_DEEP, STEP_RESUMING = "Pausing", "Paused", "DeepPause", "Resuming"
PHASES: Final = {STEP_PAUSING: PAUSING, STEP_PAUSED: PAUSED, STEP_DEEP: PAUSED, STEP_RESUMING: RESUMING}
ORDERS: Final = {STEP_PAUSING: PauseState.PAUSED, STEP_DEEP: PauseState.DEEP, STEP_RESUMING: PauseState.RESUMING}
KEPT: Final = ("Reconciled", "ThreeZones", "KeyAvailable", RESIZING)  # conditions that need no server
UNCHANGED: Final = (
    "observedGeneration",
    "writer",
    "readers",
    "instanceEndpoints",
    "customEndpoints",
    "replicationSlots",
)


def plan_pause(a: Assessment) -> PassPlan:
    """Plan the work of a pass over a cluster that has a paused writer."""
    facts, step = a.facts, _judge(a)["reason"]
    is_down = step == STEP_DEEP and not _needs_volume(facts)
    actions = (
        *revoke_turns(facts),
        *_ask_instances(facts, step),
        *budget_steps(a, idle={INSTANCE, STORAGE} if step == STEP_DEEP else {INSTANCE}),
        *((*copy_steps(facts, stopped=True), *end_pods(facts.storage_pods)) if is_down else storage_steps(a.storage)),
        *key_secret_steps(facts),
        *access_steps(a.access),
        *proxy_steps(a.access.proxy),
        *autoscaler_steps(facts, idle=True),
        *(materializer_steps(a.instances) if step == STEP_PAUSING else ()),
        *(end_pods(facts.materializer_pods) if PHASES[step] == PAUSED else ()),
    )
    is_settled = PHASES[step] == PAUSED and not actions
    return PassPlan(actions=actions, delay=URGENT_S if step == STEP_RESUMING else SETTLED_S if is_settled else BUSY_S)


def report_pause(a: Assessment, *, refusal: OperatorError | None) -> tuple[Action, ...]:
    """Plan events and statuses. Conditions that rest on a server go, so that none stays True on old evidence."""
    facts, paused = a.facts, _judge(a)
    step, before = paused["reason"], facts.cluster.status
    fresh = render_status(a, trouble=refusal or a.trouble)
    dropped = (*UNCHANGED, *(() if step == STEP_PAUSING else LAST_KNOWN))
    status: dict[str, Any] = {field: value for field, value in fresh.items() if field not in dropped}
    status |= {"status": PHASES[step], "capacity": 0, "materializer": fresh["materializer"]}
    if step == STEP_DEEP and not _needs_volume(facts):
        status |= render_ended_nodes(a, status)
    kept = (
        *KEPT,
        *(OF_THE_VOLUME if step in (STEP_PAUSING, STEP_PAUSED) else ()),
        *((READY,) if step == STEP_PAUSING else ()),
    )
    certificates = (CERTIFICATES_READY, "CertificateAuthority")  # any change of them resumes the cluster
    status["conditions"] = [each for each in fresh["conditions"] if each["type"] in kept]
    status["conditions"] += [each for each in before.conditions if each["type"] in certificates]
    ready = condition("Ready", True, "Paused", "the first connection resumes the cluster, and waits until it serves")
    if facts.member_count - count_lost(a) < facts.write_quorum:
        kept += OF_THE_VOLUME
        status["conditions"] += [each for each in fresh["conditions"] if each["type"] in OF_THE_VOLUME]
        ready = condition("Ready", False, "NoWriter", "the cluster cannot resume; see condition StorageHealthy")
    events = {
        STEP_PAUSED: Announce(reason="ClusterPaused", message=paused["message"]),
        STEP_DEEP: Announce(reason="ClusterDeepPause", message=paused["message"]),
        STEP_RESUMING: Announce(reason="ClusterResuming", message=paused["message"]),
    }
    is_news = step != before.condition(PAUSE).get("reason") and step in events
    return (
        *write_status(facts, status, [ready, paused], (*kept, *certificates)),
        *([events[step]] if is_news else ()),
        *_report_instances(facts, PHASES[step]),
        *resize_steps(facts),
        *(() if step == STEP_DEEP else push_settings(facts, a.instances.settings)),
        *expiry_steps(facts),
    )


def _judge(a: Assessment) -> Condition:
    facts, written = a.facts, a.facts.cluster.status.condition(PAUSE)
    spec, states = facts.cluster.spec.serverless, _list_states(facts)
    if written.get("reason") == STEP_RESUMING and PauseState.RESUMING in states:
        return condition(PAUSE, False, STEP_RESUMING, written["message"])
    if (activity := find_activity(a)) or spec is None:
        why = "a client has connected" if activity and activity.reason == "Sessions" else activity and activity.message
        return condition(PAUSE, False, STEP_RESUMING, f"the cluster resumes: {why}")
    if written.get("status") != "True":
        if not all(state.holds_clients for state in states):
            return condition(PAUSE, False, STEP_PAUSING, "the readers are pausing")
        if (backup := a.instances.backup) and backup.end_lsn < _read_writer(facts).lsn:
            return condition(PAUSE, False, STEP_PAUSING, f"the backup lacks the last commits; see condition {READY}")
    elif PauseState.DEEP in states or (
        facts.now - timestamp(written.get("lastTransitionTime")) >= spec.deep_after_s
        and not any(clone.reading for clone in facts.own_clones)
        and a.access.tls.authorities.successor is None  # its rollover needs the word of every pod
    ):
        return condition(PAUSE, True, STEP_DEEP, "the storage nodes are stopped too, so a resume takes some seconds")
    return condition(PAUSE, True, STEP_PAUSED, f"the cluster has had no session for {spec.pause_after_s} s")


def _read_writer(facts: Facts) -> PausedWriter:
    told = read_serverless(pod) if (pod := find_paused_writer(facts)) else None
    assert told is not None
    assert told.writer is not None
    return told.writer


def _list_states(facts: Facts) -> list[PauseState]:
    return [told.state for pod in facts.instance_pods if (told := read_serverless(pod))]


def _needs_volume(facts: Facts) -> bool:
    is_used = any(clone.reading for clone in facts.own_clones)
    return is_used or any(state is not PauseState.DEEP for state in _list_states(facts))


def _ask_instances(facts: Facts, step: str) -> Iterator[AskPause]:
    """Ask each instance for the state of the step, if it is in the state before that one."""
    earlier = {
        STEP_PAUSING: (PauseState.ACTIVE,),
        STEP_DEEP: (PauseState.PAUSED,),
        STEP_RESUMING: (PauseState.PREPARING, PauseState.PAUSED, PauseState.DEEP),
    }
    for pod in facts.instance_pods:
        if (told := read_serverless(pod)) and told.state in earlier.get(step, ()):
            order = PauseOrder(state=ORDERS[step], idle_since=told.idle_since, epoch=_read_writer(facts).epoch)
            yield AskPause(pod=pod, order=order)


def _report_instances(facts: Facts, phase: str) -> Iterator[Patch]:
    for instance in facts.instances:
        if instance.status.get("status") != phase:
            body = {"status": {"status": phase}}
            yield Patch(kind="DBInstance", name=instance.name, body=body, status=True, optional=True)
