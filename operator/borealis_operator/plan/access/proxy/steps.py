"""Plan the proxy's Service, settings and pods. `cluster.budgets` maintains its PodDisruptionBudget."""

from collections.abc import Iterator

from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.api.names import LABEL_ROLE, PROXY, proxy_pod_name, proxy_service, proxy_settings_name
from borealis_operator.api.pods.proxy import ANNOTATION_DRAINING, DRAINING, PROXY_PODS, SERVING, UNREACHABLE
from borealis_operator.plan.access.proxy.assessment import ProxyAssessment
from borealis_operator.plan.access.proxy.roster import Roster
from borealis_operator.plan.access.services import ensure_service
from borealis_operator.plan.actions import Action, Announce, Create, Delete, InOrder, Patch, SetProxySettings
from borealis_operator.plan.ensure import ensure_object
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.architecture import choose_architecture
from borealis_operator.plan.instances.placement import choose_instance_zone, divide_hosts, find_silent_zones
from borealis_operator.plan.instances.pod_replacement import pod_suffix
from borealis_operator.plan.storage.zones import is_stand_in
from borealis_operator.render.budgets import LABEL_EVICTABLE
from borealis_operator.render.placement import PodPosition
from borealis_operator.render.proxy import render_proxy_pod, render_proxy_secret, render_proxy_service


def proxy_steps(a: ProxyAssessment, *, idle: bool = False) -> Iterator[Action]:
    """Reconcile the proxy with the spec, or remove it if disabled. While the cluster is `idle`, it has no pods."""
    facts = a.facts
    cluster = a.facts.cluster
    idle = idle or facts.follows  # its clients would wait for a writer that never comes
    if idle or not cluster.spec.proxy.enabled:
        yield from (Delete(kind="Pod", name=pod.name, uid=pod.uid) for pod in facts.proxies if not pod.terminating)
    if not cluster.spec.proxy.enabled:
        for kind, name in (("Service", proxy_service(cluster.name)), ("Secret", proxy_settings_name(cluster.name))):
            if live := facts.live(kind, name):
                yield Delete(kind=kind, name=name, uid=live["metadata"]["uid"])
        return
    yield from ensure_service(facts, render_proxy_service(cluster))
    if a.settings is None:
        return
    yield from ensure_object(facts, render_proxy_secret(cluster, a.settings))
    if idle or not a.password:
        return
    for pod in facts.proxies:  # a mounted Secret would take a minute, and a new writer may come sooner
        if (status := pod.proxy_status) and status.settings != a.settings.digest:
            yield SetProxySettings(pod=pod, settings=a.settings)
    yield from _retire_pods(facts, a.roster)
    if cluster.status.epoch and cluster.spec.image and facts.volume:
        yield from _make_pods(facts, a.roster, facts.volume.config)


def listing_steps(roster: Roster) -> Iterator[Patch]:
    """Label the pods that are to serve, so that the Service selects them, and then the unreachable ones."""
    serving = [pod for pod in (*roster.staying, *roster.waiting) if pod not in roster.unreachable]
    for role, pods in ((SERVING, serving), (UNREACHABLE, roster.unreachable)):
        body = {"metadata": {"labels": {LABEL_ROLE: role}}}
        yield from (Patch(kind="Pod", name=pod.name, body=body) for pod in pods if pod.role != role)


def _retire_pods(facts: Facts, roster: Roster) -> Iterator[Action]:
    """Delete the proxy pods that `roster` marks for deletion, and label the remaining ones as serving or draining.

    A pod that has a replacement is labelled as draining, so that it gets no new clients.
    """
    for pod, reason in roster.deleted:
        event = Announce(reason="ProxyPodDeleted", message=f"{pod.name} is deleted: {reason}")
        yield InOrder(parts=(Delete(kind="Pod", name=pod.name, uid=pod.uid), event))
    yield from listing_steps(roster)
    for pod in roster.relieved:
        labels = {LABEL_ROLE: DRAINING, LABEL_EVICTABLE: "true"}
        metadata = {"labels": labels, "annotations": {ANNOTATION_DRAINING: str(int(facts.now))}}
        event = Announce(reason="ProxyPodDraining", message=f"{pod.name} has a replacement, and accepts no new clients")
        yield InOrder(parts=(Patch(kind="Pod", name=pod.name, body={"metadata": metadata}), event))


def _make_pods(facts: Facts, roster: Roster, config: VolumeConfig) -> Iterator[Create]:
    """Create the missing proxy pods in separate zones, avoiding nodes and zones where a pod has just failed."""
    lost = [pod for pod, _ in roster.deleted]
    hosts, avoid = divide_hosts(facts, {pod.node for pod in lost if pod.agent.suspect and not pod.agent.refused})
    full = {pod.zone for pod in lost if pod.unschedulable} | find_silent_zones(facts.storage_pods)
    taken = [pod.zone for pod in roster.staying]
    for number in range(len(taken), PROXY_PODS):
        zone = choose_instance_zone([member.zone for member in config.members], hosts, taken, writer_zone="", full=full)
        taken.append(zone)
        position = PodPosition(
            zone=zone, pinned=not is_stand_in(zone), avoid=avoid, architecture=choose_architecture(facts)
        )
        name = proxy_pod_name(facts.cluster.name, pod_suffix(facts.entropy, f"{PROXY}/{number}"))
        yield Create(manifest=render_proxy_pod(facts.cluster, name, position))
