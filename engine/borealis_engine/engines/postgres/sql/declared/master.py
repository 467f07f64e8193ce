"""Runs statements with the master user's privileges, so that PostgreSQL itself refuses whatever goes beyond them."""

import hashlib
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from typing import Final

import psycopg
from psycopg import sql

from borealis_engine.contract.declared import OWN_PREFIX, Access
from borealis_engine.engines.postgres.sql.session import OWN_AGAIN, Params, Session, SqlAddress, rows, session
from borealis_engine.service.host.errors import ServerDied, SpecInvalid

LONGEST_NAME: Final = 63  # bytes
OWNING_PREFIX: Final = f"{OWN_PREFIX}{Access.OWNER}_"  # of the groups that own databases
CLOSED: Final = "borealis: its database was created by a Database, and is closed to PUBLIC"  # comment on such a group
_REMEDIES: Final = {  # by SQLSTATE
    "2BP01": "drop or reassign what it owns, and revoke what was granted to it, or set spec.deletionPolicy to Retain",
    "42501": "the master user lacks that privilege",
    "55006": "end those sessions",
    "55P03": "end the transaction that holds the lock",
}

type Batch = Sequence[tuple[object, ...]]


def name_group(database: str, access: Access) -> str:
    """Return the name of the role whose members have this access to a database."""
    name = f"{OWN_PREFIX}{access}_{database}".encode()
    if len(name) <= LONGEST_NAME:
        return name.decode()
    return f"{name[: LONGEST_NAME - 9].decode(errors='ignore')}_{hashlib.sha256(name).hexdigest()[:8]}"


@dataclass(frozen=True, slots=True)
class MasterSession:
    """The agent's session in one database. It reads as the superuser, and `run` executes as the master user."""

    connection: Session
    master: str
    sql_address: SqlAddress

    async def run(self, statement: str, *parts: str | sql.Composable) -> None:
        """Run a statement as the master user. Each string in `parts` is an identifier."""
        composed = sql.SQL(statement).format(*(sql.Identifier(it) if isinstance(it, str) else it for it in parts))
        await self.connection.execute(sql.SQL("set role {}").format(sql.Identifier(self.master)))
        try:
            await self.connection.execute(composed)
        finally:  # in a failed transaction, the rollback resets the role
            if self.connection.info.transaction_status.name in ("IDLE", "INTRANS"):
                await self.connection.execute("set role none")

    async def in_batches(self, query: str, given: Params, size: int, work: Callable[[Batch], Awaitable[None]]) -> None:
        """Call `work` with the rows of a query, `size` at a time. A WITH HOLD cursor is used, which keeps no locks."""
        async with self.connection.cursor("batches", withhold=True) as cursor:
            await cursor.execute(query.encode(), given)
            while batch := await cursor.fetchmany(size):
                await work(batch)

    async def has_role(self, name: str) -> bool:
        """Return whether a role exists."""
        return bool(await rows(self.connection, "select from pg_authid where rolname = %s", (name,)))

    async def read_mark(self, role: str) -> str:
        """Return the comment on a role; empty if it has none, or does not exist."""
        query = "select shobj_description(oid, 'pg_authid') from pg_authid where rolname = %s"
        return next((str(mark or "") for (mark,) in await rows(self.connection, query, (role,))), "")

    async def mark(self, role: str, text: str) -> None:
        """Set the comment on a role. That takes the privilege to administer the role."""
        await self.run("comment on role {} is {}", role, sql.Literal(text))

    @asynccontextmanager
    async def blaming(self, field: str) -> AsyncIterator[None]:
        """Convert SQL errors inside the context into SpecInvalid, naming the spec `field` that caused them."""
        try:
            yield
        except psycopg.Error as error:
            if self.connection.closed or error.sqlstate is None:
                raise
            detail = f" ({error.diag.message_detail.splitlines()[0]})" if error.diag.message_detail else ""
            remedy = _REMEDIES.get(error.sqlstate, "correct it")
            raise SpecInvalid(f"{field}: PostgreSQL says: {error.diag.message_primary}{detail}; {remedy}") from None

    @asynccontextmanager
    async def enter(self, database: str, field: str) -> AsyncIterator[MasterSession]:
        """Open another session in a user's database. Raise SpecInvalid if the connection fails.

        `field` is the spec field that error messages name as the cause.
        """
        try:
            async with session(self.sql_address, database) as connection:
                await connection.execute(OWN_AGAIN)
                inside = replace(self, connection=connection)
                async with inside.blaming(field):
                    yield inside
        except ServerDied as error:
            raise SpecInvalid(f"{field}: database {database} cannot be entered: {error}") from None
