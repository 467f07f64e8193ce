"""Render the connection Secrets for applications, and the database specification that the writer applies."""

import base64
import hashlib
from collections.abc import Iterable, Mapping, Sequence
from typing import Final
from urllib.parse import quote

from borealis_engine.contract.declared import DeclaredDatabase, DeclaredRole
from borealis_engine.contract.engines import POSTGRESQL
from borealis_engine.contract.status import DatabaseSpec

from borealis_operator.api.cluster import Cluster
from borealis_operator.api.declared import Declaration
from borealis_operator.api.extensions import Extensions
from borealis_operator.api.fields import Object
from borealis_operator.api.names import GROUP, custom_service, master_name, reader_service, writer_service
from borealis_operator.render.metadata import render_metadata

PROXY_URI: Final = "proxy-uri"  # a key of the master Secret, while there is a proxy
INHERITED: Final = "inherited"  # a key of the master Secret; see `plan.access.inherited_password`
ANNOTATION_REVISION: Final = f"{GROUP}/password-revision"  # on the Secret of a DatabaseRole
CONNECT_S: Final = 3  # after which a client of a multi-host URI tries the next host


def service_host(cluster: Cluster, service: str) -> str:
    """Return the DNS name of one of the cluster's Services, as it resolves in any namespace."""
    return f"{service}.{cluster.key.namespace}.svc"


def server_hosts(cluster: Cluster, more: Iterable[str] = ()) -> tuple[str, ...]:
    """Return the DNS names of the writer, reader and custom endpoints, and of `more` Services.

    Each Service is listed in every form that Kubernetes DNS resolves. The writer's fully qualified name comes first.
    """
    namespace = cluster.key.namespace
    custom = (custom_service(cluster.name, e.name) for e in cluster.spec.custom_endpoints)
    services = dict.fromkeys((writer_service(cluster.name), reader_service(cluster.name), *custom, *more))
    forms = (f".{namespace}.svc", f".{namespace}.svc.{cluster.spec.cluster_domain}", f".{namespace}", "")
    return tuple(f"{s}{form}" for s in services for form in forms)


def render_master(
    cluster: Cluster, password: str, ca: str = "", instances: Sequence[str] = (), proxy: str = ""
) -> Object:
    """Return the Secret by which applications connect as the master user.

    `ca` is the CA certificate as PEM, or empty if none exists yet. `instances` are the names of the instances'
    Services. `proxy` is the proxy's host name, or empty without a proxy.
    """
    values = _render_login(cluster, cluster.spec.master_username, password, "", ca=ca, instances=instances, proxy=proxy)
    return render_secret(cluster, master_name(cluster.name), values)


def render_role_secret(
    cluster: Cluster,
    declaration: Declaration,
    role: DeclaredRole,
    password: str,
    *,
    ca: str,
    instances: Sequence[str],
    proxy: str,
) -> Object:
    """Return a DatabaseRole's connection Secret, in the same format as the master user's.

    It connects to the database that the role's first grant names.
    """
    database = next(iter(role.grants), "")
    values = _render_login(cluster, role.name, password, database, ca=ca, instances=instances, proxy=proxy)
    secret = render_secret(cluster, declaration.secret_name, values)
    secret["metadata"]["annotations"] = {ANNOTATION_REVISION: str(declaration.password_revision)}
    return secret


def _render_login(
    cluster: Cluster, user: str, password: str, database: str, *, ca: str, instances: Sequence[str], proxy: str
) -> dict[str, str]:
    engine = cluster.spec.engine
    dbname = database or cluster.spec.database_name or engine.default_database
    # The writer endpoint is right whenever an operator runs, also for a client whose list of instances is old
    host, *_ = hosts = [service_host(cluster, service) for service in (writer_service(cluster.name), *instances)]
    places = ",".join(f"{each}:{engine.port}" for each in hosts)
    login = f"{engine.scheme}://{user}:{quote(password, safe='')}"
    return {
        "host": host,
        "port": str(engine.port),
        "username": user,
        "user": user,
        "password": password,
        "dbname": dbname,
        "uri": f"{login}@{host}:{engine.port}/{dbname}",
        **({PROXY_URI: f"{login}@{proxy}:{engine.port}/{dbname}"} if proxy else {}),
        "hosts": ",".join(hosts),
        **(_render_multi_host(user, password, f"{places}/{dbname}") if engine is POSTGRESQL else {}),
        **({"ca.crt": ca} if ca else {}),
    }


def _render_multi_host(user: str, password: str, place: str) -> dict[str, str]:
    """Return multi-host connection URIs with which PostgreSQL drivers find the writer. MySQL has no equivalent.

    They ask for the `primary`, because `read-write` would miss a writer that is read-only while its volume is full. The
    asyncpg URI omits `connect_timeout`, which that driver would send to the server as an unknown parameter. The JDBC
    URI disables the driver's host cache, which would skip a new writer that was recently a reader.
    """
    quoted = quote(password, safe="")
    uri = f"{POSTGRESQL.scheme}://{user}:{quoted}@{place}?target_session_attrs=primary"
    options = f"targetServerType=primary&hostRecheckSeconds=0&connectTimeout={CONNECT_S}"
    return {
        "multi-host-uri": f"{uri}&connect_timeout={CONNECT_S}",
        "multi-host-uri-asyncpg": uri,
        "multi-host-uri-jdbc": f"jdbc:{POSTGRESQL.scheme}://{place}?{options}&user={user}&password={quoted}",
    }


def render_database(
    cluster: Cluster,
    password: str,
    proxy_password: str = "",
    *,
    inherited: bool = False,
    declared: Sequence[DeclaredDatabase | DeclaredRole] = (),
    more: Extensions | None = None,
) -> DatabaseSpec:
    """Return the roles, databases and extensions that the writer must set up, with a hash that identifies them.

    `declared` comes from the Database and DatabaseRole objects, and `more` are the extensions that the Database objects
    list. `inherited` means that another region has set the master password, so `password` is only compared with it.
    """
    spec = cluster.spec
    extensions = render_extensions(cluster, more)
    parts = (
        cluster.volume_id,
        spec.master_username,
        password,
        spec.database_name,
        *([repr(extensions)] if extensions else []),
        *([proxy_password] if proxy_password else []),
        *([INHERITED] if inherited else []),
        *(each.digest for each in declared),
    )
    return DatabaseSpec(
        master_username=spec.master_username,
        master_password=password,
        database_name=spec.database_name,
        digest=hashlib.sha256("\0".join(parts).encode()).hexdigest()[:32],
        extensions=extensions,
        proxy_password=proxy_password,
        inherited=inherited,
        databases=tuple(each for each in declared if isinstance(each, DeclaredDatabase)),
        roles=tuple(each for each in declared if isinstance(each, DeclaredRole)),
    )


def render_extensions(cluster: Cluster, more: Extensions | None = None) -> Extensions:
    """Return the extensions to create, by database name. An entry without a database means the initial database.

    They are those of the cluster's spec, and `more`, the extensions that Database objects list.
    """
    found = dict[str, set[str]]()
    for database, names in (*cluster.spec.extensions.items(), *(more or {}).items()):
        database_name = database or cluster.spec.database_name or cluster.spec.engine.default_database
        found.setdefault(database_name, set()).update(names)
    return {database: tuple(sorted(found[database])) for database in sorted(found)}


def render_secret(cluster: Cluster, name: str, values: Mapping[str, str]) -> Object:
    """Return a Secret that the cluster owns, with `values` as its data."""
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": render_metadata(cluster, name),
        "type": "Opaque",
        "data": {key: base64.b64encode(value.encode()).decode() for key, value in values.items()},
    }
