"""Plan the actions for client access: the NetworkPolicy, certificates, Secrets, Services and database setup."""

from collections.abc import Iterator

from borealis_operator.api.clients import FIELD
from borealis_operator.api.fields import section
from borealis_operator.api.labels import is_owned
from borealis_operator.api.names import master_name
from borealis_operator.plan.access.assessment import AccessAssessment
from borealis_operator.plan.access.custom_endpoints import custom_endpoint_steps
from borealis_operator.plan.access.instance_endpoints import find_published, instance_endpoint_steps
from borealis_operator.plan.access.services import service_steps
from borealis_operator.plan.access.tls.steps import tls_steps
from borealis_operator.plan.actions import Action, Apply, Create, Delete, MakeMaster, Patch, SetDatabase
from borealis_operator.plan.ensure import ensure_object
from borealis_operator.plan.facts import Facts
from borealis_operator.render.policies import POLICY, policy_name, render_policy
from borealis_operator.render.secrets import INHERITED, PROXY_URI, render_master, render_secret


def access_steps(a: AccessAssessment) -> Iterator[Action]:
    """Create the objects needed before the first pod: NetworkPolicy, certificates, master Secret and Services."""
    facts = a.facts
    cluster = a.facts.cluster
    yield from _keep_network_policy(facts)
    yield from tls_steps(a.tls)
    if a.password:
        yield from _keep_master_secret(a)
    elif not cluster.spec.master_secret and not facts.live("Secret", master_name(cluster.name)):
        yield MakeMaster(cluster=cluster)
    yield from service_steps(facts)


def _keep_network_policy(facts: Facts) -> Iterator[Action]:
    """Maintain the NetworkPolicy if the chart sets `networkPolicies.enabled`; otherwise delete it.

    The chart enables it by giving the operator the selector of its own pods.

    While `spec.allowedClients` cannot be read, an existing policy stays as it is, and a new one admits no client.
    """
    cluster = facts.cluster
    operator = facts.operator_peer
    live = facts.live(POLICY, policy_name(cluster.name))
    if operator is None:
        if live and is_owned(live, cluster.uid):
            yield Delete(kind=POLICY, name=live["metadata"]["name"], uid=live["metadata"]["uid"])
        return
    unread = any(fault.field == FIELD for fault in facts.faults)
    wanted = render_policy(cluster, operator, () if unread else cluster.spec.clients)
    if live is None:
        yield Create(manifest=wanted)
    elif not unread and live.get("spec") != wanted["spec"]:  # exact comparison: an extra peer is a security hole
        yield Apply(manifest=wanted)


def _keep_master_secret(a: AccessAssessment) -> Iterator[Action]:
    """Create or update the Secret with which applications connect as the master user.

    In a secondary region, the Secret also gets a hash that marks its password as possibly stale. The hash is removed
    once a writer has confirmed that the database has this password.
    """
    facts = a.facts
    name = master_name(a.facts.cluster.name)
    instances = list(find_published(facts, a.named).values())
    wanted = render_master(facts.cluster, a.password, a.tls.published, instances, a.proxy.host)
    if a.fingerprint and not (a.recipient is facts.writer and a.password_matches):
        wanted["data"] |= render_secret(facts.cluster, name, {INHERITED: a.fingerprint})["data"]
    yield from ensure_object(facts, wanted)
    present = section(facts.live("Secret", name) or {}, "data")
    if stale := [key for key in (PROXY_URI, INHERITED) if key in present and key not in wanted["data"]]:
        yield Patch(kind="Secret", name=name, body={"data": dict.fromkeys(stale)})


def further_service_steps(a: AccessAssessment) -> Iterator[Action]:
    """Maintain the Services of custom endpoints and of individual instances.

    These Services are written last. A reconcile pass reports only its first rejected write, so an error here would
    otherwise hide a more important one.
    """
    yield from custom_endpoint_steps(a.facts)
    yield from instance_endpoint_steps(a.facts, a.named)


def database_steps(a: AccessAssessment) -> Iterator[Action]:
    """Send the desired roles, databases, extensions and master password to the writer, which applies them.

    A secondary region has no writer. There they go to a reader, which only checks the password.
    """
    status = a.recipient.instance_status if a.recipient else None
    if a.recipient and a.database and not a.delivered and not (status and status.held):
        yield SetDatabase(pod=a.recipient, database=a.database)
