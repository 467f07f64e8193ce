"""Sets up an import: creates the target DBCluster, connects to its writer, and selects the importer."""

import json
import math
import re
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from dataclasses import replace
from functools import partial
from typing import Any, Final
from urllib.parse import unquote, urlsplit

from borealis_engine.contract.dbcluster.status import read_status
from borealis_engine.contract.engines import MYSQL, POSTGRESQL
from borealis_engine.contract.extensions import PLAIN, SCHEMA

from borealis_manage.errors import CommandError, InvalidArgument
from borealis_manage.importing.importer import FROM, INSIDE, TO, Importer, ServerUnreachable
from borealis_manage.importing.mysql import survey as mysql_survey
from borealis_manage.importing.mysql.dump_file import DumpFile
from borealis_manage.importing.mysql.importer import FileImporter, ServerImporter
from borealis_manage.importing.mysql.job import MysqlJob
from borealis_manage.importing.mysql.servers import MysqlServer
from borealis_manage.importing.postgres import steps, survey
from borealis_manage.importing.postgres.importer import PostgresImporter
from borealis_manage.importing.postgres.job import Import
from borealis_manage.importing.postgres.servers import Database, column, parse_uri
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.mysql_uri import MysqlUri, is_mysql, parse_mysql_uri
from borealis_manage.operations import access, clusters, creation
from borealis_manage.operations.waiting import POLL_S
from borealis_manage.phrases import Argument
from borealis_manage.progress import Progress

type Source = Database | MysqlServer | DumpFile
DATABASE_NAME: Final = re.compile(r"(?!pg_|postgres$|template[01]$)[a-z_][a-z0-9_]*")  # as spec.databaseName
OTHER_NAME: Final = "app"
READY_S = 600.0
SETTLE_S = 15.0
LOG_LINES: Final = 500
GIB: Final = 1 << 30
SMALLEST_GIB: Final = 10  # the default of spec.storage.size


def ensure_cluster(client: ApiClient, name: str, source: Source, show: Progress, *, by_dump: bool) -> Object:
    """Create the import's target DBCluster if it does not exist, wait until it is ready, and return it.

    The source is checked first, so that no cluster is created for a database that cannot be imported. `by_dump` means
    that the import makes a one-time copy, so the source need not support replication.
    """
    if client.find(clusters.cluster_path(client.namespace, name)) is None:
        if isinstance(source, Database):
            spec = _plan_postgres(source, by_dump=by_dump)
        else:
            spec = _plan_mysql(source, by_dump=by_dump)
        show(f"creating DBCluster {name}")
        creation.create_planned(client, creation.ClusterPlan(name=name, spec=spec))
    return creation.await_cluster(client, name, show, READY_S)


def _plan_mysql(source: MysqlServer | DumpFile, *, by_dump: bool) -> dict[str, Any]:
    if isinstance(source, DumpFile):
        return {"engine": MYSQL.name, "storage": {"size": _choose_storage(source.estimate_size())}}
    with source.session() as session:
        databases = mysql_survey.choose_databases(session, source.database)
        mysql_survey.check_source(session, databases, by_dump=by_dump)
        size = mysql_survey.measure_size(session, databases)
    named = {"databaseName": source.database} if DATABASE_NAME.fullmatch(source.database) else {}
    return {"engine": MYSQL.name, "storage": {"size": _choose_storage(size)}, **named}


def _plan_postgres(source: Database, *, by_dump: bool) -> dict[str, Any]:
    with source.session() as session:
        steps.check_source(session, by_dump=by_dump)
        name = session.info.dbname
        (size,) = column(session, "select pg_database_size(current_database())")
        extensions = PLAIN & {each for each, schema in survey.find_extensions(session).items() if schema == SCHEMA}
    return {
        "databaseName": name if DATABASE_NAME.fullmatch(name) else OTHER_NAME,
        "storage": {"size": _choose_storage(size)},
        "extensions": [{"name": each} for each in sorted(extensions)],
    }


def _choose_storage(size: int) -> str:
    """Return a spec.storage.size that holds a database of `size` bytes and its log."""
    return f"{max(SMALLEST_GIB, math.ceil(2 * size / GIB))}Gi"


@contextmanager
def open_import(
    source: Source, to: str, client: ApiClient | None, name: str, show: Progress, *, inside: str = ""
) -> Iterator[Importer]:
    """Yield an importer that copies `source` into the DBCluster `name`.

    `to` is a connection URI whose parts override the cluster's own. If `client` is None, it alone defines the target.
    `inside` likewise overrides parts of a PostgreSQL source's URI, for the connection from the target to the source.
    """
    cluster = clusters.select_cluster(client, client.namespace, name) if client else None
    engine = POSTGRESQL if isinstance(source, Database) else MYSQL
    if cluster:
        clusters.require_primary(cluster, "import")
    if cluster and (other := clusters.engine_of(cluster)) is not engine:
        raise InvalidArgument(
            (f"{name} runs {other.title}, and ", FROM, f" is for {engine.title}"),
            field=FROM,
            remedy=("name another ", Argument("cluster")),
        )
    if isinstance(source, Database):
        given = parse_uri(to, TO)
        replaced = parse_uri(inside, INSIDE)
        with _reach(client, cluster, direct="host" in given or "hostaddr" in given) as login:
            job = Import(source=source, target=_complete_postgres(given, login), show=show)
            if client and cluster:
                _await_target(
                    partial(_has_extensions, job.target, set() if "dbname" in given else _first_extensions(cluster))
                )
                job = replace(job, read_log=partial(_read_log, client, name))
            yield PostgresImporter(job, replaced)
        return
    _check_mysql_options(source, to, inside)
    with _reach(client, cluster, direct=bool(urlsplit(to).hostname)) as login:
        target = MysqlServer(label="target", uri=_complete_mysql(to, login))
        if login:
            _await_target(partial(_answers, target))
        if isinstance(source, DumpFile):
            yield FileImporter(source, target, show)
        else:
            yield ServerImporter(MysqlJob(source=source, target=target, show=show))


def _reach(
    client: ApiClient | None, cluster: Object | None, *, direct: bool
) -> AbstractContextManager[access.Login | None]:
    """Return a context manager that yields the master user's login. With `direct`, it opens no tunnel."""
    if client is None or cluster is None:
        return nullcontext()
    return nullcontext(access.find_login(client, cluster, reader=False)) if direct else access.reach(client, cluster)


def _complete_postgres(to: Mapping[str, str], login: access.Login | None) -> Database:
    if login is None:
        return Database(label="target", parameters=to)
    known = {"host": login.host, "port": str(login.port), "user": login.user, "password": login.password}
    return Database(label="target", parameters={**known, "dbname": login.database, "sslmode": "require", **to})


def _check_mysql_options(source: MysqlServer | DumpFile, to: str, inside: str) -> None:
    if inside:
        raise InvalidArgument(
            (INSIDE, " is for PostgreSQL: a MySQL cluster never connects to the source"), field=INSIDE
        )
    if to and not is_mysql(to):
        raise InvalidArgument((FROM, " is for MySQL, so ", TO, " must begin with mysql://"), field=TO)
    if isinstance(source, MysqlServer) and unquote(urlsplit(to).path[1:]) not in ("", source.database):
        raise InvalidArgument(
            "a database of MySQL keeps its name, which its views and routines use",
            field=TO,
            remedy=("name none in ", TO),
        )


def _complete_mysql(to: str, login: access.Login | None) -> MysqlUri:
    if login is None:
        return parse_mysql_uri(to)
    given = urlsplit(to)
    known = urlsplit(login.uri)
    user, _, host = given.netloc.rpartition("@")
    known_user, _, known_host = known.netloc.rpartition("@")
    path = given.path if given.path.strip("/") else known.path
    return parse_mysql_uri(
        f"{MYSQL.scheme}://{user or known_user}@{host or known_host}{path}?{given.query or 'ssl-mode=REQUIRED'}"
    )


def _read_log(client: ApiClient, name: str) -> str:
    """Return the last messages in the writer pod's log, or "" if the pod is gone or the user may not read it."""
    try:
        writer = read_status(clusters.select_cluster(client, client.namespace, name)).writer
        path = f"/api/v1/namespaces/{client.namespace}/pods/{writer}/log?tailLines={LOG_LINES}"
        lines = client.request("GET", path, accept="*/*").splitlines()
    except CommandError:
        return ""
    messages = []
    for line in lines:
        with suppress(ValueError, KeyError, TypeError):  # a torn line
            messages.append(json.loads(line)["message"])
    return "\n".join(messages)


def _first_extensions(cluster: Object) -> set[str]:
    return {each["name"] for each in cluster["spec"].get("extensions", ()) if "database" not in each}


def _has_extensions(target: Database, wanted: set[str]) -> bool:
    with target.session() as session:
        return wanted <= survey.find_extensions(session).keys()


def _answers(target: MysqlServer) -> bool:
    with target.session():
        return True


def _await_target(is_settled: Callable[[], bool]) -> None:
    """Wait briefly until the import's target accepts connections and has its extensions.

    Both can happen shortly after the DBCluster becomes Ready. Raise ServerUnreachable if it still cannot be reached.
    """
    deadline = time.monotonic() + SETTLE_S
    while time.monotonic() < deadline:
        with suppress(ServerUnreachable):
            if is_settled():
                return
        time.sleep(POLL_S)
    is_settled()
