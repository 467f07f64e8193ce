"""Maintain one Service per DBInstance: a stable name that works without the operator.

A name is published only once the cluster owns its Service. Otherwise clients would send their passwords to an unrelated
Service.

See docs/design/operator.md#instance-services.
"""

from collections.abc import Iterator, Sequence

from borealis_operator.api.fields import section
from borealis_operator.api.names import LABEL_INSTANCE, has_own_slice, instance_service
from borealis_operator.plan.access.services import ensure_service
from borealis_operator.plan.actions import Action, Delete
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.assessment import InstancesAssessment
from borealis_operator.render.endpoints import render_instance_service
from borealis_operator.render.secrets import service_host


def list_named(a: InstancesAssessment) -> tuple[str, ...]:
    """Return the DBInstances that get a Service, the likeliest writer first: by promotion tier, then by name."""
    admitted = (each.instance for each in a.entitlements if not each.excess)
    return tuple(instance.name for instance in sorted(admitted, key=lambda i: (i.tier, i.name)))


def find_published(facts: Facts, named: Sequence[str]) -> dict[str, str]:
    """Map each DBInstance in `named` to the name of its Service, in order, skipping those without a Service yet."""
    services = {instance: instance_service(facts.cluster.name, instance) for instance in named}
    return {instance: service for instance, service in services.items() if facts.live("Service", service)}


def instance_endpoint_steps(facts: Facts, named: Sequence[str]) -> Iterator[Action]:
    """Create or update the Services of the DBInstances in `named`.

    Delete any other instance's Service once its last pod is gone.
    """
    cluster = facts.cluster
    staying = {*named, *(pod.instance for pod in facts.instance_pods)}
    for (kind, name), live in sorted(facts.objects.items()):
        if kind == "Service" and not has_own_slice(cluster.name, name):
            instance = section(live, "metadata", "labels").get(LABEL_INSTANCE)
            if instance and instance not in staying:
                yield Delete(kind=kind, name=name, uid=live["metadata"]["uid"])
    for instance in named:
        yield from ensure_service(facts, render_instance_service(cluster, instance))


def render_instance_endpoints(facts: Facts, named: Sequence[str]) -> list[dict[str, str]]:
    """Return `status.instanceEndpoints`, in the order of `named`."""
    published = find_published(facts, named)
    return [{"name": name, "endpoint": service_host(facts.cluster, service)} for name, service in published.items()]
