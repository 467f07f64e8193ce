"""The DBCluster that an import goes into: its creation, and the way to its writer."""

import re
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, Final

from borealis_engine.contract.extensions import ALLOWED
from borealis_engine.postgres.extensions import PRELOADED, SCHEMA

from borealis_local.cli import clusters, creation
from borealis_local.cli.client import ApiClient, Object
from borealis_local.cli.commands import POLL_S
from borealis_local.importing import steps, survey
from borealis_local.importing.servers import Database, ServerAway, column

DATABASE_NAME: Final = re.compile(r"(?!pg_|postgres$|template[01]$)[a-z_][a-z0-9_]*")  # as spec.databaseName
OTHER_NAME: Final = "app"
READY_S, SETTLE_S = 600.0, 15.0


def ensure_cluster(
    client: ApiClient, namespace: str, name: str, source: Database, show: Callable[[str], None], *, by_dump: bool
) -> Object:
    """Return the ready DBCluster. A missing one is created, unless the source cannot be imported."""
    if client.find(clusters.cluster_path(namespace, name)) is None:
        spec = _plan_spec(source, by_dump=by_dump)
        show(f"creating DBCluster {name} in {client.place}")
        creation.create_cluster(client, namespace, name, spec)
    return creation.await_cluster(client, namespace, name, show, READY_S)


def _plan_spec(source: Database, *, by_dump: bool) -> dict[str, Any]:
    with source.session() as session:
        steps.check_source(session, by_dump=by_dump)
        name, (size,) = session.info.dbname, column(session, "select pg_database_size(current_database())")
        extensions = ALLOWED & {each for each, schema in survey.find_extensions(session).items() if schema == SCHEMA}
    libraries = ",".join(sorted(extensions & PRELOADED))
    return {
        "databaseName": name if DATABASE_NAME.fullmatch(name) else OTHER_NAME,
        "storage": {"size": creation.choose_storage(size)},
        "extensions": [{"name": each} for each in sorted(extensions)],
        "parameters": {"shared_preload_libraries": libraries} if libraries else {},
    }


def reach_writer(client: ApiClient, cluster: Object, to: Mapping[str, str]) -> Database:
    """Return the first database with the master user's credentials; `to` replaces any of these parameters."""
    login = clusters.login(client, cluster, reader=False)
    known = {"host": login.host, "port": str(login.port), "user": login.user, "password": login.password}
    target = Database(label="target", parameters={**known, "dbname": login.database, "sslmode": "require", **to})
    try:
        _await_extensions(target, set() if "dbname" in to else _first_extensions(cluster))
    except ServerAway as error:
        if client.local or "host" in to:
            raise
        name, namespace = cluster["metadata"]["name"], cluster["metadata"]["namespace"]
        raise ServerAway(
            f"{error}\nFrom outside Kubernetes, run `kubectl port-forward -n {namespace} service/{name} 5433:5432`, "
            "and add --to postgresql://127.0.0.1:5433"
        ) from error
    return target


def _first_extensions(cluster: Object) -> set[str]:
    return {each["name"] for each in cluster["spec"].get("extensions", ()) if "database" not in each}


def _await_extensions(target: Database, wanted: set[str]) -> None:
    """Wait a little for endpoint and extensions, which follow condition Ready. ServerAway without a connection."""
    deadline = time.monotonic() + SETTLE_S
    while time.monotonic() < deadline:
        with suppress(ServerAway), target.session() as session:
            if wanted <= survey.find_extensions(session).keys():
                return
        time.sleep(POLL_S)
    with target.session():
        return
