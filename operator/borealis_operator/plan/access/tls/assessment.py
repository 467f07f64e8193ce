"""Assess a cluster's certificates once per pass: the actual and desired Secrets, and what the pods have loaded."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Final

from borealis_engine.contract.certificates import CA_FILE
from borealis_engine.contract.engines import POSTGRESQL
from borealis_engine.contract.names import ROLE_GUEST

from borealis_operator.api.fields import span_seconds
from borealis_operator.api.live import read_secret
from borealis_operator.api.names import (
    SERVER,
    TLS_ROLES,
    ca_name,
    instance_name,
    instance_service,
    proxy_service,
    server_ca_name,
    tls_name,
)
from borealis_operator.api.tls.authorities import Authorities, read_authorities
from borealis_operator.api.tls.leaf import Leaf, read_leaf
from borealis_operator.api.tls.pem import is_signed_by, join_certificates, read_certificates
from borealis_operator.api.tls.spec import LONGEST_AUTHORITY, LONGEST_LEAF, SERVER_SECRET, TlsSpec
from borealis_operator.plan.access.tls.holders import Holder, find_holders
from borealis_operator.plan.access.tls.rollover import LAST, NOTICE, Timing, is_due
from borealis_operator.plan.access.tls.server_secret import (
    Unusable,
    check_channel_binding,
    find_hosts,
    find_roots,
    read_server_secret,
)
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.quota import LIMIT
from borealis_operator.render.secrets import server_hosts

ROLES: Final = (*TLS_ROLES, SERVER, ROLE_GUEST)
UNRENEWED_S: Final = span_seconds(LONGEST_AUTHORITY)  # lifetime of all certificates while some pod cannot reload them


@dataclass(frozen=True, kw_only=True)
class TlsAssessment:
    """The actual and desired state of a cluster's certificates in one pass."""

    facts: Facts
    authorities: Authorities
    leaves: Mapping[str, Leaf]  # by role; without those whose Secret is missing or damaged
    hosts: tuple[str, ...]  # for which the operator's certificate for the servers is to be valid
    holders: tuple[Holder, ...]
    reloads: bool  # False if some pod may read its certificates only at startup
    users_leaf: Leaf | None  # the user's certificate that servers are to show; None: they show one of the operator
    unusable: Unusable | None  # what is wrong with the Secret that the spec names

    @cached_property
    def spec(self) -> TlsSpec:
        """`spec.tls` with the certificate lifetimes that are in effect.

        The lifetimes are ten years while any pod runs an older release that cannot reload certificates.
        """
        spec = self.facts.cluster.spec.tls
        return spec if self.reloads else replace(spec, leaf_lifetime_s=UNRENEWED_S, authority_lifetime_s=UNRENEWED_S)

    @cached_property
    def own_roles(self) -> tuple[str, ...]:
        """The kinds of certificate that the operator issues, such as those for storage nodes and for instances.

        The server certificate for SQL clients is excluded if the user supplies it.
        """
        return tuple(role for role in ROLES if role != SERVER or self.users_leaf is None)

    @cached_property
    def due(self) -> tuple[str, ...]:
        """The kinds of certificate, such as those for storage nodes or instances, to issue or renew now."""
        renamed = (SERVER,) if self.is_misnamed else ()
        return tuple(role for role in self.own_roles if role in renamed or self._needs_issue(self.leaves.get(role)))

    @cached_property
    def is_misnamed(self) -> bool:
        """Whether the server certificate must be reissued because the cluster's host names have changed.

        This is False while any pod cannot reload certificates without a restart.
        """
        leaf = self.leaves.get(SERVER) if SERVER in self.own_roles and self.reloads else None
        return leaf is not None and set(find_hosts(leaf)) != set(self.hosts)

    @cached_property
    def rewrites(self) -> Mapping[str, Leaf]:
        """The new contents of the TLS Secrets that must be updated without issuing a certificate, by certificate role.

        Such an update changes the list of trusted CAs, or copies the user's own server certificate.
        """
        trusted = join_certificates(self.authorities.trusted)
        due = self.due if self.authorities.signer else ()
        own = (role for role in self.own_roles if role in self.leaves and role not in due)
        wanted = {role: replace(self.leaves[role], authorities=trusted) for role in own if trusted}
        wanted |= {SERVER: self.users_leaf} if self.users_leaf else {}
        return {role: leaf for role, leaf in wanted.items() if _essence(leaf) != _essence(self.leaves.get(role))}

    @cached_property
    def published(self) -> str:
        """The PEM bundle of CAs that applications should trust. A CA stays while any server may still use it."""
        users = [leaf for leaf in (self.users_leaf, self.leaves.get(SERVER)) if leaf and leaf.copy_of]
        roots = [root for leaf in users for root in find_roots(leaf)]
        if any(SERVER in holder.lacks and holder.missed_change for holder in self.holders):
            roots += (each for each in read_certificates(self._live_published) if self.facts.now < each.ends)
        return join_certificates((*self.authorities.trusted, *roots))

    @property
    def in_force(self) -> bool:
        """Whether all Secrets are up to date with the current CAs, and all pods have loaded them."""
        issued = not self.due if self.authorities.signer else all(role in self.leaves for role in ROLES)
        written = issued and not self.rewrites and self.published == self._live_published
        return written and not any(holder.lacks for holder in self.holders)

    @property
    def timing(self) -> Timing:
        """The schedule of a CA rollover: the notice period for the next CA, and by when it must start signing.

        If the current CA's key is lost, no certificate can be renewed with it. The deadline then follows from the
        expiry of the existing certificates.
        """
        spec = self.spec
        if signer := self.authorities.signer:
            shorter = min(spec.authority_lifetime_s, signer.certificate.lifetime_s)
            return Timing(notice_s=NOTICE * shorter, deadline=signer.certificate.time_with_left(LAST))
        deadline = min(self._usable_until(self.leaves.get(role)) for role in self.own_roles)
        return Timing(notice_s=NOTICE * min(spec.authority_lifetime_s, spec.leaf_lifetime_s), deadline=deadline)

    @cached_property
    def _live_published(self) -> str:
        return read_secret(self.facts.live("Secret", server_ca_name(self.facts.cluster.name)) or {}, CA_FILE)

    def _needs_issue(self, leaf: Leaf | None) -> bool:
        signer = self.authorities.signer
        now = self.facts.now
        if leaf is None or signer is None or not is_signed_by(leaf.pair.certificate, signer.certificate):
            return True
        return now < leaf.pair.certificate.begins or is_due(leaf.pair.certificate, self.spec.leaf_lifetime_s, now)

    def _usable_until(self, leaf: Leaf | None) -> float:
        if leaf is None:
            return 0.0
        own = leaf.pair.certificate
        issuer = next((each for each in self.authorities.trusted if is_signed_by(own, each)), None)
        return min(own.time_with_left(LAST), issuer.time_with_left(LAST)) if issuer else 0.0


def assess_tls(facts: Facts, instances: Sequence[str]) -> TlsAssessment:
    """Assess the cluster's certificates. `instances` are the DBInstances that get a Service.

    The server certificate includes the host names of all instances that the operator could create, so scaling does not
    reissue it.
    """
    name = facts.cluster.name
    named = (*(instance_name(name, number) for number in range(1, LIMIT + 1)), *instances)
    proxied = (proxy_service(name),) if facts.cluster.spec.proxy.enabled else ()
    leaves = {role: leaf for role in ROLES if (leaf := read_leaf(facts.live("Secret", tls_name(name, role)) or {}))}
    own = [leaf for role, leaf in leaves.items() if role != SERVER]  # that one may be the user's
    holders = find_holders(facts, leaves)
    users_leaf, unusable = _choose_users_leaf(facts, leaves.get(SERVER))
    return TlsAssessment(
        facts=facts,
        authorities=_find_authorities(facts, own),
        leaves=leaves,
        hosts=server_hosts(facts.cluster, (*(instance_service(name, each) for each in named), *proxied)),
        holders=holders,
        reloads=_all_reload(holders, own),
        users_leaf=users_leaf,
        unusable=unusable,
    )


def _find_authorities(facts: Facts, own: Sequence[Leaf]) -> Authorities:
    """Read the cluster's certificate authorities from the CA Secret.

    If that Secret is lost, the CAs in the pods' trust bundles are returned as retired: still trusted, but unable to
    sign.
    """
    found = read_authorities(facts.live("Secret", ca_name(facts.cluster.name)) or {}, facts.now)
    if found.signer or found.successor:
        return found
    trusted = {each for leaf in own for each in read_certificates(leaf.authorities) if facts.now < each.ends}
    return Authorities(retired=tuple(sorted(trusted)))


def _all_reload(holders: Sequence[Holder], own: Sequence[Leaf]) -> bool:
    """Return whether all pods run a release that can reload certificates without a restart.

    `holders` are the pods, and `own` the certificates that the operator has issued. A certificate gets more than the
    longest configurable lifetime only if some pod cannot reload it. So if such a certificate exists, the result is
    False until every pod has reported its status.
    """
    feared = any(leaf.pair.certificate.lifetime_s > span_seconds(LONGEST_LEAF) for leaf in own)
    unknown = not holders or any(holder.pod.agent.last is None for holder in holders)
    return not (feared and unknown) and not any(holder.is_older for holder in holders)


def _choose_users_leaf(facts: Facts, shown: Leaf | None) -> tuple[Leaf | None, Unusable | None]:
    """Return the server certificate that the user has supplied in a Secret, and the reason if it is unusable.

    `shown` is the certificate that clients currently get. It is returned in place of an unusable one, provided that it
    also came from the user.
    """
    name = facts.cluster.spec.tls.server_secret
    last_good = shown if shown and shown.copy_of else None
    if not name:
        return last_good if any(map(SERVER_SECRET.startswith, facts.cluster.wrong_fields)) else None, None
    found = read_server_secret(name, facts.user_secrets.get(name), facts.now)
    if isinstance(found, Leaf) and facts.cluster.spec.engine is POSTGRESQL:
        found = check_channel_binding(found) or found
    return (found, None) if isinstance(found, Leaf) else (last_good, found)


def _essence(leaf: Leaf | None) -> Leaf | None:
    return leaf and replace(leaf, changed_at=0)
