"""A cluster's declared databases and roles, and its replication slots."""

from datetime import UTC, datetime

from borealis_engine.contract.dbcluster.conditions import ConditionType, read_condition

from borealis_manage.console.visit import Page, Visit
from borealis_manage.kube.client import Object
from borealis_manage.operations import declarations
from borealis_manage.operations.status.assembly import assemble
from borealis_manage.operations.status.observation import Observation
from borealis_manage.operations.waiting import FOR_THE_OPERATOR


def show_declared(visit: Visit) -> Page:
    """Show the Databases, the DatabaseRoles and the slots."""
    overview = assemble(Observation(now=datetime.now(UTC), cluster=visit.cluster))
    databases, roles = (
        [_summarize(each) for each in declarations.list_declared(visit.client, kind, visit.name)]
        for kind in (declarations.DATABASE, declarations.ROLE)
    )
    return Page("declared.html", {"databases": databases, "roles": roles, "slots": overview.replication_slots})


def _summarize(declared: Object) -> Object:
    spec = declared["spec"]
    ready = read_condition(declared, ConditionType.READY)
    details = [each["name"] for each in spec.get("extensions", ())]
    details += [f"{each['access']} on {each['database']}" for each in spec.get("grants", ())]
    return {
        "name": declarations.name_in_sql(declared),
        "is_ready": ready.is_true,
        "message": ready.message or FOR_THE_OPERATOR,
        "details": ", ".join(details),
    }
