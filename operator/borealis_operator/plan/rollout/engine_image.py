"""Report a pod that fails to start with a new engine image, and replace it once the user has rolled the image back.

A rolling restart does not continue past such a pod. `status.engineImage` records the last image that worked.
"""

from collections.abc import Iterator
from typing import Final

from borealis_engine.contract.status import Role, StorageState

from borealis_operator.api.catalogue import name_image
from borealis_operator.api.names import STORAGE
from borealis_operator.api.pods.maintenance import read_asked_image
from borealis_operator.plan.actions import Announce, Delete, InOrder
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.assessment import InstancesAssessment
from borealis_operator.plan.instances.rollout import find_freeze
from borealis_operator.plan.restarts import UPGRADE_HEALTHY, find_outdated, image_of, is_upgrade_the_remedy
from borealis_operator.plan.running import OF_CONTAINERS, find_pod_problem

REFUSING_S: Final = 15.0  # a healthy process is listening within this time
START_TIMEOUT_S: Final = 300.0  # time allowed for pulling the image and attaching to the volume
NEW_S: Final = 3600.0  # problems of an older pod are not blamed on its image


def find_proven_image(facts: Facts) -> str:
    """Return the last engine image that all storage nodes and instances ran successfully; empty for a new cluster."""
    recorded = facts.cluster.status.engine_image
    readers = (pod for pod in facts.instance_pods if facts.is_secondary and pod.serves(Role.READER))
    witness = facts.writer or next(readers, None)
    if witness is None or not witness.serves(Role.WRITER, Role.READER):
        return recorded
    images = {image_of(facts, pod) for pod in (*facts.storage_pods, *facts.instance_pods) if not pod.terminating}
    return recorded if recorded and len(images) > 1 else image_of(facts, witness)


def upgrade_conditions(facts: Facts) -> Iterator[Condition]:
    """Yield UpgradeHealthy=False, with rollback instructions, if a pod fails to start with a new engine image.

    The condition stays while any pod with that image is down, because the operator keeps recreating a lost instance.
    """
    spec = facts.cluster.spec
    proven = find_proven_image(facts)
    if proven in ("", spec.image):
        return
    down = [pod for pod in facts.pods if image_of(facts, pod) == spec.image and not pod.terminating and not _is_up(pod)]
    down = [pod for pod in down if not _may_need_newer_storage(facts, pod)]
    reported = bool(facts.cluster.status.condition(UPGRADE_HEALTHY))
    if failed := sorted(pod.name for pod in down if reported or _has_failed(facts, pod)):
        key = name_image(spec.engine_version, spec.image_variant)
        message = (
            f"{failed[0]} does not come up with {spec.image}, so no further pod is restarted; condition PodsRunning or "
            f'its log says why. To go back, set engine.images."{key}" of the chart to {proven}, as '
            "`helm rollback` does: that pod is then replaced at once"
        )
        yield condition(UPGRADE_HEALTHY, False, "UpgradeStalled", message)


def _may_need_newer_storage(facts: Facts, pod: Pod) -> bool:
    """Return whether an instance may be out of disk space only because the storage nodes are not upgraded yet.

    An instance with a full disk moves pages to the storage nodes, which an older release does not support.
    """
    status = pod.instance_status
    if status is None or not find_outdated(facts, facts.storage_pods):
        return False
    return is_upgrade_the_remedy(facts) or bool(status.cache and (status.cache.refusal or status.cache.waited_s))


def _is_up(pod: Pod) -> bool:
    """Return whether a pod is working. A storage node that is catching up counts, as that may take hours."""
    if storage := pod.storage_status:
        return storage.state is not StorageState.FAILED
    return pod.instance_status is not None and pod.instance_status.ready


def _has_failed(facts: Facts, pod: Pod) -> bool:
    problem = find_pod_problem(facts.live("Pod", pod.name) or {}, facts)
    age = facts.now - pod.created
    if age > NEW_S or (problem and problem.reason not in OF_CONTAINERS):
        return False
    return problem is not None or age > START_TIMEOUT_S or (pod.agent.refused and pod.agent.silent_for > REFUSING_S)


def withdrawal_steps(a: InstancesAssessment) -> Iterator[InOrder]:
    """Delete the pods that fail with a new engine image, once the user has rolled that image back.

    This applies only to an image with which the cluster never ran successfully. It is a repair, so it needs neither a
    maintenance window nor a request. A rolling restart would wait forever for such a pod to become ready.
    """
    facts = a.facts
    proven = find_proven_image(a.facts)
    if not proven or find_freeze(facts):
        return
    for pod in find_outdated(facts, facts.pods):
        image = read_asked_image(facts.live("Pod", pod.name) or {})
        if image not in ("", proven) and _is_useless(a, pod):
            message = f"{pod.name} is recreated with {facts.cluster.spec.image}: it does not work with {image}"
            event = Announce(reason="ImageWithdrawn", message=message)
            yield InOrder(parts=(Delete(kind="Pod", name=pod.name, uid=pod.uid), event))


def _is_useless(a: InstancesAssessment, pod: Pod) -> bool:
    """Return whether a pod can be deleted without reducing availability. An unreachable pod may still be serving."""
    if pod.phase == "Pending" or (pod.agent.suspect and pod.agent.refused):
        return True
    if not pod.answers:
        return False
    if pod.component == STORAGE:
        nodes = (*a.storage.members, *a.storage.page_nodes)
        return not _is_up(pod) or [each.member.name for each in nodes if not each.good] == [pod.name]
    return not _is_up(pod) and not pod.plays(Role.WRITER) and not pod.plays(Role.PROMOTING)
