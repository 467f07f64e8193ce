"""Plan the certificate actions: the CA rollover, the certificate Secrets, and prompting kubelets to refresh them."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from borealis_operator.api.fields import Manifest, section
from borealis_operator.api.names import GROUP, TLS_ROLES, ca_name, server_ca_name, tls_name
from borealis_operator.plan.access.tls.assessment import TlsAssessment
from borealis_operator.plan.access.tls.rollover import AddSuccessor, decide_rollover
from borealis_operator.plan.access.tls.server_secret import find_hosts, has_root
from borealis_operator.plan.actions import (
    Action,
    Announce,
    Create,
    InOrder,
    MakeCertificates,
    MakeSuccessor,
    Patch,
    Replace,
)
from borealis_operator.plan.facts import Facts
from borealis_operator.render.certificates import render_authorities, render_leaf, render_replacement, render_server_ca
from borealis_operator.render.objects import rfc3339

PROMPT_S: Final = 15  # seconds after which a pod that answers is prompted again


def tls_steps(a: TlsAssessment) -> Iterator[Action]:
    """Move the certificate Secrets one step towards their desired state. A new cluster gets all in one action."""
    facts = a.facts
    cluster = a.facts.cluster
    changed_at = int(facts.now) if facts.pods else 0
    if a.published:  # first, for applications must know an authority before a server shows its certificate
        users = a.users_leaf
        hosts, system_roots = (find_hosts(users), not has_root(users)) if users else ((), False)
        yield from _ensure_secret(facts, render_server_ca(cluster, a.published, hosts, system_roots=system_roots))
    for role, leaf in a.rewrites.items():
        yield _write_secret(facts, render_leaf(cluster, role, replace(leaf, changed_at=changed_at)))
    for roles in _group_issues(a):
        names = (ca_name(cluster.name), *(tls_name(cluster.name, role) for role in roles))
        live = {name: secret for name in names if (secret := facts.live("Secret", name))}
        yield MakeCertificates(
            cluster=cluster,
            roles=roles,
            hosts=a.hosts,
            authorities=a.authorities,
            spec=a.spec,
            changed_at=changed_at,
            live=live,
        )
    yield from _rollover_steps(a)
    yield from _prompt_kubelets(a)


def _group_issues(a: TlsAssessment) -> Iterator[tuple[str, ...]]:
    """Yield the certificates to issue now, named by their holders' TLS roles, in groups that are issued together.

    A new cluster's certificates form one group. Later, each certificate has its own, so that the API server's rejection
    of one Secret does not block the other certificates.
    """
    if a.authorities.signer:
        yield from ((role,) for role in a.due)
    elif not a.authorities.trusted:
        yield a.due
    elif not a.reloads and not a.authorities.successor:  # the executor reports that these cannot be issued
        yield from ((role,) for role in TLS_ROLES if not a.facts.live("Secret", tls_name(a.facts.cluster.name, role)))


def _rollover_steps(a: TlsAssessment) -> Iterator[Action]:
    facts = a.facts
    cluster = a.facts.cluster
    before = a.authorities
    if not before.trusted or not (before.signer or before.successor or a.reloads):
        return  # nothing is in use, or older pods would never trust an authority in place of the lost one
    timing = a.timing
    lifetime_s = a.spec.authority_lifetime_s
    after = decide_rollover(before, timing, lifetime_s=lifetime_s, in_force=a.in_force, now=facts.now)
    if isinstance(after, AddSuccessor):
        live = facts.live("Secret", ca_name(cluster.name))
        yield MakeSuccessor(cluster=cluster, authorities=before, lifetime_s=lifetime_s, live=live)
    elif after != before:
        events = list[Announce]()
        public = server_ca_name(cluster.name)
        if after.trusted_at != before.trusted_at and after.successor:
            begins = rfc3339(timing.signs_at(after.trusted_at))
            message = f"a new authority signs from {begins}; until then, give clients the ca.crt of Secret {public!r}"
            events.append(Announce(reason="AuthorityPublished", message=message))
        elif after.signer != before.signer:
            message = f"the new authority signs all certificates; clients need the ca.crt of Secret {public!r}"
            events.append(Announce(reason="AuthorityReplaced", message=message))
        yield InOrder(parts=(_write_secret(facts, render_authorities(cluster, after)), *events))


def _prompt_kubelets(a: TlsAssessment) -> Iterator[Patch]:
    """Change an annotation on each pod with an outdated Secret, which makes its kubelet refresh the mount immediately.

    The annotation may reach the kubelet before the new Secret does, so this is repeated.
    """
    key = f"certificates.{GROUP}/{a.facts.cluster.name}"  # a clone's pod has certificates of several clusters
    for holder in a.holders:
        if holder.is_older or not (holder.missed_change or (holder.pod.answers and holder.changed_at)):
            continue
        repeats = max(int(a.facts.now) - holder.changed_at, 0) // PROMPT_S if holder.pod.answers else 0
        value = "-".join((*(holder.leaves[role].digest for role in holder.lacks), str(repeats)))
        if section(holder.live, "metadata", "annotations").get(key) != value:
            yield Patch(
                kind="Pod", name=holder.pod.name, body={"metadata": {"annotations": {key: value}}}, optional=True
            )


def _ensure_secret(facts: Facts, secret: Manifest) -> Iterator[Action]:
    if (facts.live("Secret", secret["metadata"]["name"]) or {}).get("data") != secret["data"]:
        yield _write_secret(facts, secret)


def _write_secret(facts: Facts, secret: Manifest) -> Create | Replace:
    live = facts.live("Secret", secret["metadata"]["name"])
    return Replace(manifest=render_replacement(secret, live)) if live else Create(manifest=secret)
