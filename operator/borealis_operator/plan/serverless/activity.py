"""Decide what keeps a serverless cluster from pausing, or resumes it (decision 117).

Invariant: a pause yields to everything. The same reasons keep a cluster active and resume a paused one, so no operation
has to know of pauses.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple

from borealis_engine.contract.operations import Operation
from borealis_engine.contract.schedule import last_due
from borealis_engine.contract.serverless import PauseOrder, PauseState, ServerlessStatus
from borealis_engine.contract.status import InstanceStatus, Role

from borealis_operator.api.names import PAUSED, PAUSING
from borealis_operator.api.pods.serverless import FIELD, Serverless
from borealis_operator.plan.access.tls.steps import tls_steps
from borealis_operator.plan.actions import AskPause
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.backup import last_scheduled
from borealis_operator.plan.lifecycle.only_copy import find_unreplayed
from borealis_operator.plan.restarts import describe_hold, describe_upgrade
from borealis_operator.plan.storage.key_ring import choose_key_ring
from borealis_operator.plan.storage.member_health import Fate
from borealis_operator.plan.storage.replacement import Stay

PAUSE: Final = "Paused"
SILENT_S: Final = 15.0  # after which a paused instance counts as lost


class Activity(NamedTuple):
    """Why a cluster must run."""

    reason: str  # of condition `Paused`
    message: str


def read_serverless(pod: Pod) -> ServerlessStatus | None:
    """Return what an instance reports; None if it does not answer, or cannot pause.

    A paused one may be silent for a while: it has little CPU, and its silence costs no client anything.
    """
    agent, last = pod.agent, pod.agent.status
    told = last.serverless if isinstance(last, InstanceStatus) else None
    is_excused = told is not None and told.state.holds_clients and not agent.refused and agent.silent_for < SILENT_S
    return told if is_excused or not agent.suspect else None


def find_paused_writer(facts: Facts) -> Pod | None:
    """Return the instance that has paused as the writer and is to resume as such; None if there is none."""
    for pod in facts.instance_pods:
        paused = told.writer if (told := read_serverless(pod)) else None
        is_succeeded = facts.writer not in (None, pod) or (paused and paused.epoch < facts.cluster.status.epoch)
        if paused and not is_succeeded and not pod.terminating:
            return pod
    return None


def is_pause_unconfirmed(facts: Facts) -> bool:
    """Return whether the status says that the cluster is paused, and an operator that has just started cannot tell."""
    is_unheard = any(pod.ip and pod.runs_unheard for pod in facts.instance_pods)
    return facts.cluster.status.phase in (PAUSING, PAUSED) and facts.writer is None and is_unheard


def find_activity(a: Assessment) -> Activity | None:
    """Return why the cluster must run, whether it does now or is paused; None if it may pause."""
    spec = a.facts.cluster.spec.serverless
    if spec is None or not spec.pause_after_s:
        return Activity("Disabled", f"{FIELD}.minCapacity is not 0")
    if a.facts.cluster.spec.regions or a.facts.regions:
        return Activity("Blocked", "a member of a global database does not pause")
    if found := _find_clients(a.facts, spec):
        return found
    work = next(_list_work(a), "") or ("" if find_paused_writer(a.facts) else next(_list_unfinished(a), ""))
    return Activity("Busy", work) if work else None


def count_lost(a: Assessment) -> int:
    """Count the members whose disks are gone. That is known without their pods."""
    return sum(each.fate is Fate.LOST for each in a.storage.members)


def _find_clients(facts: Facts, spec: Serverless) -> Activity | None:
    told = {pod.name: each for pod in facts.instance_pods if (each := read_serverless(pod))}
    for name, each in told.items():
        is_recent = each.state is PauseState.ACTIVE and facts.now - each.idle_since < spec.pause_after_s
        if not each.idle_since or is_recent or each.state is PauseState.RESUMING:
            last = f"; the last sessions of {name} came from {', '.join(each.clients)}" if each.clients else ""
            return Activity("Sessions", f"it pauses after {spec.pause_after_s} s without a session{last}")
    return next((Activity("Blocked", each.blocker) for each in told.values() if each.blocker), None)


def _list_work(a: Assessment) -> Iterator[str]:
    """Yield the work that needs a writer, a materializer or all pods. None of it is judged by a condition."""
    facts, cluster, config = a.facts, a.facts.cluster, a.facts.volume.config if a.facts.volume else None
    paused = told.writer if (pod := find_paused_writer(facts)) and (told := read_serverless(pod)) else None
    instances = [pod for pod in facts.instance_pods if read_serverless(pod) and not pod.terminating]
    schedule = cluster.spec.snapshot_schedule
    if config is None or a.trouble or cluster.generation != cluster.status.raw.get("observedGeneration"):
        yield "the spec is being applied; see condition Reconciled"
        return
    yield from (f"it waits for {each.title}" for each in a.storage.agenda.requests)
    if not len(instances) == len(facts.instance_pods) == sum(each.gets_pod for each in a.instances.entitlements):
        yield "not all instances run as serverless ones yet; see condition InstancesUpToDate"
    if not describe_hold(facts) and (
        cluster.applies_maintenance or a.instances.rollout.due or describe_upgrade(facts, *facts.pods)
    ):
        yield "it waits for pending maintenance"
    yield from (
        f"it waits for Snapshot {each.name}"
        for each in facts.snapshots
        if each.is_due or (each.awaits_backup and cluster.spec.backup)
    )
    if schedule and last_due(schedule.cron, facts.now) > last_scheduled(facts):
        yield "it waits for a scheduled Snapshot"
    yield from (f"it waits for clone {each.name} to start" for each in facts.own_clones if not each.begun)
    if paused.database != a.access.digest if paused else not a.access.database_set:
        yield "roles, databases or extensions are being applied"
    if any(tls_steps(a.access.tls)):
        yield "certificates are being renewed"
    if choose_key_ring(facts, config) != config.key_ring:
        yield "the data keys are being wrapped again"
    if config.joining or not isinstance(a.storage.decision, Stay) or count_lost(a):
        yield "a storage node is lost, or is being replaced or added; see condition StorageHealthy"


def _list_unfinished(a: Assessment) -> Iterator[str]:
    """Yield what an active cluster finishes first. Only running pods can tell, so none of it resumes a paused one."""
    facts, config = a.facts, a.storage.configuration.config
    writer = facts.writer.instance_status if facts.writer else None
    if writer is None or not all(pod.serves(Role.WRITER, Role.READER) for pod in facts.instance_pods):
        yield "not all instances serve"
        return
    if wait := find_unreplayed(facts, Operation.STOP):
        yield wait.message
    if a.storage.current < max(facts.member_count, facts.cluster.spec.storage.members) or a.storage.pages.missing:
        yield "not all storage nodes are current; see condition StorageHealthy"
    if config and config.borrows and not config.copy_on_write:
        yield "it still copies the pages of its source"
    if (a.storage.pages.due and not a.storage.space.full) or writer.analyzing:
        yield "it waits for a page image, or for statistics"
    if not a.access.tls.in_force:
        yield "certificates are being renewed"
    if any(pod.proxy_status is None or not pod.proxy_status.ready for pod in facts.proxies):
        yield "the proxy is starting"
    if (
        (backup := a.instances.backup)
        and config
        and (backup.trouble or not backup.latest or (config.key_ring and backup.key_version != config.key_ring.version))
    ):
        yield "it waits for the backup; see condition BackupReady"


def pause_steps(a: Assessment) -> Iterator[AskPause]:
    """Ask the writer of an idle cluster to pause. Resume the instances that are still paused in an active one."""
    facts = a.facts
    told = [(pod, each) for pod in facts.instance_pods if (each := read_serverless(pod))]
    is_idle = bool(told) and find_activity(a) is None
    for pod, each in told:
        if each.state is PauseState.ACTIVE and is_idle and pod is facts.writer:
            yield AskPause(pod=pod, order=PauseOrder(state=PauseState.PAUSED, idle_since=each.idle_since))
        elif (
            each.writer
            or each.state in (PauseState.PAUSED, PauseState.DEEP)
            or (each.state is PauseState.PREPARING and a.storage.agenda.requests)
        ):
            yield AskPause(pod=pod, order=PauseOrder(state=PauseState.ACTIVE))


def activity_conditions(a: Assessment) -> Iterator[Condition]:
    """Say what keeps a serverless cluster active."""
    if a.facts.cluster.spec.serverless:
        yield condition(PAUSE, False, *(find_activity(a) or Activity("Preparing", "the writer prepares to pause")))
