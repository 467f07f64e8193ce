"""Parse a Database or a DatabaseRole object.

An invalid spec is reported in the result's `fault` field, so that it does not abort the cluster's reconciliation.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from borealis_engine.contract.declared import OWN_PREFIX, Access, DeclaredDatabase, DeclaredRole
from borealis_engine.contract.engines import MYSQL, POSTGRESQL, EngineProfile
from borealis_engine.contract.names import DBA, REPLICATION

from borealis_operator.api.engine import LONGEST_MYSQL_USER
from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.extensions import FIRST, parse_extensions
from borealis_operator.api.fields import OBJECT_NAME, Raw, flag, number, section, text, timestamp
from borealis_operator.api.names import GROUP

DATABASE = "Database"
ROLE = "DatabaseRole"
DROPS: Final = f"{GROUP}/drop"  # the finalizer of an object whose deletion drops its database or role
LABEL_CONSENT: Final = f"{GROUP}/role-password"  # `true` on a user's Secret whose password a DatabaseRole may copy
SQL_NAME: Final = r"[a-z_][-a-z0-9_]{0,62}"
_NAME_REMEDY: Final = "use lower case letters, digits, '_' and '-', 63 at most, beginning with a letter"
_OF_ENGINE: Final = {"locale": POSTGRESQL, "icuLocale": POSTGRESQL, "collation": MYSQL}
MOST: Final = 2**31 - 1


@dataclass(frozen=True, slots=True, kw_only=True)
class Declaration:
    """One Database or DatabaseRole."""

    kind: str
    name: str  # of the object
    cluster: str
    sql_name: str  # of the database or role, even if the spec has a fault
    status: Raw
    uid: str = ""
    version: str = ""  # resourceVersion
    generation: int = 1
    created: float = 0.0  # seconds since 1970
    deleted: float | None = None  # when its deletion was requested
    finalizers: tuple[str, ...] = ()
    drops: bool = False  # its deletion drops the database or the role
    wanted: DeclaredDatabase | DeclaredRole | None = None  # without digest and password; None if the spec has a fault
    fault: str = ""
    extensions: tuple[str, ...] = ()  # of a Database
    password_secret: str = ""  # of a DatabaseRole; empty: the operator generates the password
    password_revision: int = 0

    @property
    def deleting(self) -> bool:
        """Whether deletion of the object has been requested."""
        return self.deleted is not None

    @property
    def secret_name(self) -> str:
        """The name of the Secret by which applications connect as a DatabaseRole."""
        return f"{self.name}-role"


def read_declaration(kind: str, raw: Raw) -> Declaration:
    """Parse the fields of a Database or DatabaseRole that do not depend on the cluster's SQL engine."""
    meta = section(raw, "metadata")
    spec = section(raw, "spec")
    return Declaration(
        kind=kind,
        name=meta["name"],
        cluster=str(spec.get("clusterName", "")),
        sql_name=str(spec.get("name") or meta["name"].replace("-", "_").replace(".", "_")),
        status=section(raw, "status"),
        uid=str(meta.get("uid", "")),
        version=str(meta.get("resourceVersion", "")),
        generation=int(meta.get("generation", 1)),
        created=timestamp(meta.get("creationTimestamp")),
        deleted=timestamp(meta["deletionTimestamp"]) if meta.get("deletionTimestamp") else None,
        finalizers=tuple(meta.get("finalizers") or ()),
        drops=spec.get("deletionPolicy") == "Delete",
    )


def parse_declaration(kind: str, raw: Raw, engine: EngineProfile) -> Declaration:
    """Parse a Database or DatabaseRole. A validation error is returned in `fault` instead of being raised."""
    known = read_declaration(kind, raw)
    spec = section(raw, "spec")
    try:
        name = _parse_name(spec.get("name") or known.sql_name, "spec.name", engine)
        return (_parse_database if kind == DATABASE else _parse_role)(known, spec, name, engine)
    except ConfigInvalid as fault:
        return replace(known, fault=str(fault))


def _parse_database(known: Declaration, spec: Raw, name: str, engine: EngineProfile) -> Declaration:
    texts = {key: text(spec, key, f"spec.{key}") for key in _OF_ENGINE}
    if foreign := [key for key, value in texts.items() if value and _OF_ENGINE[key] is not engine]:
        raise ConfigInvalid(f"spec.{foreign[0]}", f"is not for {engine.title}", "recreate the Database without it")
    wanted = DeclaredDatabase(
        name=name,
        uid=known.uid,
        locale=texts["locale"],
        icu_locale=texts["icuLocale"],
        collation=texts["collation"],
        adopt=flag(spec, "adopt", "spec.adopt"),
        declared_at=known.created,
    )
    return replace(known, wanted=wanted, extensions=parse_extensions(spec, engine).get(FIRST, ()))


def _parse_role(known: Declaration, spec: Raw, name: str, engine: EngineProfile) -> Declaration:
    if name.startswith(OWN_PREFIX):
        raise ConfigInvalid("spec.name", f"begins with {OWN_PREFIX}, as Borealis's own roles do", "choose another name")
    if engine is MYSQL and len(name) > LONGEST_MYSQL_USER:
        raise ConfigInvalid("spec.name", f"has more than MySQL's {LONGEST_MYSQL_USER} characters", "give a shorter one")
    wanted = DeclaredRole(
        name=name,
        uid=known.uid,
        declared_at=known.created,
        connection_limit=number(spec, "connectionLimit", "spec.connectionLimit", default=0, low=0, high=MOST),
        member_of=tuple(_parse_group(each) for each in _read_list(spec, "memberOf")),
        grants=dict(_parse_grant(each, engine) for each in _read_list(spec, "grants")),
        adopt=flag(spec, "adopt", "spec.adopt"),
    )
    remedy = "use the name of a Secret in the namespace of the DBCluster"
    named = text(
        section(spec, "passwordSecret"), "name", "spec.passwordSecret.name", pattern=OBJECT_NAME, remedy=remedy
    )
    revision = number(spec, "passwordRevision", "spec.passwordRevision", default=0, low=0, high=MOST)
    return replace(known, wanted=wanted, password_secret=named, password_revision=revision)


def _read_list(spec: Raw, key: str) -> list[Any]:
    if not isinstance(given := spec.get(key) or [], list):
        raise ConfigInvalid(f"spec.{key}", "is not a list", "write one entry on each line, after '- '")
    return given


def _parse_name(value: object, field: str, engine: EngineProfile) -> str:
    name = text({"name": value or "?"}, "name", field, pattern=SQL_NAME, remedy=_NAME_REMEDY)
    if name.startswith(engine.reserved_prefix) or name in engine.reserved_names:
        raise ConfigInvalid(field, f"{name!r} is reserved by {engine.title}", "choose another name")
    return name


def _parse_group(value: object) -> str:
    name = text({"name": value or "?"}, "name", "spec.memberOf", pattern=SQL_NAME, remedy=_NAME_REMEDY)
    if name.startswith(OWN_PREFIX) and name not in (REPLICATION, DBA):
        raise ConfigInvalid("spec.memberOf", f"{name!r} is reserved by Borealis", "use spec.grants")
    return name


def _parse_grant(raw: object, engine: EngineProfile) -> tuple[str, Access]:
    if not isinstance(raw, Mapping) or raw.get("access") not in tuple(Access):
        raise ConfigInvalid("spec.grants", "has an entry without an access", f"give one of {', '.join(Access)}")
    return _parse_name(raw.get("database"), "spec.grants", engine), Access(raw["access"])
