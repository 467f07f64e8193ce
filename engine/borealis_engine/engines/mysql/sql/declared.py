"""Applies the Database and DatabaseRole resources to MySQL, as an implementation of `Catalog`.

A role is the account `name@'%'`, and a grant is a set of privileges on `database.*`.

A row of the table STATE records that such a resource manages a database or an account, and what was granted for it. The
row is written before the corresponding statement, because DDL commits implicitly. The resource's UID is recorded
afterwards, and shows that the database or account has existed.
"""

import hashlib
import json
from collections.abc import Mapping
from typing import Any, Final

from borealis_engine.contract.declared import NO_DATABASE, NOT_ADOPTED, Access, DeclaredDatabase, DeclaredRole
from borealis_engine.contract.mysql_names import quote_name
from borealis_engine.engines.mysql.sql.blockers import kill
from borealis_engine.engines.mysql.sql.passwords import has_password
from borealis_engine.engines.mysql.sql.schema import STATE
from borealis_engine.engines.mysql.sql.session import LOCK_TIMEOUT, MysqlRefusal, Sessions
from borealis_engine.instance.sql_engine.declared import describe_dropped, describe_renamed, refuse_rewound
from borealis_engine.service.host.errors import SpecInvalid

_READ: Final = frozenset({"SELECT", "SHOW VIEW"})
_WRITE: Final = _READ | {"INSERT", "UPDATE", "DELETE", "EXECUTE", "LOCK TABLES", "CREATE TEMPORARY TABLES"}
_DEFINE: Final = ("CREATE", "DROP", "ALTER", "INDEX", "REFERENCES", "CREATE VIEW", "EVENT", "TRIGGER")
PRIVILEGES: Final[Mapping[str, frozenset[str]]] = {  # the master user has all of them
    Access.READ: _READ,
    Access.WRITE: _WRITE,
    Access.OWNER: _WRITE | {*_DEFINE, "CREATE ROUTINE", "ALTER ROUTINE"},
}
_DATABASE: Final = "select 1 from information_schema.schemata where schema_name = %s"
_ACCOUNT: Final = """
    select max_user_connections, account_locked = 'N' and password_expired = 'N'
    from mysql.user where user = %s and host = '%%'
"""
# An account has no ID. So its attributes map each name under which it was declared to the UID of that resource
_MARKED: Final = """
    select user = %s and host = '%%', concat(quote(user), '@', quote(host)) from mysql.user
    where json_contains(user_attributes, %s, '$.metadata') order by user
"""
_HELD: Final = """
    select table_schema, privilege_type from information_schema.schema_privileges where grantee = %s
"""
_SESSIONS: Final = "select id from performance_schema.processlist where user = %s and db = %s"
_ROLES: Final = """
    select from_user, exists (
        select 1 from mysql.default_roles where (user, host, default_role_user) = (to_user, to_host, from_user)
    ) from mysql.role_edges where to_user = %s and to_host = '%%' and from_host = '%%'
"""


class MysqlCatalog:
    """Applies the Database and DatabaseRole resources to the MySQL writer."""

    def __init__(self, sessions: Sessions) -> None:
        self._sessions = sessions

    async def keep_database(self, database: DeclaredDatabase) -> None:
        """Create the database of a Database resource, or take over an existing one if `spec.adopt` is set."""
        name = database.name
        exists = await self._sessions.rows(_DATABASE, (name,))
        recorded = await self._recall("database", name)
        identity = {"uid": database.uid}
        if recorded == identity:
            if not exists:
                raise describe_dropped(name)
            return
        if not exists:
            refuse_rewound(database)
        if is_new := recorded is None:
            if exists and not database.adopt:
                raise SpecInvalid(NOT_ADOPTED.format(f"database {name}"))
            await self._note("database", name, {})
        if not exists:
            collation = f" collate {_escape(database.collation)}" if database.collation else ""
            try:
                await self._change(
                    "spec.collation" if collation else "spec.name", f"create database {_escape(name)}{collation}"
                )
            except SpecInvalid:
                if is_new:  # or a database that a user creates would count as managed
                    await self._forget("database", name)
                raise
        await self._note("database", name, identity)

    async def keep_role(self, role: DeclaredRole) -> None:
        """Reconcile an account's login settings, privileges and role memberships with its DatabaseRole.

        A missing database or role does not prevent the other grants.
        """
        granted = await self._keep_login(role)
        await self._revoke_others(role, granted)
        if (wanted := {"uid": role.uid, "grants": dict(role.grants), "roles": list(role.member_of)}) != granted:
            await self._note("role", role.name, wanted)
        problems = list[str]()
        held = await self._list_privileges(role.name)
        for database, access in role.grants.items():
            if not await self._sessions.rows(_DATABASE, (database,)):
                problems.append(NO_DATABASE.format(database))
            elif lacking := PRIVILEGES[access] - held.get(database, set()):
                statement = f"grant {', '.join(sorted(lacking))} on {_escape(database)}.* to %s@'%%'"
                await self._change("spec.grants", statement, role.name)
        active = {group for group, is_default in await self._sessions.rows(_ROLES, (role.name,)) if is_default}
        for group in (each for each in role.member_of if each not in active):
            try:
                await self._change("spec.memberOf", "grant %s@'%%' to %s@'%%'", group, role.name)
                await self._change("spec.memberOf", "set default role all to %s@'%%'", role.name)
            except SpecInvalid as error:
                problems.append(str(error))
        if problems:
            raise SpecInvalid(problems[0])

    async def drop_role(self, name: str) -> None:
        """Drop an account that a DatabaseRole manages, unless it is the definer of a view or a stored program."""
        if await self._recall("role", name) is None:
            return
        for kind in ("views", "triggers", "routines", "events"):
            query = f"select 1 from information_schema.{kind} where definer = %s limit 1"
            if await self._sessions.rows(query, (f"{name}@%",)):
                raise SpecInvalid(
                    f"spec.deletionPolicy: {name} is the definer of {kind}; drop them, give them another definer, or "
                    "set spec.deletionPolicy to Retain"
                )
        await self._change("spec.deletionPolicy", "drop user if exists %s@'%%'", name)
        await self._forget("role", name)

    async def drop_database(self, name: str) -> None:
        """Drop a database if a Database resource has created or adopted it."""
        if await self._recall("database", name) is not None:
            await self._change("spec.deletionPolicy", f"drop database if exists {_escape(name)}")
            await self._forget("database", name)

    async def _keep_login(self, role: DeclaredRole) -> Mapping[str, Any]:
        """Create or adopt a DatabaseRole's account, and set its password and connection limit as specified.

        Return the stored record of what Borealis has granted to the account so far.
        """
        name = role.name
        account = await self._sessions.rows(_ACCOUNT, (name,))
        mark = json.dumps({"borealis": {name: role.uid}})
        marked = await self._sessions.rows(_MARKED, (name, mark))
        if marked and not account:
            _, new = marked[0]
            raise describe_renamed("account", name, new, f"run `RENAME USER {new} TO '{name}'`")
        granted = await self._recall("role", name)
        has_existed = granted is not None and granted.get("uid") == role.uid
        if not account and not has_existed:
            refuse_rewound(role)
        if granted is None:
            if account and not role.adopt:
                raise SpecInvalid(NOT_ADOPTED.format(f"account {name}"))
            await self._note("role", name, {})
        if account != [(role.connection_limit, 1)] or not await has_password(self._sessions, name, role.password):
            statement = f"""{"alter" if account else "create"} user %s@'%%' identified with caching_sha2_password by %s
                with max_user_connections {int(role.connection_limit)} account unlock password expire never
                password history 0 password reuse interval 0 day"""
            await self._change("spec.name", statement, name, role.password)
        if not any(is_own for is_own, _ in marked):
            await self._change("spec.name", "alter user %s@'%%' attribute %s", name, mark)
        return granted or {}

    async def _revoke_others(self, role: DeclaredRole, granted: Mapping[str, Any]) -> None:
        held = await self._list_privileges(role.name)
        for database, access in granted.get("grants", {}).items():
            kept = PRIVILEGES.get(role.grants.get(database, ""), frozenset())
            if excess := (PRIVILEGES[access] - kept) & held.get(database, set()):
                statement = f"revoke {', '.join(sorted(excess))} on {_escape(database)}.* from %s@'%%'"
                await self._change("spec.grants", statement, role.name)
            if revoked := PRIVILEGES[access] - kept:
                await self._confirm_revoked(role.name, database, revoked)
        for group, _ in await self._sessions.rows(_ROLES, (role.name,)):
            if group in granted.get("roles", ()) and group not in role.member_of:
                await self._change("spec.memberOf", "revoke %s@'%%' from %s@'%%'", group, role.name)

    async def _confirm_revoked(self, name: str, database: str, revoked: frozenset[str]) -> None:
        """Verify that account `name` has lost the `revoked` privileges on `database`, or raise SpecInvalid.

        Then terminate the account's sessions in that database, which would keep the privileges until their next USE.
        """
        held = await self._list_privileges(name)
        if left := revoked & held.get(database, set()):
            raise SpecInvalid(f"spec.grants: {name} still has {', '.join(sorted(left))} on {database}; revoke that")
        ids = [session for (session,) in await self._sessions.rows(_SESSIONS, (name, database))]
        await kill(self._sessions, "connection", ids, f"{name} has lost privileges on {database}")

    async def _list_privileges(self, name: str) -> dict[str, set[str]]:
        held: dict[str, set[str]] = {}
        for database, privilege in await self._sessions.rows(_HELD, (f"'{name}'@'%'",)):
            held.setdefault(database, set()).add(privilege)
        return held

    async def _recall(self, kind: str, name: str) -> Mapping[str, Any] | None:
        found = await self._sessions.rows(f"select value from {STATE} where name = %s", (_name_row(kind, name),))
        return dict(json.loads(found[0][0])) if found else None

    async def _note(self, kind: str, name: str, value: Mapping[str, Any]) -> None:
        await self._change(
            "spec.name", f"replace into {STATE} values (%s, %s)", _name_row(kind, name), json.dumps(value)
        )

    async def _forget(self, kind: str, name: str) -> None:
        await self._change("spec.name", f"delete from {STATE} where name = %s", _name_row(kind, name))

    async def _change(self, field: str, statement: str, *values: str) -> None:
        """Run a statement with binary logging on. Raise SpecInvalid, naming `field`, if MySQL rejects it."""
        try:
            async with self._sessions.open(logged=True) as session:
                await session.rows(statement, values)
        except MysqlRefusal as error:
            remedy = "end the session that holds the lock" if error.code == LOCK_TIMEOUT else "correct it"
            raise SpecInvalid(f"{field}: MySQL says: {error.reason}; {remedy}") from None


def _name_row(kind: str, name: str) -> str:
    return f"{kind} {hashlib.sha256(name.encode()).hexdigest()[:48]}"


def _escape(name: str) -> str:
    """Quote an identifier and escape `%`, for use in a statement with placeholders."""
    return quote_name(name).replace("%", "%%")
