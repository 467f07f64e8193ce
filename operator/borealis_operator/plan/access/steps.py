"""Steps of a pass for the access of applications: NetworkPolicy, certificates, Secrets, Services, the database."""

from collections.abc import Iterator

from borealis_operator.api.fields import section
from borealis_operator.api.names import master_name
from borealis_operator.plan.access.assessment import AccessAssessment
from borealis_operator.plan.access.custom_endpoints import custom_endpoint_steps
from borealis_operator.plan.access.instance_endpoints import find_published, instance_endpoint_steps
from borealis_operator.plan.access.network_policy import policy_steps
from borealis_operator.plan.access.services import service_steps
from borealis_operator.plan.access.tls.steps import tls_steps
from borealis_operator.plan.actions import Action, MakeMaster, Patch, SetDatabase
from borealis_operator.plan.ensure import ensure_object
from borealis_operator.render.secrets import PROXY_URI, render_master


def access_steps(a: AccessAssessment) -> Iterator[Action]:
    """Make what must exist before the first pod: NetworkPolicy, certificates, master Secret and Services."""
    facts, cluster = a.facts, a.facts.cluster
    yield from policy_steps(facts)
    yield from tls_steps(a.tls)
    if a.password:
        instances = list(find_published(facts, a.named).values())
        yield from ensure_object(facts, render_master(cluster, a.password, a.tls.published, instances, a.proxy.host))
        if not a.proxy.host and PROXY_URI in section(facts.live("Secret", master_name(cluster.name)) or {}, "data"):
            yield Patch(kind="Secret", name=master_name(cluster.name), body={"data": {PROXY_URI: None}})
    elif not cluster.spec.master_secret and not facts.live("Secret", master_name(cluster.name)):
        yield MakeMaster(cluster=cluster)
    yield from service_steps(facts)


def further_service_steps(a: AccessAssessment) -> Iterator[Action]:
    """Keep the Services of custom endpoints and instances. They come last, so that their refusal hides no other one."""
    yield from custom_endpoint_steps(a.facts)
    yield from instance_endpoint_steps(a.facts, a.named)


def database_steps(a: AccessAssessment) -> Iterator[Action]:
    """Have the writer make roles, password, first database and extensions as specified, if they are not yet."""
    status = a.facts.writer.instance_status if a.facts.writer else None
    if a.facts.writer and a.database and not a.database_set and not (status and status.held):
        yield SetDatabase(pod=a.facts.writer, database=a.database)
