"""Maintain the Services of `spec.customEndpoints` and report their members. `endpoints` writes their EndpointSlices."""

from collections.abc import Iterable, Iterator
from typing import Any, Final

from borealis_engine.contract.status import Role

from borealis_operator.api.live import read_slice
from borealis_operator.api.names import SERVER, custom_service
from borealis_operator.api.services import CUSTOM, CustomEndpoint, Service
from borealis_operator.plan.access.services import ensure_service
from borealis_operator.plan.access.tls.assessment import TlsAssessment
from borealis_operator.plan.actions import Action, Delete
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts
from borealis_operator.render.endpoints import ENDPOINT_KINDS, render_service
from borealis_operator.render.secrets import service_host

CUSTOM_READY: Final = "CustomEndpointsReady"
CUSTOM_PENDING: Final = "Creating"


def custom_endpoint_steps(facts: Facts) -> Iterator[Action]:
    """Create or update the Services of custom endpoints, and delete the Service and EndpointSlice of removed ones."""
    cluster = facts.cluster
    wanted = [custom_service(cluster.name, each.name) for each in cluster.spec.custom_endpoints]
    for (kind, name), live in sorted(facts.objects.items()):
        if kind in ENDPOINT_KINDS and name.startswith(custom_service(cluster.name, "")) and name not in wanted:
            yield Delete(kind=kind, name=name, uid=live["metadata"]["uid"])
    for name in wanted:
        yield from ensure_service(facts, render_service(cluster, name, Service()))


def render_custom_endpoints(facts: Facts) -> list[dict[str, Any]] | None:
    """Return `status.customEndpoints`, or None if there are no custom endpoints.

    The entries repeat the endpoints' settings, which the operator falls back on if the spec becomes invalid.
    """
    cluster = facts.cluster
    return [
        {
            **each.to_spec(),
            "endpoint": service_host(cluster, custom_service(cluster.name, each.name)),
            "members": _list_members(facts, each),
        }
        for each in cluster.spec.custom_endpoints
    ] or None


def custom_endpoint_conditions(tls: TlsAssessment) -> Iterator[Condition]:
    """Yield the CustomEndpointsReady condition, if the spec has custom endpoints."""
    facts = tls.facts
    endpoints = tls.facts.cluster.spec.custom_endpoints
    if not endpoints:
        return
    if pending := _describe_pending(tls):
        yield condition(CUSTOM_READY, False, CUSTOM_PENDING, pending)
    elif empty := [each for each in endpoints if not _list_members(facts, each)]:
        problem = f"no member of {', '.join(each.name for each in empty)} serves, so connections are refused"
        remedy = _describe_unknown(facts, empty) or (
            "add a reader, name other members, or set endpointType to ANY if the member is the writer"
        )
        yield condition(CUSTOM_READY, False, "NoMembers", f"{CUSTOM}: {problem}; {remedy}")
    elif unknown := _describe_unknown(facts, endpoints):
        yield condition(CUSTOM_READY, False, "UnknownMember", f"{CUSTOM}: {unknown}")
    else:
        yield condition(CUSTOM_READY, True, "Ready", "every custom endpoint leads to an instance")


def _describe_unknown(facts: Facts, endpoints: Iterable[CustomEndpoint]) -> str:
    """Return an error message for static members that are not DBInstances of the cluster; empty if none."""
    unknown = {name for each in endpoints for name in each.static} - {instance.name for instance in facts.instances}
    problem = f"staticMembers has {', '.join(sorted(unknown))}, and the cluster has no such DBInstance"
    return f"{problem}; create it, or correct the name" if unknown else ""


def _describe_pending(tls: TlsAssessment) -> str:
    """Describe what a new custom endpoint is waiting for, or return "". Routine certificate renewals are ignored."""
    facts = tls.facts
    cluster = tls.facts.cluster
    names = [custom_service(cluster.name, each.name) for each in cluster.spec.custom_endpoints]
    if missing := [name for name in names if not all(facts.live(kind, name) for kind in ENDPOINT_KINDS)]:
        return (
            f"the Service and EndpointSlice of {', '.join(missing)} are being created; if that lasts, see "
            "condition Reconciled"
        )
    if cluster.status.condition(CUSTOM_READY).reason != CUSTOM_PENDING:
        return ""
    late = any(SERVER in holder.lacks and holder.pod.answers and not holder.is_older for holder in tls.holders)
    if late or tls.is_misnamed:
        return "the instances are getting a certificate with the new names"
    empty = [each for each in cluster.spec.custom_endpoints if not _list_members(facts, each)]
    starting = (pod for pod in facts.instance_pods if not pod.serves(Role.READER, Role.WRITER))
    return next((f"{e.name} waits for {p.name} to serve" for p in starting for e in empty if e.admits(p.instance)), "")


def _list_members(facts: Facts, endpoint: CustomEndpoint) -> list[str]:
    """Return the names of the DBInstances in the endpoint's live EndpointSlice."""
    live = facts.live("EndpointSlice", custom_service(facts.cluster.name, endpoint.name))
    addresses = read_slice(live)[0] if live else ()
    return sorted({pod.instance for pod in facts.instance_pods if pod.ip in addresses and not pod.over})
