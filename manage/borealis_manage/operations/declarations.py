"""Databases and DatabaseRoles: create, list and find them, and wait until the writer has applied them."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from borealis_engine.contract.dbcluster.conditions import ConditionType, read_condition

from borealis_manage.errors import AlreadyExists, NotFound, Refused, Unavailable
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import access, clusters
from borealis_manage.operations.waiting import DONE, FOR_THE_OPERATOR, Pending, Verdict, Wait
from borealis_manage.progress import Progress

DATABASE = "Database"
ROLE = "DatabaseRole"
_TRANSIENT: Final = ("Pending", "NoEvidence", "Stopped")  # transient reasons, which need no change to the object


def name_in_sql(declared: Object) -> str:
    """Return the SQL name of a Database or DatabaseRole."""
    return str(declared["spec"].get("name") or declared["metadata"]["name"].replace("-", "_").replace(".", "_"))


def list_declared(client: ApiClient, kind: str, cluster: str = "") -> list[Object]:
    """Return the Databases or DatabaseRoles of one cluster or of all, sorted by cluster and name."""
    found = (each for each in client.items(_path(client, kind)) if cluster in ("", each["spec"]["clusterName"]))
    return sorted(found, key=lambda each: (each["spec"]["clusterName"], name_in_sql(each)))


def declare(
    client: ApiClient, kind: str, cluster: Object, name: str, fields: Mapping[str, Any], *, dry_run: bool = False
) -> Object:
    """Create a Database or DatabaseRole, or return an identical existing one. Empty `fields` are omitted."""
    owner = cluster["metadata"]["name"]
    clusters.require_running(cluster)
    clusters.require_primary(cluster, "change its databases and roles")
    spec = {"clusterName": owner, "name": name, **{key: value for key, value in fields.items() if value}}
    if (present := _find(client, kind, owner, name)) is None:
        manifest = clusters.render_object(kind, f"{owner}-{name.replace('_', '-').strip('-')}", spec)
        return client.create(_path(client, kind), manifest, dry_run=dry_run)
    if {key: value for key, value in present["spec"].items() if key != "passwordRevision"} | {"name": name} != spec:
        called = present["metadata"]["name"]
        remedy = f"change it with `kubectl edit {kind.lower()} {called}`"
        raise AlreadyExists(f"{kind} {called} declares {name} with other settings", remedy=remedy)
    return present


def select_role(client: ApiClient, cluster: Object, name: str) -> Object:
    """Return the DatabaseRole object that declares the SQL role `name` in a cluster, or raise NotFound."""
    owner = cluster["metadata"]["name"]
    if (found := _find(client, ROLE, owner, name)) is None:
        known = ", ".join(map(name_in_sql, list_declared(client, ROLE, owner)))
        raise NotFound(f"no DatabaseRole of {owner} declares {name!r}", remedy=f"name one of {known}" if known else "")
    return found


def rotate_password(client: ApiClient, role: Object) -> Object:
    """Ask for a new generated password, and return the changed DatabaseRole."""
    if own := role["spec"].get("passwordSecret"):
        raise Refused(f"its password is that of Secret {own['name']}", remedy="write a new one there")
    revision = role["spec"].get("passwordRevision", 0) + 1
    metadata = role["metadata"]
    patch = {"metadata": {"uid": metadata["uid"]}, "spec": {"passwordRevision": revision}}
    return dict(
        client.request("PATCH", _path(client, ROLE, metadata["name"]), patch, kind="application/merge-patch+json")
    )


def find_role_login(client: ApiClient, cluster: Object, role: Object, *, reader: bool) -> access.Login:
    """Return the address and credentials with which a DatabaseRole connects to the writer or `reader` endpoint.

    The credentials come from the role's own Secret, so no access to the master user's Secret is needed.
    """
    name = (role.get("status") or {}).get("secretName")
    engine = clusters.engine_of(cluster)
    values = access.read_secret(client, client.namespace, name) if name else None
    if values is None:
        raise Unavailable(f"{name_in_sql(role)} has no Secret yet: {_explain(role)}")
    host = access.find_address(client, cluster, access.endpoint_name(cluster, reader=reader))
    user, password, database = (values[key].decode() for key in ("username", "password", "dbname"))
    login = access.Login(host=host, port=engine.port, user=user, password=password, database=database, engine=engine)
    return login if client.local else replace(login, host=access.endpoint_name(cluster, reader=reader))


def await_applied(client: ApiClient, kind: str, declared: Object, progress: Progress, seconds: float) -> Object:
    """Wait until a Database or DatabaseRole is Ready, and return it."""
    name = declared["metadata"]["name"]
    wait = Wait(progress, seconds, f"{kind} {name} is not applied")
    return wait.for_object(client, _path(client, kind, name), declaration_progress)


def declaration_progress(declared: Object) -> Verdict:
    """Return whether a Database or DatabaseRole is Ready or pending. Raise Refused if the operator cannot apply it."""
    ready = read_condition(declared, ConditionType.READY)
    if (declared.get("status") or {}).get("observedGeneration", 0) < declared["metadata"].get("generation", 0):
        return Pending(FOR_THE_OPERATOR, noticed=False)
    if ready.is_true and ready.reason != "Secondary":
        return DONE
    kind = declared["kind"]
    name = declared["metadata"]["name"]
    if ready.reason in _TRANSIENT:
        wait = Pending(_explain(declared), reason=ready.reason)
        return wait.name_step(f"applying {kind} {name}") if ready.reason == "Pending" else wait
    remedy = f"edit or delete it with kubectl, as in `kubectl edit {kind.lower()} {name}`"
    raise Refused(f"{kind} {name}: {_explain(declared)}", reason=ready.reason, remedy=remedy)


def _find(client: ApiClient, kind: str, cluster: str, name: str) -> Object | None:
    return next((each for each in list_declared(client, kind, cluster) if name_in_sql(each) == name), None)


def _explain(declared: Object) -> str:
    return read_condition(declared, ConditionType.READY).message or FOR_THE_OPERATOR


def _path(client: ApiClient, kind: str, name: str = "") -> str:
    return clusters.object_path(f"{kind.lower()}s", client.namespace, name)
