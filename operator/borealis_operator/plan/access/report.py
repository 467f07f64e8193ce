"""Collect the status conditions about client access. `cluster.condition_events` posts Events for their changes."""

from collections.abc import Iterator
from typing import Final

from borealis_operator.plan.access.assessment import AccessAssessment
from borealis_operator.plan.access.custom_endpoints import custom_endpoint_conditions
from borealis_operator.plan.access.declared.vanished import vanished_conditions
from borealis_operator.plan.access.extensions import extensions_conditions
from borealis_operator.plan.access.password import password_condition
from borealis_operator.plan.access.proxy.report import proxy_conditions
from borealis_operator.plan.access.reader_lag import lag_conditions
from borealis_operator.plan.access.tls.report import tls_conditions
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts

CURRENT: Final = "CollationsCurrent"


def access_conditions(a: AccessAssessment) -> Iterator[Condition]:
    """Yield the conditions for the password, databases, extensions, collations, certificates, proxy and endpoints."""
    yield password_condition(a.facts, matches=a.password_matches)
    yield from vanished_conditions(a.facts)
    yield from extensions_conditions(a.facts)
    yield from collations_conditions(a.facts)
    yield from tls_conditions(a.tls)
    yield from proxy_conditions(a.proxy)
    yield from lag_conditions(a.facts, a.lagging)
    yield from custom_endpoint_conditions(a.tls)


def collations_conditions(facts: Facts) -> Iterator[Condition]:
    """Yield CollationsCurrent=False if the writer reports outdated collations."""
    writer = facts.writer.instance_status if facts.writer else None
    if writer and writer.collations:
        message = f"indexes on text may miss rows with the libraries of this image: {'; '.join(writer.collations)}"
        yield condition(CURRENT, False, "VersionMismatch", message)
