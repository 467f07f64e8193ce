"""Track the major version of the volume's data: record a change in the status, and replace pods of another version.

Invariant: the version comes from the volume, as reported by the instance or upgrader with the highest epoch. So an
upgrade, its undo, a restore from before it and the rebuild of a secondary all end in the same steps.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from borealis_engine.contract.dbcluster.upgrade import CHANGE, UPGRADE, UpgradeState, UpgradeStep
from borealis_engine.contract.names import ENV_ENGINE_VERSION
from borealis_engine.contract.upgrade import DataVersion
from borealis_engine.contract.volume import format_lsn

from borealis_operator.api.engine import is_later
from borealis_operator.api.names import GATEWAY, INSTANCE, MATERIALIZER
from borealis_operator.api.pods.containers import read_variable
from borealis_operator.api.upgrade import read_upgrade_state
from borealis_operator.plan.actions import Action, Announce, Delete, InOrder, Patch
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.render.objects import rfc3339


def version_steps(facts: Facts) -> Iterator[Action]:
    """Record a change of the major version, or delete pods of another version.

    If this yields any action, the pass does nothing else, because all other planning depends on the version.
    """
    cluster = facts.cluster
    running = facts.cluster.spec.engine_version
    if (found := _find_changed_version(facts)) is not None:
        message = f"the data is of version {found.major}, so the pods of {running} are replaced"
        write = Patch(kind="DBCluster", name=cluster.name, body={"status": _render_change(facts, found)}, status=True)
        yield InOrder(parts=(write, Announce(reason="EngineVersionChanged", message=message)))
    elif cluster.spec.image:
        for pod in facts.pods:
            has_server = pod.component in (INSTANCE, MATERIALIZER, GATEWAY)
            if has_server and not pod.terminating and _read_major(facts, pod) not in ("", running):
                yield Delete(kind="Pod", name=pod.name, uid=pod.uid)


def _read_major(facts: Facts, pod: Pod) -> str:
    return read_variable(facts.live("Pod", pod.name) or {}, ENV_ENGINE_VERSION)


def _find_changed_version(facts: Facts) -> DataVersion | None:
    """Return the major version of the volume's data, if it has changed and the status does not record that yet.

    Of the versions that the pods report, the one with the highest epoch counts.
    """
    status = facts.cluster.status
    running = facts.cluster.spec.engine_version
    reports = [(it, pod) for pod in facts.pods if pod.instance_status and (it := pod.instance_status.data_version)]
    if not reports or not status.engine_version:
        return None
    found, pod = max(reports, key=lambda each: (each[0].epoch, each[0].major != running))
    if found.major == running:
        return None
    is_of_source = not found.epoch and not status.epoch and _read_major(facts, pod) == running
    return found if is_of_source or found.epoch > status.last_version_change.epoch else None


def _render_change(facts: Facts, found: DataVersion) -> dict[str, Any]:
    cluster = facts.cluster
    running = facts.cluster.spec.engine_version
    status: dict[str, Any] = {"engineVersion": found.major, "engineImage": None}
    if not found.epoch:
        return status
    has_left = found.left_lsn and not facts.is_secondary  # a rebuild has dropped the old version's log
    status[CHANGE] = {
        "from": running,
        "to": found.major,
        "epoch": found.epoch,
        "leftLsn": format_lsn(found.left_lsn) if has_left else None,
        "time": rfc3339(found.left_at or facts.now),
    }
    known = read_upgrade_state(cluster.status, UPGRADE)
    if known is not None and known.to == found.major and is_later(found.major, running) and not facts.is_secondary:
        status[UPGRADE] = replace(
            known, step=UpgradeStep.STARTING, message="the instances restart", obstacles=()
        ).render()
    elif is_later(cluster.spec.asked_version, found.major):
        message = f"the cluster was taken back from {running} to {found.major}"
        request = f"{cluster.spec.asked_version}/{cluster.upgrade_retry}"
        status[UPGRADE] = UpgradeState(request=request, step=UpgradeStep.DECLINED, message=message).render()
    return status
