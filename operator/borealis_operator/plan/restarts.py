"""Decide when planned restarts may happen, and in which order pods take a new engine image.

These rules apply only to rolling restarts. Repairs and failovers never wait for the maintenance window.

See docs/design/operator-pods.md#maintenance.
"""

from collections.abc import Iterable
from typing import Final

from borealis_engine.contract.dbcluster.conditions import ConditionType
from borealis_engine.contract.dbcluster.phases import Phase
from borealis_engine.contract.dbcluster.upgrade import UPGRADE, UpgradeStep
from borealis_engine.contract.engines import MYSQL
from borealis_engine.contract.versions import Level

from borealis_operator.api.fields import timestamp
from borealis_operator.api.names import UPGRADER
from borealis_operator.api.pods.maintenance import read_image
from borealis_operator.api.upgrade import read_upgrade_state
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.render.objects import rfc3339

SCHEDULED: Final = "Scheduled"  # the reason of a rollout's condition while the window holds it back
RENEWED: Final = "InstancesRenewed"  # a condition that exists only while it is False
UPGRADE_HEALTHY: Final = "UpgradeHealthy"  # a condition that exists only while it is False
OUTAGE_S: Final = 60.0  # a cluster that has had no writer for so long is not just failing over
AWAITING_WRITER: Final = (Phase.FAILING_OVER, Phase.STARTING, Phase.RESUMING)


def find_opening(facts: Facts) -> float | None:
    """Return when the next maintenance window opens, in seconds since 1970; None if restarts may happen now."""
    cluster = facts.cluster
    window = facts.cluster.spec.maintenance_window
    if window is None or cluster.applies_maintenance or not cluster.status.epoch:
        return None
    return window.find_opening(facts.now)


def describe_hold(facts: Facts) -> str:
    """Return a message that restarts wait for the maintenance window, and how to skip it; empty if they do not."""
    opening = find_opening(facts)
    key = facts.cluster.key
    if opening is None:
        return ""
    command = f"borealis maintenance apply {key.name} -n {key.namespace}"
    return f"waits for the maintenance window at {rfc3339(opening)}, or for `{command}`"


def is_upgrade_wanted(facts: Facts) -> bool:
    """Return whether running pods should be restarted with the operator's current engine image.

    Either the user has asked for it, or a major upgrade is waiting for a writer whose release is too old to support it.
    """
    cluster = facts.cluster
    major = read_upgrade_state(facts.cluster.status, UPGRADE)
    writer = facts.writer.instance_status if facts.writer else None
    is_needed = (
        major is not None
        and major.step is UpgradeStep.WAITING
        and (writer is None or writer.protocol < choose_writer_level(facts))
    )
    return cluster.spec.auto_upgrade or cluster.applies_maintenance or is_needed


def is_upgrade_the_remedy(facts: Facts) -> bool:
    """Return whether an engine image upgrade is pending while the cluster has been without a writer for a long time.

    The old release may be the reason, so the upgrade must not wait for a writer.
    """
    status = facts.cluster.status
    available = status.condition(ConditionType.WRITER_AVAILABLE)
    if facts.leader is not None or facts.is_secondary or status.phase not in AWAITING_WRITER or not available.is_false:
        return False
    is_lasting = facts.now - timestamp(available.last_transition_time) >= OUTAGE_S
    return is_lasting and bool(describe_upgrade(facts, *facts.pods))


def choose_writer_level(facts: Facts) -> Level:
    """Return the minimum feature level (see `contract.versions`) of the writer's agent for a major upgrade.

    MySQL, and PostgreSQL with logical replication slots, need a higher level. Older agents cannot ensure that binlog
    clients, or slot consumers such as Debezium, have received all changes before the writer stops.
    """
    if facts.cluster.spec.engine is MYSQL:
        return Level.SAFEGUARDS
    writer = facts.writer.instance_status if facts.writer else None
    slots = writer.consumers.slots if writer and writer.consumers else ()
    return Level.SAFEGUARDS if any(slot.is_logical_and_valid for slot in slots) else Level.MAJOR_UPGRADE


def image_of(facts: Facts, pod: Pod) -> str:
    """Return the engine image of a pod."""
    return read_image(facts.live("Pod", pod.name) or {})


def find_outdated(facts: Facts, pods: Iterable[Pod]) -> list[Pod]:
    """Return the pods whose engine image differs from the one that a new pod would get.

    Pods that are terminating or have terminated are omitted, as are the temporary pods that run a major upgrade.
    """
    image = facts.cluster.spec.image
    lasting = (pod for pod in pods if pod.component != UPGRADER)
    return [pod for pod in lasting if image and not pod.terminating and not pod.over and image_of(facts, pod) != image]


def describe_upgrade(facts: Facts, *pods: Pod) -> str:
    """Return the restart reason if any of `pods` is due for a new engine image; otherwise empty."""
    due = is_upgrade_wanted(facts) and find_outdated(facts, pods)
    return f"it is to run {facts.cluster.spec.image}" if due else ""


def describe_stall(facts: Facts) -> str:
    """Return why restarts must wait if a pod fails to start with the new engine image; otherwise empty."""
    stalled = facts.cluster.status.condition(UPGRADE_HEALTHY)
    return f"waits for the pod that condition {UPGRADE_HEALTHY} names" if stalled else ""


def await_storage(facts: Facts, *, behind: str) -> str:
    """Return why the materializer must wait for the storage nodes before it gets a new container image, or "".

    `behind` describes the storage nodes that have not caught up.
    """
    if describe_upgrade(facts, *facts.storage_pods):
        return "waits until the storage nodes run the new image"
    return f"waits because {behind}" if behind else ""


def await_volume(facts: Facts, *, behind: str) -> str:
    """Return why the instances cannot get a new container image yet, or "".

    The storage nodes and the materializer get it first. `behind` describes the storage nodes that have not caught up.
    """
    if not describe_upgrade(facts, *facts.instance_pods):
        return ""
    materializers = [pod for pod in facts.materializer_pods if not pod.terminating]
    are_up = all(pod.instance_status and pod.instance_status.ready for pod in materializers)
    ready = are_up and not find_outdated(facts, materializers)
    return await_storage(facts, behind=behind) or ("" if ready else "waits until the materializer runs the new image")
