"""A cluster's databases, its declared roles, and its replication slots."""

from datetime import UTC, datetime

from borealis_engine.contract.dbcluster.conditions import ConditionType, read_condition
from borealis_engine.contract.engines import POSTGRESQL
from borealis_engine.contract.statistics import STATISTICS, StatisticsReport

from borealis_manage.console.pages.dangers import OF_DATABASES, list_dangers
from borealis_manage.console.rendering import word
from borealis_manage.console.visit import Page, Visit
from borealis_manage.errors import CommandError, NotInstalled, RequestFailed, Unavailable
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters, declarations, pods
from borealis_manage.operations.status.assembly import assemble
from borealis_manage.operations.status.load import NO_SUCH_PATH
from borealis_manage.operations.status.observation import Observation
from borealis_manage.operations.waiting import FOR_THE_OPERATOR


def show_declared(visit: Visit) -> Page:
    """Show the page that lists a cluster's databases, DatabaseRoles and replication slots.

    A database is listed if it exists on the server, or if a Database object declares it.
    """
    overview = assemble(Observation(now=datetime.now(UTC), cluster=visit.cluster))
    databases, roles = (
        [_summarize(each) for each in declarations.list_declared(visit.client, kind, visit.name)]
        for kind in (declarations.DATABASE, declarations.ROLE)
    )
    rows: dict[str, Object] = {each["name"]: {"size": None, "declared": each} for each in databases}
    notes = list[str]()
    try:
        report = _read_database_sizes(visit.client, visit.cluster)
    except CommandError as error:
        notes.append(f"Only declared databases are listed, without their sizes: {word(error)}")
    else:
        existing = {
            each.name: {"declared": None, **rows.pop(each.name, {}), "size": each.size} for each in report.databases
        }
        rows = existing | rows
        if report.more_databases:
            notes.append(f"{report.more_databases} smaller databases are listed only if they are declared.")
    shown = {
        "databases": rows,
        "notes": notes,
        "roles": roles,
        "slots": overview.replication_slots,
        "has_writer": bool(overview.writer),
        "is_postgres": clusters.engine_of(visit.cluster) is POSTGRESQL,
        "dangers": list_dangers(visit.cluster, OF_DATABASES),
    }
    return Page("declared.html", shown)


def _read_database_sizes(client: ApiClient, cluster: Object) -> StatisticsReport:
    """Return the statistics report with the database sizes, or raise CommandError. Needs `get` on pods/proxy."""
    clusters.require_running(cluster)
    role = "reader" if clusters.is_secondary(cluster) else "writer"
    asked = next((pod for pod in pods.list_instance_pods(client, cluster) if pods.label(pod, pods.ROLE) == role), None)
    if asked is None:
        raise Unavailable(f"there is no {role} to list them")
    try:
        report = StatisticsReport.from_json("".join(pods.read_probe(client, asked, STATISTICS)))
    except RequestFailed as error:
        if NO_SUCH_PATH in str(error):
            raise Unavailable(f"the {role} runs an older release", remedy="it needs a newer engine image") from error
        raise
    except (TypeError, ValueError) as error:
        raise NotInstalled(f"cannot read the {role}'s answer ({error})", remedy="install a newer command") from error
    if report.figures is None and not report.databases:
        raise Unavailable(f"the {role} has not listed them yet, or spec.monitoring.enabled is false")
    return report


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
