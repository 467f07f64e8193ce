"""Assess the access of applications once a pass: the password in force, and whether SQL has it."""

from dataclasses import dataclass

from borealis_engine.contract.status import DatabaseSpec

from borealis_operator.plan.access.instance_endpoints import list_named
from borealis_operator.plan.access.password import master_password
from borealis_operator.plan.access.proxy.assessment import ProxyAssessment, assess_proxy
from borealis_operator.plan.access.reader_lag import LaggingReader, find_lagging
from borealis_operator.plan.access.tls.assessment import TlsAssessment, assess_tls
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.assessment import InstancesAssessment
from borealis_operator.render.secrets import render_database


@dataclass(frozen=True, slots=True, kw_only=True)
class AccessAssessment:
    """All judgements of one pass on the access of applications."""

    facts: Facts
    instances: InstancesAssessment
    password: str  # of the master user; empty until there is one
    tls: TlsAssessment
    proxy: ProxyAssessment
    named: tuple[str, ...]  # the DBInstances that get a Service
    lagging: tuple[LaggingReader, ...]
    database: DatabaseSpec | None  # roles, password, first database and extensions; None until a writer can take them

    @property
    def database_set(self) -> bool:
        """Whether the writer reports that SQL is as `database` says."""
        writer = self.facts.writer.instance_status if self.facts.writer else None
        return writer is not None and self.database is not None and writer.database == self.database.digest


def assess_access(instances: InstancesAssessment) -> AccessAssessment:
    """Judge the password, the certificates and the database of a pass."""
    facts = instances.facts
    password, named = master_password(facts), list_named(instances)
    writer = facts.writer.instance_status if facts.writer else None
    ready = writer is not None and writer.ready and password
    tls = assess_tls(facts, named)
    proxy = assess_proxy(instances, tls)
    return AccessAssessment(
        facts=facts,
        instances=instances,
        password=password,
        tls=tls,
        proxy=proxy,
        named=named,
        lagging=find_lagging(facts),
        database=render_database(facts.cluster, password, proxy.password) if ready else None,
    )
