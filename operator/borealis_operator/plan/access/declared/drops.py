"""Decide whether deleting a Database or DatabaseRole object drops the database or role in SQL.

Invariant: nothing is dropped while a live object declares it. Users rename an object by creating a new one and deleting
the old one, in either order. A drop therefore waits GRACE_S seconds, in case a new object with the same SQL name
appears.
"""

from typing import Final

from borealis_operator.api.declared import DROPS, Declaration
from borealis_operator.plan.facts import Facts

GRACE_S: Final = 20.0


def find_drop_time(facts: Facts, declaration: Declaration) -> float | None:
    """Return when to drop the SQL database or role of a deleted Database or DatabaseRole; None if it is retained."""
    if declaration.deleted is None or not declaration.drops or DROPS not in declaration.finalizers:
        return None
    if facts.is_secondary:  # the drop would otherwise wait for a failover, which may come months later
        return None
    if _is_redirected(declaration) or _has_successor(facts, declaration):
        return None
    return declaration.deleted + GRACE_S


def _is_redirected(declaration: Declaration) -> bool:
    """Return whether the spec now names a different cluster or SQL name than the one recorded in the status."""
    managed_cluster = declaration.status.get("clusterName", declaration.cluster)
    managed_name = declaration.status.get("name", declaration.sql_name)
    return (managed_cluster, managed_name) != (declaration.cluster, declaration.sql_name)


def _has_successor(facts: Facts, declaration: Declaration) -> bool:
    """Return whether another Database or DatabaseRole names the same SQL database or role as `declaration`.

    Objects that are being deleted do not count, but objects with an invalid spec do.
    """
    return any(
        (each.kind, each.sql_name) == (declaration.kind, declaration.sql_name)
        for each in facts.declarations
        if not each.deleting
    )
