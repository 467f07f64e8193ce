"""Creates and updates the extensions in `spec.extensions` on the writer, and reports why one is not usable.

The databases belong to users and this session is the superuser's, so three rules hold:
- An extension that needs no superuser is created as the master user, who then owns it and may drop it.
- Settings that a database's owner has made for its sessions (`ALTER DATABASE ... SET role`) are reset first.
- No name is looked up in a schema that users can write to: `search_path` is pg_catalog until the extension's script
  sets its own, and the module `planted` keeps that script from calling functions or operators that a user has created.
"""

import asyncio
import re
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

import psycopg
from psycopg import sql

from borealis_engine.contract.extensions import SCHEMA, extension_place, find_refusal
from borealis_engine.contract.names import SUPERUSER
from borealis_engine.contract.status import DatabaseSpec
from borealis_engine.engines.postgres.extensions.descriptions import SUFFIX, Description, Installation
from borealis_engine.engines.postgres.extensions.parameters import split_libraries
from borealis_engine.engines.postgres.extensions.planted import find_planted
from borealis_engine.engines.postgres.sql.builtins import offer_drop
from borealis_engine.engines.postgres.sql.dba_role import grant_functions
from borealis_engine.engines.postgres.sql.session import OWN_AGAIN, Session, SqlAddress, rows, session
from borealis_engine.service.host.errors import ServerDied

NOT_INSTALLED: Final = (
    "this PostgreSQL does not have it: set spec.imageVariant to an image that does and run `borealis maintenance "
    "apply`, or install it where local mode runs"
)
_ADMITS: Final = "select datallowconn from pg_database where datname = %s"
_STATE: Final = """
    select a.default_version, a.installed_version, coalesce(v.schema, ''),
        case when e.oid is null then (v.trusted or not v.superuser)
                and has_database_privilege(%(master)s, current_database(), 'create')
            else not o.rolsuper end,
        coalesce(o.rolname, %(master)s), coalesce(n.nspname, ''),
        exists (select from pg_extension_update_paths(a.name)
            where e.extversion <> a.default_version and source = e.extversion and target = a.default_version
                and path is not null)
    from pg_available_extensions a
        join pg_available_extension_versions v on v.name = a.name and v.version = a.default_version
        left join pg_extension e on e.extname = a.name left join pg_roles o on o.oid = e.extowner
        left join pg_namespace n on n.oid = e.extnamespace
    where a.name = %(name)s
"""
_IS_CURRENT: Final = "select from pg_available_extensions where name = %s and installed_version = default_version"
# Background workers of extensions run SQL as the superuser in users' databases. A role's setting overrides a database's
_HAS_SAFE_PATH: Final = f"""
    select from pg_db_role_setting
    where setrole = '{SUPERUSER}'::regrole and setdatabase = 0 and 'search_path=pg_catalog' = any(setconfig)
"""
_REMEDIES: Final = {
    "3F000": f"CREATE SCHEMA {SCHEMA}",
    "42704": "name the extension that it requires in spec.extensions",
    "42710": "drop or rename the object that is there already",
    "42723": "drop or rename the function that is there already",
    "42P06": "drop or rename the schema that is there already",
    "42P07": "drop or rename the relation that is there already",
    "55P03": "end the transaction that holds it",
}


class _State(NamedTuple):
    """The state, in one database, of an extension that the container image provides."""

    version: str
    installed: str | None
    fixed_schema: str  # of its control file, or empty
    of_user: bool  # `owner` creates or updates it, and not the superuser
    owner: str
    schema: str  # empty unless it is installed
    has_update: bool


async def ensure_extensions(sql_address: SqlAddress, spec: DatabaseSpec, installation: Installation) -> dict[str, str]:
    """Create missing extensions, and update existing ones to the container image's version. Never drop an extension.

    The result has an entry for each requested extension in each database, keyed by `extension_place`. Its value is the
    reason why the extension is unusable, or an empty string. Raise ServerDied if PostgreSQL does not answer.
    """
    if not spec.extensions:
        return {}
    described = await asyncio.to_thread(installation.read_descriptions)
    found = dict[str, str]()
    creator = _Creator(installation, described, spec.master_username)
    async with session(sql_address) as connection:
        if not await rows(connection, _HAS_SAFE_PATH):
            await connection.execute(f"alter role {SUPERUSER} set search_path = pg_catalog".encode())
    for database, names in sorted(spec.extensions.items()):
        blocker = await _explain_inaccessible(sql_address, database)
        reasons = dict.fromkeys(names, blocker) if blocker else await creator.ensure_in(sql_address, database, names)
        found |= {extension_place(name, database): why for name, why in reasons.items()}
    for name, it in described.items():
        databases = sorted(database for database, names in spec.extensions.items() if name in names)
        if len(databases) > 1 and any("{database}" in value for value in it.parameters.values()):
            why = f"it works in one database only, which is now {databases[0]}: list it once in spec.extensions"
            found |= {extension_place(name, database): why for database in databases[1:]}
    return found


async def _explain_inaccessible(sql_address: SqlAddress, database: str) -> str:
    """Return why no session can connect to a database, or an empty string."""
    async with session(sql_address) as connection:
        known = await rows(connection, _ADMITS, (database,))
    if not known:
        return f"there is no database {database}: create it, or name another"
    return (
        "" if known == [(True,)] else f"database {database} lets nobody in: ALTER DATABASE ... ALLOW_CONNECTIONS true"
    )


class _Creator:
    """Creates and updates the extensions that the container image provides."""

    def __init__(self, installation: Installation, described: Mapping[str, Description], master: str) -> None:
        self._installation = installation
        self._described = described
        self._master = master

    async def ensure_in(self, sql_address: SqlAddress, database: str, names: Sequence[str]) -> dict[str, str]:
        """Create or update extensions in one database. Return for each why it is unusable, or an empty string."""
        try:
            async with session(sql_address, database) as connection:
                await connection.execute(OWN_AGAIN)
                reasons = {name: await self._ensure(connection, name) for name in names}
                await offer_drop(connection, self._master)
                await grant_functions(connection)
                return reasons
        except ServerDied as error:
            return dict.fromkeys(names, str(error))

    async def _ensure(self, connection: Session, name: str) -> str:
        if why := self._explain_unavailable(name):
            return why
        it = self._described[name]
        if it.output_plugin:
            return ""
        why = await self._try_install(connection, name, it)
        [(loaded,)] = await rows(connection, "show shared_preload_libraries")
        if it.library and it.library not in split_libraries(str(loaded)):
            return (
                f"it needs the library {it.library}, which instances load at a restart if spec.extensions of the "
                "DBCluster names it; see condition ParametersApplied"
            )
        return why

    def _explain_unavailable(self, name: str) -> str:
        """Return why this container image does not offer an extension, or an empty string."""
        if why := find_refusal(name):
            return f"{why}; remove it from spec.extensions"
        if (it := self._described.get(name)) is None:
            return f"the engine image does not describe it in a file {name}{SUFFIX}: correct the name, or add that file"
        if it.fault:
            return f"its description in the engine image is wrong: {it.fault}"
        return NOT_INSTALLED if it.library and not self._installation.has_library(it.library) else ""

    async def _try_install(self, connection: Session, name: str, it: Description) -> str:
        try:
            async with connection.transaction():
                return await self._install(connection, name, it)
        except psycopg.Error as error:
            if connection.closed or error.sqlstate is None:
                raise
            remedy = _REMEDIES.get(error.sqlstate, "repair that")
            message = error.diag.message_primary or type(error).__name__
            return f"PostgreSQL says: {message}; {remedy}, it is tried again every minute"

    async def _install(self, connection: Session, name: str, it: Description) -> str:
        if not await rows(connection, _IS_CURRENT, (name,)):
            if not (found := await rows(connection, _STATE, {"master": self._master, "name": name})):
                return NOT_INSTALLED
            state = _State._make(found[0])
            if _parse_version(state.version) < _parse_version(it.minimum_version):
                return f"this PostgreSQL has version {state.version}, and Borealis needs {it.minimum_version} or later"
            if state.installed is None or state.has_update or it.recreate:
                return await self._run_script(connection, name, it, state)
        if it.is_set_up and await rows(connection, self._fill(it.is_set_up, sql.Literal)) != [(True,)]:
            await self._set_up(connection, it)
        return ""

    async def _run_script(self, connection: Session, name: str, it: Description, state: _State) -> str:
        schema = state.schema or state.fixed_schema or it.schema
        if state.of_user:
            await connection.execute(sql.SQL("set local role {}").format(sql.Identifier(state.owner)))
        elif not it.hardened and (
            why := await find_planted(connection, self._installation.scripts, name, (SCHEMA, schema))
        ):
            return f"{why}; it is tried again every minute"
        if state.has_update:
            steps = ["alter extension {0} update"]
        else:
            steps = ["drop extension {0}"] if state.installed else []
            is_chosen = bool(schema) and not state.fixed_schema  # PostgreSQL creates the schema of a control file
            steps += ["create schema if not exists {1}"] if is_chosen and schema != SCHEMA else []
            steps += ["create extension {0}" + (" with schema {1}" if is_chosen else "")]
        for step in steps:
            await connection.execute(sql.SQL(step).format(sql.Identifier(name), sql.Identifier(schema)))
        await connection.execute("set local role none; set local search_path = pg_catalog")
        await self._set_up(connection, it)
        return ""

    async def _set_up(self, connection: Session, it: Description) -> None:
        for statement in it.setup:
            await connection.execute(self._fill(statement, sql.Identifier).encode())

    def _fill(self, text: str, quote: type[sql.Identifier | sql.Literal]) -> str:
        return text.replace("{master}", quote(self._master).as_string())


def _parse_version(text: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", text)]
