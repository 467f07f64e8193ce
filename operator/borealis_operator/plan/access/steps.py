"""Steps of a pass for the access of applications: NetworkPolicy, certificates, Secrets, Services, the database."""

from collections.abc import Iterator

from borealis_engine.contract.names import ROLE_GUEST

from borealis_operator.api.names import (
    SERVER,
    TLS_ROLES,
    ca_name,
    master_name,
    reader_service,
    tls_name,
    writer_service,
)
from borealis_operator.plan.access.assessment import AccessAssessment
from borealis_operator.plan.access.network_policy import policy_steps
from borealis_operator.plan.actions import Action, MakeCertificates, MakeMaster, SetDatabase
from borealis_operator.plan.ensure import ensure_object
from borealis_operator.plan.facts import Facts
from borealis_operator.render.endpoints import render_service
from borealis_operator.render.secrets import render_master, render_server_ca


def access_steps(a: AccessAssessment) -> Iterator[Action]:
    """Make what must exist before the first pod: NetworkPolicy, certificates, master Secret and Services."""
    facts, cluster = a.facts, a.facts.cluster
    yield from policy_steps(facts)
    missing = tuple(r for r in TLS_ROLES if not facts.live("Secret", tls_name(cluster.name, r)))
    if missing:
        yield _make_certificates(facts, missing)
    if a.password:
        yield from ensure_object(facts, render_master(cluster, a.password, a.authority))
    elif not cluster.spec.master_secret and not facts.live("Secret", master_name(cluster.name)):
        yield MakeMaster(cluster=cluster)
    for name in (writer_service(cluster.name), reader_service(cluster.name)):
        yield from ensure_object(facts, render_service(cluster, name))


def _make_certificates(facts: Facts, roles: tuple[str, ...]) -> MakeCertificates:
    name = facts.cluster.name
    in_use = any(facts.live("Secret", tls_name(name, role)) for role in TLS_ROLES)
    return MakeCertificates(
        cluster=facts.cluster, roles=roles, authority=facts.live("Secret", ca_name(name)), in_use=in_use
    )


def client_tls_steps(a: AccessAssessment) -> Iterator[Action]:
    """Make what clients need for TLS: PostgreSQL's own certificate, and a Secret of the authority to check it by.

    Nothing else waits for it: pods that are made before it exists go without.
    """
    if a.authority and not a.facts.live("Secret", tls_name(a.facts.cluster.name, SERVER)):
        yield _make_certificates(a.facts, (SERVER,))
    if a.authority:
        yield from ensure_object(a.facts, render_server_ca(a.facts.cluster, a.authority))


def guest_steps(facts: Facts) -> Iterator[Action]:
    """Make the certificate by which clones read the volume. Nothing of this cluster waits for it."""
    name = facts.cluster.name
    if facts.live("Secret", ca_name(name)) and not facts.live("Secret", tls_name(name, ROLE_GUEST)):
        yield _make_certificates(facts, (ROLE_GUEST,))


def database_steps(a: AccessAssessment) -> Iterator[Action]:
    """Have the writer make roles, password, first database and extensions as specified, if they are not yet."""
    if a.facts.writer and a.database and not a.database_set:
        yield SetDatabase(pod=a.facts.writer, database=a.database)
