"""Parse the fields of a DBCluster whose rules depend on its SQL engine: the engine, its version, and names in SQL.

A cluster without `spec.engineVersion` keeps the version that was the default at its creation. From then on it runs the
version of its data, and a higher version in the spec requests an upgrade.
"""

from typing import Final

from borealis_engine.contract.engines import DEFAULT_ENGINE, ENGINES, MYSQL, EngineProfile
from borealis_engine.contract.names import REPLICATION, SUPERUSER

from borealis_operator.api.catalogue import ENGINE_OF
from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import Raw, text

VERSION_FIELD: Final = "spec.engineVersion"
DEFAULT_MASTER: Final = "borealis"
AGENTS: Final = frozenset({SUPERUSER, REPLICATION})
IDENTIFIER: Final = r"[a-z_][a-z0-9_]{0,62}"
LONGEST_MYSQL_USER: Final = 32


def parse_engine(spec: Raw, running: str) -> EngineProfile:
    """Parse `spec.engine`. It defaults to the engine of `running`, the version in the status, if there is one."""
    present = ENGINE_OF.get(running)
    name = text(spec, "engine", "spec.engine", default=(present or DEFAULT_ENGINE).name)
    if name not in ENGINES:
        raise ConfigInvalid("spec.engine", f"{name!r} is unknown", f"use one of {', '.join(ENGINES)}")
    if present and present is not ENGINES[name]:
        problem = f"the cluster runs {present.title} and cannot change to {ENGINES[name].title}"
        raise ConfigInvalid("spec.engine", problem, f"set it to {present.name}")
    return ENGINES[name]


def parse_asked_version(spec: Raw, engine: EngineProfile) -> str:
    """Return the major version that the spec names; empty if it names none."""
    asked = text(spec, "engineVersion", VERSION_FIELD, remedy='quote the major, as in "17" or "8.4"')
    if (other := ENGINE_OF.get(asked, engine)) is not engine:
        remedy = f"recreate the DBCluster with engine: {other.name}, or without this field"
        raise ConfigInvalid(VERSION_FIELD, f"{asked} is a version of {other.title}, not of {engine.title}", remedy)
    return asked


def is_later(version: str, other: str) -> bool:
    """Return whether `version` is a later major version of the same SQL engine as `other`."""
    versions = ENGINE_OF[other].versions if other in ENGINE_OF else ()
    return version in versions and versions.index(version) > versions.index(other)


def require_reachable(asked: str, running: str, *, is_new: bool) -> None:
    """Raise ConfigInvalid unless the spec's major version (`asked`) is unset, the `running` one, or a later one.

    `is_new` means that the cluster has never had a writer. It only changes the error message.
    """
    if not asked or not running or asked == running or is_later(asked, running):
        return
    if is_new:
        raise ConfigInvalid(
            VERSION_FIELD, f"the cluster's data is of {running}, not of {asked}", f"set it to {running}"
        )
    undo = "; `borealis upgrade --undo` goes back to before an upgrade" if is_later(running, asked) else ""
    raise ConfigInvalid(
        VERSION_FIELD, f"the cluster runs {running} and cannot change to {asked}", f"set it to {running}{undo}"
    )


def parse_database_name(spec: Raw, engine: EngineProfile) -> str:
    """Parse `spec.databaseName`, the database to create with the cluster; empty if no database is to be created."""
    return _parse_identifier(spec, "databaseName", engine, default="")


def parse_master_username(spec: Raw, engine: EngineProfile) -> str:
    """Return the name of the master user."""
    field = "spec.masterUsername"
    name = _parse_identifier(spec, "masterUsername", engine, default=DEFAULT_MASTER)
    if name in AGENTS:
        raise ConfigInvalid(field, f"{name!r} is reserved by Borealis", "choose another name")
    if engine is MYSQL and len(name) > LONGEST_MYSQL_USER:
        raise ConfigInvalid(field, f"has more than MySQL's {LONGEST_MYSQL_USER} characters", "choose a shorter name")
    return name


def _parse_identifier(spec: Raw, key: str, engine: EngineProfile, *, default: str) -> str:
    field = f"spec.{key}"
    prefix = engine.reserved_prefix
    remedy = f"use lower case letters, digits and underscores, 63 at most, not starting with a digit or {prefix}"
    name = text(spec, key, field, default=default, pattern=IDENTIFIER, remedy=remedy)
    if name.startswith(prefix) or name in engine.reserved_names:
        raise ConfigInvalid(field, f"{name!r} is reserved by {engine.title}", "choose another name")
    return name
