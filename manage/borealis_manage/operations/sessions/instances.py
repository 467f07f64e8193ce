"""Connects to individual instances as the master user, because a session ID is valid only on its own instance."""

import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Protocol

from borealis_engine.contract.engines import MYSQL

from borealis_manage.errors import Unavailable
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import access, clusters, pods
from borealis_manage.operations.sessions.mysql import MysqlSessionControl
from borealis_manage.operations.sessions.postgres import PostgresSessionControl
from borealis_manage.operations.sessions.values import ClientSession, PreparedTransaction
from borealis_manage.operations.trust import find_trust
from borealis_manage.phrases import see


class SessionControl(Protocol):
    """Lists and terminates the sessions of one instance. A server error is raised as CommandError."""

    def list_sessions(self) -> list[ClientSession]:
        """Return all sessions but the caller's own."""

    def list_prepared(self) -> list[PreparedTransaction]:
        """Return the prepared transactions."""

    def signal_sessions(self, sessions: Sequence[ClientSession], *, terminate: bool) -> list[ClientSession]:
        """Cancel the statements of sessions, or terminate the sessions. Return those that still existed."""

    def finish_prepared(self, gid: str, *, commit: bool) -> None:
        """Commit or roll back a prepared transaction."""


def choose_instances(client: ApiClient, cluster: Object, wanted: str) -> dict[str, str]:
    """Return a map from instance name to role, with the writer first.

    `wanted` selects instances by name or role. If it is empty, all instances are included.
    """
    chosen = dict[str, str]()
    for pod in pods.list_instance_pods(client, cluster, wanted):
        chosen.setdefault(pods.name_instance(pod), pods.label(pod, pods.ROLE))
    if not chosen:
        name = cluster["metadata"]["name"]
        raise Unavailable(f"{name} has no instance ({clusters.progress(cluster)})", remedy=see("status"))
    return chosen


@contextmanager
def open_control(client: ApiClient, cluster: Object, instance: str, database: str = "") -> Iterator[SessionControl]:
    """Connect to an instance with verified TLS, in order to list or terminate its sessions.

    Unless `database` is given, no user database is used, because it may have been dropped or may refuse connections.
    """
    from borealis_manage.operations.sql.endpoints import open_session  # the drivers would slow the list of commands

    endpoint = access.choose_endpoint(cluster, custom="", instance=instance)
    with access.reach(client, cluster, endpoint=endpoint) as login, tempfile.TemporaryDirectory() as folder:
        trust = find_trust(client, cluster, Path(folder, "ca.crt"), reader=False, endpoint=endpoint)
        inside = replace(login, database=database or login.engine.default_database)
        with open_session(inside, trust, lambda notice: None) as connection:
            control = MysqlSessionControl if login.engine is MYSQL else PostgresSessionControl
            yield control(connection, instance)
