"""Opens SQL sessions with the driver for a cluster's engine, and tests whether the cluster accepts logins."""

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from typing import Any
from urllib.parse import urlencode

from borealis_engine.contract.engines import MYSQL

from borealis_manage.errors import CommandError
from borealis_manage.kube.client import ApiClient
from borealis_manage.operations import access, clusters
from borealis_manage.operations.access import Login
from borealis_manage.operations.sql import mysql, postgres
from borealis_manage.operations.sql.session import SqlSession
from borealis_manage.operations.trust import Trust


def open_session(
    login: Login, trust: Trust | None, notify: Callable[[str], None]
) -> AbstractContextManager[SqlSession]:
    """Open an SQL session, verifying the server if `trust` is given. `notify` receives PostgreSQL's notices."""
    if login.engine is MYSQL:
        return mysql.open_session(login, trust)
    return postgres.open_session(trust.uri(login) if trust else login.uri, notify)


def is_usable(client: ApiClient, cluster: Mapping[str, Any], *, needs_materializer: bool = True) -> bool:
    """Return whether a cluster is available, its scheduled pods are ready, and a login reaches its writer.

    The status alone is not enough, because it can be stale after a restart, when the former writer comes back at the
    same address as a reader. In a secondary region, which has no writer, the login must reach a reader instead.
    A paused cluster counts as available, and the login resumes it.
    """
    if not clusters.is_available_or_paused(cluster):
        return False
    metadata = cluster["metadata"]
    query = urlencode({"labelSelector": f"borealis.dev/cluster={metadata['name']}"})
    pods = client.items(f"/api/v1/namespaces/{metadata['namespace']}/pods?{query}")
    if not needs_materializer:
        pods = [pod for pod in pods if pod["metadata"]["labels"].get("borealis.dev/component") != "materializer"]
    if not pods or not all(clusters.is_ready(pod) for pod in pods if pod["spec"].get("nodeName")):
        return False
    writer = not clusters.is_secondary(cluster)
    try:
        login = access.find_login(client, cluster, reader=not writer)
    except CommandError:
        return False
    has_role = mysql.has_role if login.engine is MYSQL else postgres.has_role
    return has_role(login, writer=writer)
