"""List the pending and running restarts, and clear the user's request to apply them once they are done."""

from collections.abc import Iterator
from typing import Any

from borealis_engine.contract.dbcluster.annotations import ANNOTATION_APPLY
from borealis_engine.contract.dbcluster.upgrade import UPGRADE, UpgradeStep

from borealis_operator.plan.access.proxy.roster import PROXY_CHANGED, find_changed_proxies, list_lasting
from borealis_operator.plan.actions import Announce, InOrder, Patch
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.assessment import InstancesAssessment
from borealis_operator.plan.instances.renewal import find_renewal_start
from borealis_operator.plan.instances.rollout import find_freeze
from borealis_operator.plan.instances.settings import has_settings
from borealis_operator.plan.major_upgrade.request import find_state
from borealis_operator.plan.restarts import find_opening, find_outdated, is_upgrade_wanted
from borealis_operator.plan.retention.report import render_reductions
from borealis_operator.plan.rollout.storage import SPEC_CHANGED, find_changed, plan_storage_rollout
from borealis_operator.render.objects import rfc3339


def render_pending(a: InstancesAssessment) -> list[dict[str, Any]]:
    """Return `status.pendingMaintenance`.

    It has an entry for each pending upgrade, each other reason to restart pods, and each delayed spec change that will
    delete data, such as a shorter retention period.
    """
    facts = a.facts
    rollout = a.rollout
    causes = {SPEC_CHANGED: [pod.name for pod in find_changed(a.storage)]}
    causes[PROXY_CHANGED] = [pod.name for pod in find_changed_proxies(facts, list_lasting(facts))]
    for due in (*rollout.due, *rollout.held):
        if not due.upgrade:
            causes.setdefault(due.reason, []).append(due.pod.name)
    entries = [
        {"action": "restart", "description": cause, "pods": sorted(pods), **_render_state(facts)}
        for cause, pods in causes.items()
        if pods
    ]
    if outdated := sorted(pod.name for pod in find_outdated(facts, (*facts.pods, *list_lasting(facts)))):
        state = _render_state(facts) if is_upgrade_wanted(facts) else {"state": "available"}
        description = f"engine image {facts.cluster.spec.image}"
        entries.insert(0, {"action": "upgrade", "description": description, "pods": outdated, **state})
    if (major := find_state(facts, UPGRADE)) and major.step is UpgradeStep.SCHEDULED:
        pods = sorted(pod.name for pod in facts.instance_pods if not pod.terminating)
        description = f"{facts.cluster.spec.engine.title} {major.to}"
        entries.insert(0, {"action": "major-upgrade", "description": description, "pods": pods, **_render_state(facts)})
    return [*entries, *_render_renewal(a), *render_reductions(facts)]


def _render_renewal(a: InstancesAssessment) -> Iterator[dict[str, Any]]:
    renewal = a.renewal
    if pods := sorted(each.pod.name for each in (*renewal.due, *renewal.held)):
        state = _render_start(find_renewal_start(a.facts) if renewal.held else None)
        yield {"action": "renewal", "description": "free spilled pages and old page images", "pods": pods, **state}


def _render_state(facts: Facts) -> dict[str, str]:
    return _render_start(find_opening(facts))


def _render_start(opening: float | None) -> dict[str, str]:
    return {"state": "applying"} if opening is None else {"state": "scheduled", "applyTime": rfc3339(opening)}


def request_steps(a: InstancesAssessment) -> Iterator[InOrder]:
    """Remove the DBCluster's annotation that applies pending maintenance immediately, once all restarts are done.

    Later changes then wait for the maintenance window again. The write fails if the DBCluster was edited since this
    pass read it, because the user may want the annotation to apply to that edit too.
    """
    cluster = a.facts.cluster
    if cluster.applies_maintenance and _is_done(a):
        metadata = {"annotations": {ANNOTATION_APPLY: None}, "resourceVersion": cluster.version}
        event = Announce(reason="MaintenanceApplied", message="no pod waits for a restart")
        yield InOrder(parts=(Patch(kind="DBCluster", name=cluster.name, body={"metadata": metadata}), event))


def _is_done(a: InstancesAssessment) -> bool:
    """Return whether all pending restarts of the cluster's pods are complete, and the last restarted pod is up.

    Every instance must also have received the current parameters, because only an instance can tell whether a changed
    parameter requires a restart.
    """
    facts = a.facts
    settings = a.settings
    have_settings = all(
        pod.agent.outdated or has_settings(pod, settings) for pod in facts.instance_pods if not pod.terminating
    )
    busy = any(each.due or each.blocker for each in (a.rollout, a.renewal, plan_storage_rollout(a.storage)))
    proxies = list_lasting(facts)
    others = (*facts.materializer_pods, *facts.gateway_pods, *proxies)
    outdated = find_outdated(facts, others) or find_changed_proxies(facts, proxies)
    major = find_state(facts, UPGRADE)
    return have_settings and (major is None or major.step.is_final) and not (busy or find_freeze(facts) or outdated)
