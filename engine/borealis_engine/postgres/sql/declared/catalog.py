"""PostgreSQL's `Catalog`. A grant is a membership in one of three groups, which hold the privileges in a database."""

from collections.abc import Awaitable
from typing import Final

from borealis_engine.contract.declared import NO_DATABASE, Access, DeclaredDatabase, DeclaredRole
from borealis_engine.contract.status import DatabaseSpec
from borealis_engine.host.errors import SpecInvalid
from borealis_engine.postgres.sql.declared import databases, roles
from borealis_engine.postgres.sql.declared.master import MasterSession, enter, name_group
from borealis_engine.postgres.sql.declared.privileges import keep_privileges
from borealis_engine.postgres.sql.session import OWN_AGAIN, SqlAddress, rows, session
from borealis_engine.sql_engine.declared import apply_declared

NOT_DECLARED: Final = "spec.grants: database {} needs a Database for the access owner; declare one with spec.adopt"


async def keep_declared(sql_address: SqlAddress, spec: DatabaseSpec) -> dict[str, str]:
    """Apply all declarations once, and return the result of `apply_declared`."""
    async with session(sql_address) as connection:
        await connection.execute(OWN_AGAIN)
        return await apply_declared(PostgresCatalog(sql_address, MasterSession(connection, spec.master_username)), spec)


class PostgresCatalog:
    """The databases and roles during one round."""

    def __init__(self, sql_address: SqlAddress, home: MasterSession) -> None:
        self._sql_address, self._home = sql_address, home
        self._kept: dict[tuple[str, Access], str] = {}  # the groups whose privileges were checked, and their problems

    async def keep_database(self, database: DeclaredDatabase) -> None:
        """Create or adopt it."""
        await databases.keep_database(self._home, self._sql_address, database)

    async def keep_role(self, role: DeclaredRole) -> None:
        """Keep login and memberships. A wrong grant holds up no other one."""
        await roles.keep_login(self._home, role)
        problems = [await _explain(roles.revoke_others(self._home, role))]
        for database, access in role.grants.items():
            problems.append(await _explain(self._grant(role.name, database, access)))
        for group in role.member_of:
            problems.append(await _explain(roles.join(self._home, role.name, group, "spec.memberOf")))
        if any(problems):
            raise SpecInvalid(next(filter(None, problems)))

    async def drop_role(self, name: str) -> None:
        """Drop it, unless it owns something."""
        await roles.drop_role(self._home, name)

    async def drop_database(self, name: str) -> None:
        """Drop it with its groups."""
        await databases.drop_database(self._home, name)

    async def _grant(self, role: str, database: str, access: Access) -> None:
        home, group = self._home, name_group(database, access)
        if not await rows(home.connection, "select from pg_database where datname = %s", (database,)):
            raise SpecInvalid(NO_DATABASE.format(database))
        if not await home.has_role(group):
            if access is Access.OWNER:
                raise SpecInvalid(NOT_DECLARED.format(database))
            async with home.blaming("spec.grants"):
                await home.run("create role {} nologin", group)
        await roles.join(home, role, group, "spec.grants")
        if access is Access.OWNER:
            await roles.act_as_owner(home, role, database)
        if (database, access) not in self._kept:
            self._kept[database, access] = await _explain(self._keep_privileges(database, access))
        if problem := self._kept[database, access]:
            raise SpecInvalid(problem)

    async def _keep_privileges(self, database: str, access: Access) -> None:
        async with enter(self._sql_address, self._home.master, database, "spec.grants") as inside:
            await keep_privileges(inside, database, access)


async def _explain(step: Awaitable[None]) -> str:
    """Return why a step is refused, or an empty string."""
    try:
        await step
    except SpecInvalid as error:
        return str(error)
    return ""
