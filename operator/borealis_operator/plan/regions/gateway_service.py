"""Maintain the Service through which other regions reach the gateway, and find its address."""

from collections.abc import Iterator

from borealis_engine.contract.addresses import join_host_port
from borealis_engine.contract.names import GATEWAY_PORT

from borealis_operator.api.fields import Raw, section
from borealis_operator.api.names import gateway_name
from borealis_operator.api.services import Service
from borealis_operator.plan.access.services import ensure_service
from borealis_operator.plan.actions import Action, Delete
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.lifecycle.requests import read_global
from borealis_operator.plan.regions.gateway import wants_gateway
from borealis_operator.render.gateway import render_gateway_service


def gateway_service_steps(facts: Facts) -> Iterator[Action]:
    """Create, update or delete the gateway's Service.

    While `spec.global` is invalid, an existing Service is left unchanged, and a new one is reachable only inside
    Kubernetes.
    """
    name = gateway_name(facts.cluster.name)
    asked = read_global(facts)
    live = facts.live("Service", name)
    config = facts.volume.config if facts.volume else None
    if wants_gateway(facts, config):
        if asked is not None or live is None:
            yield from ensure_service(
                facts, render_gateway_service(facts.cluster, asked.service if asked else Service())
            )
    elif live is not None and facts.volume is not None:
        yield Delete(kind="Service", name=name, uid=live["metadata"]["uid"])


def find_gateway_address(facts: Facts) -> str:
    """Return the host:port of the gateway's Service; empty for a NodePort, or a load balancer without an address."""
    live = facts.live("Service", gateway_name(facts.cluster.name)) or {}
    spec = section(live, "spec")
    ingress: Raw = next(iter(section(live, "status", "loadBalancer").get("ingress") or ()), {})
    hosts = {"LoadBalancer": ingress.get("hostname") or ingress.get("ip"), "ClusterIP": spec.get("clusterIP")}
    host = str(hosts.get(spec.get("type", "ClusterIP")) or "")
    return host and join_host_port(host, GATEWAY_PORT)
