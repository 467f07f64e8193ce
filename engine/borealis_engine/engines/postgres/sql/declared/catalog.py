"""Applies the Database and DatabaseRole resources to PostgreSQL, as an implementation of `Catalog`.

A database has up to three group roles, one for each access level, which hold the privileges. Granting a role access to
the database makes it a member of one of them.
"""

from collections.abc import Awaitable
from typing import Final

from borealis_engine.contract.declared import NO_DATABASE, Access, DeclaredDatabase, DeclaredRole
from borealis_engine.contract.status import DatabaseSpec
from borealis_engine.engines.postgres.sql.declared import databases, grants, memberships, owners, roles
from borealis_engine.engines.postgres.sql.declared.grantors import repair_earlier_upgrade
from borealis_engine.engines.postgres.sql.declared.master import MasterSession, name_group
from borealis_engine.engines.postgres.sql.declared.privileges import keep_privileges
from borealis_engine.engines.postgres.sql.records import delete_orphans
from borealis_engine.engines.postgres.sql.session import OWN_AGAIN, SqlAddress, rows, session
from borealis_engine.instance.sql_engine.declared import apply_declared
from borealis_engine.service.host.errors import SpecInvalid

FIELD: Final = "spec.grants"
NOT_DECLARED: Final = "spec.grants: database {} needs a Database for the access owner; declare one with spec.adopt"


async def keep_declared(sql_address: SqlAddress, spec: DatabaseSpec) -> dict[str, str]:
    """Apply all Database and DatabaseRole resources in `spec`.

    Return a mapping from the digest of each resource's settings to its error message, which is empty on success.
    """
    async with session(sql_address) as connection:
        await connection.execute(OWN_AGAIN)
        await delete_orphans(connection)
        await repair_earlier_upgrade(connection, spec.master_username)
        return await apply_declared(PostgresCatalog(MasterSession(connection, spec.master_username, sql_address)), spec)


class PostgresCatalog:
    """Applies the Database and DatabaseRole resources to PostgreSQL during one reconciliation."""

    def __init__(self, home: MasterSession) -> None:
        self._home = home
        # The groups whose privileges were checked, and their problems. A new owner resets those of its database
        self._kept: dict[tuple[str, Access], str] = {}
        self._shared: dict[str, str] = {}  # the same for the objects that the owners of a database share

    async def keep_database(self, database: DeclaredDatabase) -> None:
        """Create the database of a Database resource, or take over an existing one if `spec.adopt` is set."""
        await databases.keep_database(self._home, database)

    async def keep_role(self, role: DeclaredRole) -> None:
        """Reconcile a role's login settings and memberships with its DatabaseRole.

        One invalid grant does not prevent the others. New grants precede revocations, so access is never interrupted.
        """
        home = self._home
        await roles.keep_login(home, role)
        problems = [await _explain(self._grant(role.name, *each)) for each in role.grants.items()]
        for group in await grants.list_undeclared(home, role):
            problems.append(await _explain(grants.leave(home, role.name, group)))
        for group in role.member_of:
            problems.append(await _explain(grants.join(home, role.name, group, "spec.memberOf")))
        for database, access in role.grants.items():
            problems.append(await _explain(grants.refuse_excess(home, role.name, database, access)))
        if any(problems):
            raise SpecInvalid(next(filter(None, problems)))

    async def drop_role(self, name: str) -> None:
        """Drop a role that a DatabaseRole manages, unless other objects depend on it."""
        await roles.drop_role(self._home, name)

    async def drop_database(self, name: str) -> None:
        """Drop a database that a Database resource manages, and the group roles that hold its access privileges."""
        await databases.drop_database(self._home, name)

    async def _grant(self, role: str, database: str, access: Access) -> None:
        home = self._home
        group = name_group(database, access)
        if not await rows(home.connection, "select from pg_database where datname = %s", (database,)):
            raise SpecInvalid(NO_DATABASE.format(database))
        async with home.blaming(FIELD):
            if not await home.has_role(group):
                if access is Access.OWNER:
                    raise SpecInvalid(NOT_DECLARED.format(database))
                await home.run("create role {} nologin", group)
            await grants.join(home, role, group, FIELD)
            if access is not Access.OWNER:
                await memberships.grant_inherited(home, role, group, FIELD)
            elif not await owners.works_as_group(home, role, group):
                await self._keep_owner(role, database, group)
        if problem := await self._check_privileges(database, access):
            raise SpecInvalid(problem)

    async def _keep_owner(self, role: str, database: str, group: str) -> None:
        """Grant `role` owner access to a database, through membership in `group`, the role that owns the database.

        `role` itself owns the objects that it creates. So the group roles of the other access levels are also granted
        their privileges on those objects.
        """
        home = self._home
        await memberships.grant_inherited(home, role, group, FIELD)
        if await owners.appoint(home, role, group):
            self._shared.pop(database, None)
            for access in Access:
                self._kept.pop((database, access), None)
        for access in Access:  # the roles with each access report its problems
            if await home.has_role(name_group(database, access)):
                await self._check_privileges(database, access)
        if database not in self._shared:
            self._shared[database] = await _explain(self._share_objects(database, group))
        if problem := self._shared[database]:
            raise SpecInvalid(problem)

    async def _check_privileges(self, database: str, access: Access) -> str:
        """Grant the group role for one access level its missing privileges in a database, once per reconciliation.

        Return why that failed, or an empty string.
        """
        if (database, access) not in self._kept:
            self._kept[database, access] = await _explain(self._keep_privileges(database, access))
        return self._kept[database, access]

    async def _keep_privileges(self, database: str, access: Access) -> None:
        async with self._home.enter(database, FIELD) as inside:
            await keep_privileges(inside, database, access)

    async def _share_objects(self, database: str, group: str) -> None:
        async with self._home.enter(database, FIELD) as inside:
            await owners.share_objects(inside, group)


async def _explain(step: Awaitable[None]) -> str:
    """Await `step`, and return the message of its SpecInvalid error, or an empty string on success."""
    try:
        await step
    except SpecInvalid as error:
        return str(error)
    return ""
