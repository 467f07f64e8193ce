"""Plan renewals: rolling restarts that free the storage which long-running instances occupy.

An instance keeps the page image from which it started, and the pages that it has moved from its full disk to the
storage nodes (spilled). After a restart, it reads its pages from a recent image, and both can be deleted.

Invariant: a round restarts only the pods that existed when it was announced, and the next round is announced a day
ahead. A pod is restarted sooner only if it nears its limit of spilled pages, or if these fill the volume.

See docs/design/mysql.md#renewal.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from borealis_engine.contract.operations import Operation
from borealis_engine.contract.status import InstanceStatus

from borealis_operator.api.fields import timestamp
from borealis_operator.plan.actions import Announce
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.quota import Entitlement
from borealis_operator.plan.instances.rollout import DuePod, Rollout, find_restart_blocker, list_in_restart_order
from borealis_operator.plan.restarts import RENEWED, SCHEDULED
from borealis_operator.plan.storage.assessment import StorageAssessment
from borealis_operator.plan.storage.pages import KeptPages
from borealis_operator.plan.storage.space import judge_space
from borealis_operator.render.objects import rfc3339

NOTICE_S: Final = 86400.0  # between the announcement of a round and its first restart
YOUNGEST_S: Final = 600.0  # a younger pod is not renewed even at the spill limit
LEAST_COST: Final = 1 << 30  # bytes; an instance that holds less is not worth a restart
DATABASE_SHARE: Final = 0.5  # nor is one that holds less than this part of the database
NEAR_LIMIT: Final = 0.75  # fraction of the spill limit
BACKLOG_SHARE: Final = 0.25  # of what an instance holds: with more log to replay, its successor would hold as much

COSTLY: Final = "its spilled pages and its old page image occupy the volume"
CROWDING: Final = "the volume needs the space of its spilled pages"
NEAR_THE_LIMIT: Final = "it is near its spill limit"


def plan_renewal(storage: StorageAssessment, entitlements: Sequence[Entitlement]) -> Rollout:
    """Find the instances whose restart would free spilled pages or an old page image, and what blocks the restart.

    `entitlements` says which instances would get a new pod. The others are never restarted.
    """
    facts = storage.facts
    pages = storage.pages
    before = facts.cluster.status.condition(RENEWED)
    begun = before.is_false and before.reason != SCHEDULED
    creatable = {each.instance.name for each in entitlements if each.gets_pod and not each.instance.fault}
    pods = [pod for pod in list_in_restart_order(facts) if pod.instance in creatable]
    due = tuple(filter(None, (_find_need(facts, pod, pages) for pod in pods)))
    if (start := find_renewal_start(facts)) is not None:
        urgent = tuple(each for each in due if _is_urgent(facts, each.pod))
        if due and not urgent:
            return Rollout(due=(), held=due, begun=False, blocker=_describe_schedule(facts, start))
        due = urgent
    if not due and not begun:
        return Rollout(due=(), begun=False, blocker="")
    if due and (wait := storage.agenda.find_wait(Operation.RENEWAL)):
        return Rollout(due=due, begun=begun, blocker=wait.message)
    blocker = find_restart_blocker(facts, entitlements, heard=storage.heard, has_due=bool(due))
    if due and not blocker:
        blocker = _await_image(due[0].pod, pages)
    return Rollout(due=due, begun=begun, blocker=blocker)


def find_renewal_start(facts: Facts) -> float | None:
    """Return when instances may next be restarted to free storage space, in Unix time; None if they may be now."""
    cluster = facts.cluster
    if cluster.applies_maintenance:
        return None
    start = max(facts.now, _read_announcement(facts) + NOTICE_S)
    if window := cluster.spec.maintenance_window:
        start = window.find_opening(start) or start
    return start if start > facts.now else None


def measure_cost(status: InstanceStatus, pages: KeptPages) -> int:
    """Estimate the bytes that restarting an instance would free on the storage nodes, counting each page once."""
    cache = status.cache
    if cache is None or cache.permanent is None:
        return 0
    image = next((each for each in pages.images if each.redo_lsn == status.attached_lsn), None)
    if image is None or pages.newest is None or not (status.missing_pages or cache.evicted_pages):
        return cache.permanent
    # The size of the blobs that only this image uses is not tracked. Each of these is an approximate upper bound.
    replaced = min(image.size, pages.copy - pages.newest.size, pages.newest.redo_lsn - image.redo_lsn)
    return cache.permanent + max(0, replaced)


def renewal_conditions(facts: Facts, renewal: Rollout) -> Iterator[Condition]:
    """Yield InstancesRenewed=False while instances await a restart that frees storage space.

    The condition's lastTransitionTime records when the restart was announced.
    """
    before = facts.cluster.status.condition(RENEWED)
    if renewal.held:
        yield condition(RENEWED, False, SCHEDULED, f"the renewal of {_list_pods(renewal.held)} {renewal.blocker}")
    elif renewal.waits:
        yield condition(RENEWED, False, "Waiting", f"{renewal.waits}; to be renewed: {_list_pods(renewal.due)}")
    elif renewal.due:
        yield condition(RENEWED, False, "Renewing", f"to be renewed, one by one: {_list_pods(renewal.due)}")
    elif renewal.blocker:
        yield condition(RENEWED, False, "Waiting", f"the last one was restarted; {renewal.blocker}")
    elif before.reason == SCHEDULED and any(pod.runs_unheard for pod in facts.pods):  # as after the operator's start
        yield condition(RENEWED, False, SCHEDULED, before.message)


def renewal_events(facts: Facts, renewal: Rollout) -> Iterator[Announce]:
    """Post an Event when a rolling restart to free storage space is scheduled, begins, or completes."""
    if renewal.held and not facts.cluster.status.condition(RENEWED):
        yield Announce(reason="RenewalScheduled", message=f"the renewal of {_list_pods(renewal.held)} {renewal.waits}")
    elif renewal.due and not renewal.begun:
        yield Announce(reason="RenewalStarted", message=f"to be renewed, one by one: {_list_pods(renewal.due)}")
    elif renewal.begun and not renewal.due and not renewal.blocker:
        yield Announce(reason="RenewalCompleted", message="no instance waits for its renewal")


def _find_need(facts: Facts, pod: Pod, pages: KeptPages) -> DuePod | None:
    """Return why an instance should be restarted to free space on the storage nodes; None if it need not be."""
    status = pod.agent.status
    if not isinstance(status, InstanceStatus):
        return None
    if _is_urgent(facts, pod):
        return DuePod(pod=pod, reason=CROWDING if _crowds_volume(facts, pod) else NEAR_THE_LIMIT)
    if pod.created > _read_announcement(facts):
        return None
    if _measure_fill(pod) >= NEAR_LIMIT:
        return DuePod(pod=pod, reason=NEAR_THE_LIMIT)
    database = pages.newest.size if pages.newest else 0
    if measure_cost(status, pages) >= max(LEAST_COST, database * DATABASE_SHARE):
        return DuePod(pod=pod, reason=COSTLY)
    return None


def _is_urgent(facts: Facts, pod: Pod) -> bool:
    """Return whether an instance must be restarted without waiting for the maintenance window.

    That is the case if it is near the limit on the pages that it may move to the storage nodes (spill). The writer is
    restarted early only once it has reached the limit or filled the volume, at which point its statements fail.
    """
    if facts.now - pod.created < YOUNGEST_S:
        return False
    if _crowds_volume(facts, pod):
        return True
    if _measure_fill(pod) < NEAR_LIMIT:
        return False
    cache = pod.instance_status.cache if pod.instance_status else None
    return pod != facts.writer or (cache is not None and cache.spilled >= cache.spill_limit)


def _crowds_volume(facts: Facts, pod: Pod) -> bool:
    """Return whether a writer's statements fail on a volume that cannot grow, and only its restart frees its pages."""
    status = pod.instance_status
    if pod != facts.writer or status is None or status.cache is None or not status.cache.permanent:
        return False
    space = judge_space(facts)
    is_failing = space.full or bool(status.full or status.cache.refusal)
    return is_failing and bool(space.growth.blocker) and space.has_protected


def _measure_fill(pod: Pod) -> float:
    """Return how close an instance is to its quota of spilled pages, as a fraction.

    Only the spilled pages that cannot be freed without a restart are counted.
    """
    status = pod.agent.status
    cache = status.cache if isinstance(status, InstanceStatus) else None
    if cache is None or not cache.permanent or not cache.spill_limit:
        return 0.0
    return cache.permanent / cache.spill_limit


def _read_announcement(facts: Facts) -> float:
    """Return when the pending restarts to free storage space were announced; the current time if not announced yet."""
    return timestamp(facts.cluster.status.condition(RENEWED).last_transition_time) or facts.now


def _await_image(pod: Pod, pages: KeptPages) -> str:
    """Return a message if an instance's restart to free storage space must wait for a newer page image; else empty.

    The restart waits while the log that the new pod would replay is large compared with the space to be freed.
    """
    cost = measure_cost(pod.instance_status, pages) if pod.instance_status else 0
    if pages.backlog <= max(pages.worthwhile, cost * BACKLOG_SHARE):
        return ""
    return "waits for a more recent page image"


def _describe_schedule(facts: Facts, start: float) -> str:
    key = facts.cluster.key
    return f"waits until {rfc3339(start)}, or for `borealis maintenance apply {key.name} -n {key.namespace}`"


def _list_pods(pods: Sequence[DuePod]) -> str:
    return ", ".join(f"{each.pod.name} ({each.reason})" for each in pods)
