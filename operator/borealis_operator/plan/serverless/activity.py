"""Decide what keeps a serverless cluster from pausing, or resumes it.

Invariant: any pending work takes priority over pausing. The same work keeps a cluster active and resumes a paused one,
so no operation or step needs to know about pauses.

See docs/design/instances.md#pause-and-resume.
"""

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from borealis_engine.contract.dbcluster.phases import Phase
from borealis_engine.contract.serverless import PausedWriter, PauseOrder, PauseState, ServerlessStatus
from borealis_engine.contract.status import InstanceStatus, Role
from borealis_engine.contract.versions import Level

from borealis_operator.api.pods.serverless import FIELD, Serverless
from borealis_operator.plan.actions import AskPause
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.lifecycle.agenda import Removed
from borealis_operator.plan.lifecycle.only_copy import find_only_copy
from borealis_operator.plan.storage.member_health import Fate

PAUSE: Final = "Paused"
SILENT_S: Final = 15.0  # a paused instance that is unreachable for longer counts as lost


class Activity(NamedTuple):
    """The reason why a serverless cluster must keep running or resume."""

    reason: str  # of condition `Paused`
    message: str


def read_serverless(pod: Pod) -> ServerlessStatus | None:
    """Return an instance's serverless status; None if it is unreachable or does not support pausing.

    A paused instance's last status is still used while it is briefly unreachable. It has little CPU and may respond
    slowly, which affects no client.
    """
    agent = pod.agent
    last = pod.agent.status
    serverless = last.serverless if isinstance(last, InstanceStatus) else None
    is_excused = (
        serverless is not None and serverless.state.holds_clients and not agent.refused and agent.silent_for < SILENT_S
    )
    return serverless if is_excused or not agent.suspect else None


def find_paused_writer(facts: Facts) -> Pod | None:
    """Return the instance that has paused as the writer and is to resume as such; None if there is none."""
    for pod in facts.instance_pods:
        paused = _read_writer(pod)
        if paused is None or pod.terminating:
            continue
        if facts.writer in (None, pod) and paused.epoch >= facts.cluster.status.epoch:
            return pod
    return None


def read_paused_writer(facts: Facts) -> PausedWriter | None:
    """Return the state that the writer recorded when it paused; None unless the cluster has a paused writer."""
    pod = find_paused_writer(facts)
    return _read_writer(pod) if pod else None


def _read_writer(pod: Pod) -> PausedWriter | None:
    serverless = read_serverless(pod)
    return serverless.writer if serverless else None


def is_pause_unconfirmed(facts: Facts) -> bool:
    """Return whether the stored status is paused, but the instances have not yet reported to a restarted operator."""
    is_unheard = any(pod.ip and pod.runs_unheard for pod in facts.instance_pods)
    return facts.cluster.status.phase in (Phase.PAUSING, Phase.PAUSED) and facts.writer is None and is_unheard


def find_activity(a: Assessment, due_work: Iterable[str]) -> Activity | None:
    """Return why a serverless cluster must stay active or resume; None if it may pause or stay paused.

    `due_work` describes the operator's pending work. It is evaluated only if no other reason is found.
    """
    spec = a.facts.cluster.spec.serverless
    if spec is None or not spec.pause_after_s:
        return Activity("Disabled", f"{FIELD}.minCapacity is not 0")
    if a.facts.cluster.spec.regions or a.facts.regions:
        return Activity("Blocked", "a member of a global database does not pause")
    if a.facts.cluster.spec.temporary:
        return Activity("Blocked", "a temporary clone does not pause")
    if found := _find_clients(a.facts, spec):
        return found
    work = next(iter(due_work), "")
    if not work and not find_paused_writer(a.facts):
        work = next(_list_unfinished(a), "")
    return Activity("Busy", work) if work else None


def count_lost(a: Assessment) -> int:
    """Count the volume's members whose disks are lost. This works even while the storage pods are stopped."""
    return sum(each.fate is Fate.LOST for each in a.storage.members)


def _find_clients(facts: Facts, spec: Serverless) -> Activity | None:
    statuses = {pod.name: each for pod in facts.instance_pods if (each := read_serverless(pod))}
    for name, each in statuses.items():
        is_recent = each.state is PauseState.ACTIVE and facts.now - each.idle_since < spec.pause_after_s
        if not each.idle_since or is_recent or each.state is PauseState.RESUMING:
            last = f"; the last sessions of {name} came from {', '.join(each.clients)}" if each.clients else ""
            return Activity("Sessions", f"it pauses after {spec.pause_after_s} s without a session{last}")
    return next((Activity("Blocked", each.blocker) for each in statuses.values() if each.blocker), None)


def _list_unfinished(a: Assessment) -> Iterator[str]:
    """Describe the work that an active cluster must finish before it pauses.

    Only running pods report this work, so it never resumes a paused cluster.
    """
    facts = a.facts
    config = a.storage.configuration.config
    writer = facts.writer.instance_status if facts.writer else None
    if writer is None or not all(pod.serves(Role.WRITER, Role.READER) for pod in facts.instance_pods):
        yield "not all instances serve"
        return
    if wait := find_only_copy(facts, Removed.INSTANCES):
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
    proxy_levels = [pod.proxy_status.protocol for pod in facts.proxies if pod.proxy_status]
    if any(level < Level.SAFEGUARDS <= writer.protocol for level in proxy_levels):
        yield "the proxy of an earlier release could not resume it; apply the pending maintenance"  # it lacks WAKE_UP
    backup = a.instances.backup
    if backup and config:
        has_old_key = config.key_ring and backup.key_version != config.key_ring.version
        if backup.trouble or not backup.latest or has_old_key:
            yield "it waits for the backup; see condition BackupReady"


def pause_steps(a: Assessment, *, is_idle: bool) -> Iterator[AskPause]:
    """Ask the writer of an idle serverless cluster to pause, or resume any paused instance of an active cluster."""
    facts = a.facts
    statuses = [(pod, each) for pod in facts.instance_pods if (each := read_serverless(pod))]
    for pod, each in statuses:
        if each.state is PauseState.ACTIVE and is_idle and pod is facts.writer:
            yield AskPause(pod=pod, order=PauseOrder(state=PauseState.PAUSED, idle_since=each.idle_since))
        elif (
            each.writer
            or each.state in (PauseState.PAUSED, PauseState.DEEP)
            or (each.state is PauseState.PREPARING and a.storage.agenda.requests)
        ):
            yield AskPause(pod=pod, order=PauseOrder(state=PauseState.ACTIVE))


def activity_conditions(facts: Facts, activity: Activity | None) -> Iterator[Condition]:
    """Yield Paused=False with the reason why a serverless cluster is still active."""
    if facts.cluster.spec.serverless:
        yield condition(PAUSE, False, *(activity or Activity("Preparing", "the writer prepares to pause")))
