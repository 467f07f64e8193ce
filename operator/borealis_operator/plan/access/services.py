"""Keep the Services of the writer and reader endpoints as `spec.services` says. Others' annotations stay."""

from collections.abc import Iterator

from borealis_operator.api.fields import Manifest, section
from borealis_operator.api.names import reader_service, writer_service
from borealis_operator.api.services import FIELD, Service
from borealis_operator.plan.actions import Action, Create, Patch
from borealis_operator.plan.ensure import holds
from borealis_operator.plan.facts import Facts
from borealis_operator.render.endpoints import ANNOTATION_ASKED, render_service


def service_steps(facts: Facts) -> Iterator[Action]:
    """Create or correct both Services."""
    cluster = facts.cluster
    yield from _keep_service(facts, writer_service(cluster.name), cluster.spec.writer_service)
    yield from _keep_service(facts, reader_service(cluster.name), cluster.spec.reader_service)


def _keep_service(facts: Facts, name: str, asked: Service) -> Iterator[Action]:
    """While `spec.services` has a fault, a Service stays as it is, and a new one is not exposed.

    The wrong field may hold the annotation that keeps a load balancer internal.
    """
    unread = any(field.startswith(FIELD) for field in facts.cluster.wrong_fields)
    if not (unread and facts.live("Service", name)):
        yield from ensure_service(facts, render_service(facts.cluster, name, Service() if unread else asked))


def ensure_service(facts: Facts, wanted: Manifest) -> Iterator[Action]:
    """Create or correct a Service. A change is a patch, which also takes away a port that another client has added."""
    name = wanted["metadata"]["name"]
    if (live := facts.live("Service", name)) is None:
        yield Create(manifest=wanted)
        return
    before, now = section(live, "metadata", "annotations"), section(wanted, "metadata", "annotations")
    ours = (ANNOTATION_ASKED, *before.get(ANNOTATION_ASKED, "").split(","))
    dropped = {key: None for key in ours if key in before and key not in now}
    if dropped or not holds(live, wanted):
        metadata = {**wanted["metadata"], "annotations": {**dropped, **now}}
        yield Patch(kind="Service", name=name, body={"metadata": metadata, "spec": wanted["spec"]})
