"""The list of clusters, and the overview of one."""

from dataclasses import dataclass
from datetime import UTC, datetime
from http import HTTPStatus
from typing import Final

from borealis_engine.contract.dbcluster.status import read_status

from borealis_manage.console.visit import Page, Visit
from borealis_manage.errors import RequestFailed
from borealis_manage.kube.client import Object
from borealis_manage.operations import clusters
from borealis_manage.operations.status.assembly import assemble
from borealis_manage.operations.status.observation import Observation, observe
from borealis_manage.operations.status.overview import Health, Overview

WORST_FIRST: Final = (Health.FAILED, Health.WARNING, Health.OK)


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """One row in the list of clusters."""

    name: str
    namespace: str
    health: Health
    overview: Overview | None  # None if its status cannot be read


def list_clusters(visit: Visit) -> Page:
    """Show the clusters of the chosen namespace, or else all that the user may list."""
    client = visit.client
    words = visit.given.get("search", "").lower().split()
    namespace = client.namespace if visit.given.get("namespace", "").strip() else ""
    note = ""
    try:
        found = clusters.list_clusters(client, everywhere=not namespace)
    except RequestFailed as error:
        if error.status != HTTPStatus.FORBIDDEN:
            raise
        namespace = client.namespace
        found, note = _list_own(visit)
    now = datetime.now(UTC)
    rows = [_summarize(each, now) for each in found]
    shown = [row for row in rows if all(word in _describe(row) for word in words)]
    shown.sort(key=lambda row: (WORST_FIRST.index(row.health), row.namespace, row.name))
    return Page("clusters.html", {"rows": shown, "count": len(rows), "namespace": namespace, "note": note})


def _list_own(visit: Visit) -> tuple[list[Object], str]:
    try:
        return clusters.list_clusters(visit.client), ""
    except RequestFailed as error:
        if error.status != HTTPStatus.FORBIDDEN:
            raise
        return [], f"You may not list the DBClusters of namespace {visit.client.namespace}. Enter one of your own."


def _summarize(cluster: Object, now: datetime) -> Row:
    own = cluster["metadata"]
    overview = None
    try:
        overview = assemble(Observation(now=now, cluster=cluster))
    except AttributeError, KeyError, TypeError, ValueError:  # one malformed status must not break the whole list
        return Row(name=own["name"], namespace=own["namespace"], health=Health.WARNING, overview=None)
    return Row(name=own["name"], namespace=own["namespace"], health=overview.health, overview=overview)


def _describe(row: Row) -> str:
    it = row.overview
    return f"{row.name} {row.namespace} {f'{it.engine} {it.engine_version} {it.status}' if it else ''}".lower()


def show_overview(visit: Visit) -> Page:
    """Show a cluster's overview page, with its zones, problems and regions."""
    overview = assemble(observe(visit.client, visit.cluster, timeout=0.5))
    status = read_status(visit.cluster)
    return Page("overview.html", {"it": overview, "peers": status.regions.peers, "replication": status.replication})
