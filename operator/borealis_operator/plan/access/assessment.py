"""Assess client access once per pass: the effective master password, and whether the database has applied it."""

from dataclasses import dataclass

from borealis_engine.contract.status import DatabaseSpec

from borealis_operator.plan.access.declared.assessment import Judged, judge_declarations
from borealis_operator.plan.access.inherited_password import choose_recipient, decide_fingerprint
from borealis_operator.plan.access.instance_endpoints import list_named
from borealis_operator.plan.access.password import master_password
from borealis_operator.plan.access.proxy.assessment import ProxyAssessment, assess_proxy
from borealis_operator.plan.access.reader_lag import LaggingReader, find_lagging
from borealis_operator.plan.access.tls.assessment import TlsAssessment, assess_tls
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.assessment import InstancesAssessment
from borealis_operator.render.secrets import render_database


@dataclass(frozen=True, slots=True, kw_only=True)
class AccessAssessment:
    """The state of client access in one pass: password, TLS, proxy, endpoints, databases and roles."""

    facts: Facts
    instances: InstancesAssessment
    password: str  # of the master user; empty until there is one
    tls: TlsAssessment
    proxy: ProxyAssessment
    named: tuple[str, ...]  # the DBInstances that get a Service
    lagging: tuple[LaggingReader, ...]
    database: DatabaseSpec | None  # roles, password, first database and extensions; None without a recipient
    digest: str  # that `database` has, or would have
    declared: tuple[Judged, ...]
    recipient: Pod | None  # the instance to which `database` is sent
    fingerprint: str  # of a password that no writer may set; empty if there is none

    @property
    def database_set(self) -> bool:
        """Whether the writer reports that it has applied the desired roles, databases and extensions."""
        writer = self.facts.writer.instance_status if self.facts.writer else None
        return writer is not None and self.database is not None and writer.database == self.database.digest

    @property
    def delivered(self) -> bool:
        """Whether the desired roles, databases and master password need not be sent to an instance again.

        That is the case once the writer has applied them. In a secondary region, it is the case once a reader has
        received the master password to verify.
        """
        status = self.recipient.instance_status if self.recipient else None
        if status is None or self.database is None:
            return False
        checks = not self.database.inherited or not status.password or status.password.digest == self.database.digest
        return checks and (self.database_set or self.recipient is not self.facts.writer)

    @property
    def password_matches(self) -> bool | None:
        """Whether the master user's password in the database is `password`; None if no instance has reported."""
        status = self.recipient.instance_status if self.recipient else None
        if status is None or not self.delivered:
            return None
        return status.password.matches if self.fingerprint and status.password else True


def assess_access(instances: InstancesAssessment) -> AccessAssessment:
    """Assess the master password, certificates, proxy, and desired roles and databases for this reconcile pass."""
    facts = instances.facts
    password = master_password(facts)
    named = list_named(instances)
    recipient = choose_recipient(facts)
    fingerprint = decide_fingerprint(facts, password)
    tls = assess_tls(facts, named)
    proxy = assess_proxy(instances, tls)
    declared = tuple(judge_declarations(facts))
    entries = [(each.entry, each.declaration.extensions) for each in declared if each.entry]
    database = render_database(
        facts.cluster,
        password,
        proxy.password,
        inherited=bool(fingerprint),
        declared=[entry for entry, _ in entries],
        more={entry.name: extensions for entry, extensions in entries if extensions and not entry.drop},
    )
    return AccessAssessment(
        facts=facts,
        instances=instances,
        password=password,
        tls=tls,
        proxy=proxy,
        named=named,
        lagging=find_lagging(facts),
        database=database if recipient and password else None,
        digest=database.digest,
        declared=declared,
        recipient=recipient,
        fingerprint=fingerprint,
    )
