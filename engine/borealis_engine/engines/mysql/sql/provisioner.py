"""MySQL's `Provisioner`: creates the master user and the initial database, and reverts changes to the master user.

The initial database is created only once. If it is dropped later, it is not recreated.

Invariant: the master user never has write privileges on the schema `mysql`, not even between two statements.
"""

import logging
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from typing import Final

from borealis_engine.contract.mysql_names import quote_name
from borealis_engine.contract.names import SUPERUSER
from borealis_engine.contract.status import DatabaseSpec
from borealis_engine.engines.mysql.sql.aurora import create_objects
from borealis_engine.engines.mysql.sql.declared import MysqlCatalog
from borealis_engine.engines.mysql.sql.dropping import CREATE_PROCEDURE, LACKS_PROCEDURE
from borealis_engine.engines.mysql.sql.keyless import watch_keyless
from borealis_engine.engines.mysql.sql.schema import MASTER_RIGHTS, STATE, TEMPLATE
from borealis_engine.engines.mysql.sql.session import LOCK_TIMEOUT, MysqlRefusal, Row, Session, Sessions
from borealis_engine.instance.sql_engine.declared import apply_declared
from borealis_engine.service.host.errors import SpecInvalid

log = logging.getLogger(__name__)
CREATED: Final = "first database"  # a row of STATE
_LOGIN: Final = """
    identified with caching_sha2_password by %s with max_queries_per_hour 0 max_updates_per_hour 0
    max_connections_per_hour 0 max_user_connections 0 account unlock password expire never password history 0
    password reuse interval 0 day failed_login_attempts 0
"""
_IS_READ_ONLY: Final = "select 1 from dual where @@global.read_only"
_ACCOUNT: Final = "select * from mysql.user where user = %s and host = '%%'"
_DYNAMIC: Final = "select priv from mysql.global_grants where user = %s and host = '%%' order by 1"


class MysqlProvisioner:
    """Applies the operator's `DatabaseSpec` to the writer."""

    def __init__(
        self, sessions: Sessions, count_statements: Callable[[], int], *, write_protected: bool = False
    ) -> None:
        """Create the provisioner for the writer behind `sessions`.

        `count_statements` returns a number that grows with each DDL statement, which shows when to recheck the schema.
        With `write_protected`, the master user gets no stored procedure that drops tables.
        """
        self._sessions = sessions
        self._count_statements = count_statements
        self._write_protected = write_protected  # then the master user gets no procedure that drops tables
        self._account: list[Row] = []  # the master user's catalog rows, as the agent last set them
        self._owes_privileges = False  # the master user's GRANT is deferred until the server is writable

    async def apply_spec(self, spec: DatabaseSpec) -> None:
        """Create the initial database unless that was done before, and create or update the master user."""
        if not spec.master_password:  # an unreadable Secret must not lock the master user out
            raise SpecInvalid("the specification has no password for the master user: see the Secret")
        if spec.master_username == SUPERUSER:
            raise SpecInvalid(
                f"the name {SUPERUSER} is reserved by Borealis; create a new cluster with another spec.masterUsername"
            )
        async with self._changing() as session:
            if not await session.rows(f"select 1 from {STATE} where name = %s", (CREATED,)):
                if spec.database_name:
                    await session.rows(f"create database if not exists {quote_name(spec.database_name)}")
                await session.rows(f"insert into {STATE} values (%s, %s)", (CREATED, spec.database_name))
            await create_objects(session)
            if not spec.inherited:
                await self._set_master(session, spec)

    async def keep_master(self, spec: DatabaseSpec) -> None:
        """Restore the master user if SQL has changed it. Raise SpecInvalid if its database is gone."""
        async with self._sessions.open() as session:
            changed = not spec.inherited and await _read_account(session, spec) != self._account
            is_owed = self._owes_privileges and not spec.inherited and not await session.rows(_IS_READ_ONLY)
        if changed:
            log.warning(
                "the master user was changed by SQL; its privileges and the Secret's password are in effect again"
            )
        if changed or is_owed:
            async with self._changing() as session:
                await self._set_master(session, spec)
        if not self._write_protected and await self._sessions.rows(LACKS_PROCEDURE):
            async with self._changing() as session:
                await session.rows(CREATE_PROCEDURE, (spec.master_username,))
        there = "select 1 from information_schema.schemata where schema_name = %s"
        if spec.database_name and not await self._sessions.rows(there, (spec.database_name,)):
            raise SpecInvalid(
                f"the Secret names database {spec.database_name}, which was dropped, and is not made again: create "
                "one of that name, or have applications name another"
            )

    async def keep_declared(self, spec: DatabaseSpec) -> Mapping[str, str]:
        """Bring the server's databases and users in line with the cluster's Database and DatabaseRole objects.

        No such object can grant a privilege that the master user lacks.
        """
        return await apply_declared(MysqlCatalog(self._sessions), spec)

    async def ensure_extensions(self, spec: DatabaseSpec) -> Mapping[str, str]:
        """Do nothing, and return an empty result: a MySQL DBCluster cannot specify extensions."""
        return {}

    async def watch_collations(self, spec: DatabaseSpec, report: Callable[[tuple[str, ...]], None]) -> None:
        """Report nothing: MySQL has its own collations, which never change."""

    async def watch_keyless(self, report: Callable[[tuple[str, ...]], None]) -> None:
        """Report the tables without a primary key, rechecking after DDL, until cancelled."""
        await watch_keyless(self._sessions, self._count_statements, report)

    async def _set_master(self, session: Session, spec: DatabaseSpec) -> None:
        name = spec.master_username
        await session.rows("create user if not exists %s@'%%' account lock", (name,))
        is_read_only = self._write_protected or bool(await session.rows(_IS_READ_ONLY))
        if not is_read_only:  # GRANT AS commits as the template, which `read_only` refuses
            await session.rows(f"grant {MASTER_RIGHTS} on *.* to %s@'%%' with grant option as {TEMPLATE}", (name,))
        await session.rows(f"alter user %s@'%%' {_LOGIN}", (name, spec.master_password))
        self._owes_privileges = is_read_only
        self._account = await _read_account(session, spec)

    @asynccontextmanager
    async def _changing(self) -> AsyncIterator[Session]:
        """Yield a session with binary logging on. SQL errors are raised as SpecInvalid."""
        try:
            async with self._sessions.open(logged=True) as session:
                yield session
        except MysqlRefusal as error:
            remedy = "; end the session that holds the lock" if error.code == LOCK_TIMEOUT else ""
            raise SpecInvalid(f"MySQL refuses it: {error.reason}{remedy}") from None


async def _read_account(session: Session, spec: DatabaseSpec) -> list[Row]:
    name = (spec.master_username,)
    return [*await session.rows(_ACCOUNT, name), *await session.rows(_DYNAMIC, name)]
