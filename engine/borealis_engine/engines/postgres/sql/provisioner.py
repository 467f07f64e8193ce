"""PostgreSQL's `Provisioner`, through which the agent manages roles, databases and extensions."""

import logging
from collections.abc import Callable, Mapping
from typing import Final

from psycopg import sql

from borealis_engine.contract.status import DatabaseSpec
from borealis_engine.engines.postgres.extensions.creation import ensure_extensions
from borealis_engine.engines.postgres.extensions.descriptions import Installation
from borealis_engine.engines.postgres.sql.builtins import Builtins
from borealis_engine.engines.postgres.sql.collations import watch_collations
from borealis_engine.engines.postgres.sql.database import apply_spec, keep_master
from borealis_engine.engines.postgres.sql.declared.catalog import keep_declared
from borealis_engine.engines.postgres.sql.declared.grantors import repair_earlier_upgrade
from borealis_engine.engines.postgres.sql.session import (
    OWN_AGAIN,
    SqlAddress,
    has_grant_options,
    rows,
    session,
    sql_errors,
)

log = logging.getLogger(__name__)
# Without templates, and without those that an unfinished DROP DATABASE has made invalid
_DATABASES: Final = "select datname from pg_database where not datistemplate and datconnlimit <> -2"


class PostgresProvisioner:
    """Applies the operator's `DatabaseSpec` to the writer."""

    def __init__(self, sql_address: SqlAddress, installation: Installation, *, write_protected: bool = False) -> None:
        """With `write_protected`, the master user may read all data, since it cannot grant itself any role."""
        self._write_protected = write_protected
        self._sql_address = sql_address
        self._installation = installation
        self._builtins = Builtins(sql_address)
        self._verifier = ""  # of the master user, known to match the specification's password; `apply_spec` resets it

    async def apply_spec(self, spec: DatabaseSpec) -> None:
        """Create the master user and first database unless that was done before, and set the master password."""
        self._verifier = ""
        with sql_errors():
            await apply_spec(self._sql_address, spec)
            if self._write_protected:
                await _grant_read_access(self._sql_address, spec.master_username)

    async def keep_master(self, spec: DatabaseSpec) -> None:
        """Undo SQL changes that lock the master user out. Log a warning if the password had to be restored."""
        with sql_errors():
            before, self._verifier = self._verifier, await keep_master(self._sql_address, spec, self._verifier)
        if before and before != self._verifier and not spec.inherited:
            log.warning("the master user's password was changed by SQL; restored the password from the Secret")

    async def keep_declared(self, spec: DatabaseSpec) -> Mapping[str, str]:
        """Apply the cluster's Database and DatabaseRole objects to the server, with the master user's privileges.

        Return each object's error message, which is empty on success, keyed by the object's digest.
        """
        with sql_errors():
            return await keep_declared(self._sql_address, spec)

    async def ensure_extensions(self, spec: DatabaseSpec) -> Mapping[str, str]:
        """Install Borealis's SQL functions, and create or update the extensions in `spec`.

        Also repair role memberships that an earlier major upgrade has left impossible for the master user to revoke.
        """
        with sql_errors():
            await self._builtins.ensure(spec.master_username)
            async with session(self._sql_address) as connection:  # also in a cluster without declarations
                await connection.execute(OWN_AGAIN)
                await repair_earlier_upgrade(connection, spec.master_username)
            return await ensure_extensions(self._sql_address, spec, self._installation)

    async def watch_collations(self, spec: DatabaseSpec, report: Callable[[tuple[str, ...]], None]) -> None:
        """Compare the recorded versions of collations with those of this machine's libraries."""
        await watch_collations(self._sql_address, spec.master_username, report)

    async def watch_keyless(self, report: Callable[[tuple[str, ...]], None]) -> None:
        """Report nothing: WAL replay is physical, so tables need no primary key."""


async def _grant_read_access(sql_address: SqlAddress, master: str) -> None:
    """Let the master user connect to each database, and read all rows of all tables.

    This is for a temporary clone. In any other cluster, the master user can grant itself the owners' roles, which a
    read-only session cannot.
    """
    role = sql.Identifier(master)
    async with session(sql_address) as connection:
        await connection.execute(sql.SQL("alter role {} bypassrls").format(role))
        grant = sql.SQL("grant pg_read_all_data to {}").format(role)
        if has_grant_options(connection):
            grant += sql.SQL(" with inherit true")  # the master user is already a member, but does not inherit
        await connection.execute(grant)
        for (name,) in await rows(connection, _DATABASES):
            database = sql.Identifier(str(name))
            await connection.execute(sql.SQL("grant connect on database {} to {}").format(database, role))
            await connection.execute(
                sql.SQL("alter database {} allow_connections true connection limit -1").format(database)
            )
