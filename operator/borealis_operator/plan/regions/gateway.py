"""Maintain the gateway of a cluster in a global database: its certificate, its Service and one pod.

The pod holds no data, and an election prevents two gateways from leading together. A lost or outdated pod is therefore
replaced immediately. It gets a new engine image at the same time as the materializer.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from borealis_engine.contract.operations import Operation
from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.api.fields import section, timestamp
from borealis_operator.api.names import gateway_name
from borealis_operator.api.pods.pod_request import PodRequest
from borealis_operator.plan.actions import Action, Announce, Create, Delete, MakeGatewayCertificate
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.assessment import InstancesAssessment
from borealis_operator.plan.instances.materializer import defer_image, place_beside_instances, request_beside_instances
from borealis_operator.plan.instances.pod_replacement import find_certain_loss, pod_suffix
from borealis_operator.plan.instances.quota import find_wrong_fields
from borealis_operator.plan.lifecycle.requests import is_unread
from borealis_operator.render.gateway import render_gateway_pod

SILENT_S: Final = 10.0  # a secondary's lag grows meanwhile


def wants_gateway(facts: Facts, config: VolumeConfig | None) -> bool:
    """Return whether the cluster needs a gateway pod.

    A secondary region needs one even if `spec.global` was removed, because the gateway is the leader of its volume.
    """
    asked = facts.cluster.spec.regions is not None or is_unread(facts)
    return config is not None and config.regions is not None and (asked or config.is_secondary)


def gateway_steps(a: InstancesAssessment) -> Iterator[Action]:
    """Create the gateway's certificate and pod, and delete gateway pods that are lost, outdated or unneeded."""
    facts = a.facts
    config = a.storage.configuration.config
    present = sorted((pod for pod in facts.gateway_pods if not pod.terminating), key=lambda pod: pod.created)
    if config is None or not facts.sealed or not facts.cluster.spec.image:
        return
    if not wants_gateway(facts, config):
        yield from (Delete(kind="Pod", name=pod.name, uid=pod.uid) for pod in present)
        return
    secret = facts.live("Secret", gateway_name(facts.cluster.name))
    if secret is None:
        yield MakeGatewayCertificate(cluster=facts.cluster)
        return
    issued = timestamp(section(secret, "metadata").get("creationTimestamp"))
    judged = {
        pod.name: _explain_replacement(a, pod, issued) if pod is present[-1] else "there is another one"
        for pod in present
    }
    for pod in present:
        if reason := judged[pod.name]:
            yield Delete(kind="Pod", name=pod.name, uid=pod.uid)
            yield Announce(reason="GatewayReplaced", message=f"{pod.name} is deleted: {reason}")
    if all(judged.values()):
        name = f"{gateway_name(facts.cluster.name)}-{pod_suffix(facts.entropy, '')}"
        position = place_beside_instances(facts, config, lost=present)
        yield Create(
            manifest=render_gateway_pod(facts.cluster, name, config, request=_request(facts), position=position)
        )


def _explain_replacement(a: InstancesAssessment, pod: Pod, issued: float) -> str:
    """Return why the gateway pod must be recreated; empty if it can stay.

    `issued` is the creation time of the gateway's certificate Secret, in seconds since 1970.
    """
    facts = a.facts
    reaches_quorum = a.storage.heard >= facts.write_quorum  # if not, the operator itself may be isolated
    if reason := find_certain_loss(pod, {node.name for node in facts.nodes if not node.ready}, now=facts.now):
        return reason
    if reaches_quorum and pod.agent.suspect and not pod.agent.refused and pod.agent.silent_for > SILENT_S:
        return f"it has not answered for {SILENT_S:.0f} s"
    if pod.created < issued:
        return "the gateway has a new certificate"
    request = defer_image(a, pod, _request(facts))
    waits = pod.answers and a.storage.agenda.find_wait(Operation.INSTANCE_ROLLOUT)
    is_current = waits or find_wrong_fields(facts) or request.is_met_by(facts.live("Pod", pod.name) or {})
    return "" if is_current else "the engine's image or spec.instance has changed"


def _request(facts: Facts) -> PodRequest:
    return replace(request_beside_instances(facts), backup=None)
