"""Sessions in which the master user temporarily grants itself ("borrows") other roles.

The master user may grant every role, but does not inherit the privileges of all of them. Invariant: every such
membership is revoked before the restore ends. One that is granted and revoked within a transaction is never visible to
other sessions.
"""

import re
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from typing import Final

import psycopg

from borealis_manage.importing.postgres.servers import Database, Session, column, explain, major_of, render

# Classes of SQLSTATE that say nothing about an object, such as a full disk or a lock that was not granted
_TRANSIENT: Final = ("08", "25", "40", "53", "55P03", "57", "58", "XX")
_ADMINISTRATORS: Final = """
    select pg_get_userbyid(member) from pg_auth_members
    where pg_get_userbyid(roleid) = %s and admin_option and pg_has_role(member, 'member')
    order by pg_has_role(member, 'usage') desc limit 1
"""
_OWN_GRANT: Final = """
    select format('inherit %%s, set %%s', inherit_option::text, set_option::text) from pg_auth_members
    where pg_get_userbyid(roleid) = %s and pg_get_userbyid(member) = user and grantor = member
"""
_CLOSED: Final = """
    select pg_get_userbyid(datdba) from pg_database where datname = %s and not has_database_privilege(oid, 'connect')
"""


def try_statements(session: Session, *statements: str) -> str:
    """Run the statements atomically. Return the server's error message, or "" on success."""
    try:
        with session.transaction():
            for statement in statements:
                session.execute(statement)
    except psycopg.Error as error:
        return explain_refusal(error)
    return ""


def explain_refusal(error: psycopg.Error) -> str:
    """Return an error's message without any quoted data. Re-raise errors that the statement did not cause."""
    if error.sqlstate is None or error.sqlstate.startswith(_TRANSIENT):
        raise error
    return re.sub(r'".*"', "a value", explain(error)) if error.sqlstate.startswith("22") else explain(error)


class Memberships:
    """Tracks the roles that a session's user has temporarily granted to itself, so that they can be revoked.

    Do not call `borrow` inside a savepoint that may be rolled back: the grant would be undone, but still be tracked.
    """

    def __init__(self, session: Session) -> None:
        self._session = session
        self._held = set[str]()
        self.grants = list[str]()  # the statements that have run
        self.revocations = list[str]()  # that undo them, in their order

    def borrow(self, role: str) -> bool:
        """Temporarily grant `role` to the session's user. Return whether it now has the role's privileges."""
        if role not in self._held and self._grant(role):
            self._held.add(role)
        return role in self._held

    def revoke_all(self) -> None:
        """Revoke all temporary role memberships."""
        self._held.clear()
        self.grants.clear()
        while self.revocations:
            self._session.execute(self.revocations.pop(0))

    def _grant(self, role: str) -> bool:
        session = self._session
        has_options = major_of(session) >= 16
        query = "select pg_has_role(oid, 'usage') and pg_has_role(oid, %s) from pg_roles where rolname = %s"
        found = column(session, f"{query} and not rolsuper", "set" if has_options else "member", role)
        if found != [False]:
            return bool(found)
        grant = render("GRANT {} TO CURRENT_USER", role)
        undo = render("REVOKE {} FROM CURRENT_USER", role)
        if has_options:
            for administrator in column(session, _ADMINISTRATORS, role):  # another role may have created it
                self.borrow(administrator)
            for options in column(session, _OWN_GRANT, role):
                undo = f"{grant} with {options}"
            grant += " WITH INHERIT TRUE, SET TRUE"
        if try_statements(session, grant):
            return False
        self.grants.append(grant)
        self.revocations.insert(0, undo)
        return True


def plan_borrowing(session: Session, roles: Iterable[str]) -> tuple[list[str], list[str]]:
    """Return the GRANT and REVOKE statements that give the master user `roles` during a generated SQL script."""
    memberships = Memberships(session)
    with session.transaction(force_rollback=True):
        for role in roles:
            memberships.borrow(role)
    return memberships.grants, memberships.revocations


@contextmanager
def borrowing(session: Session, *roles: str) -> Iterator[None]:
    """Grant `roles` to the session's user during the block, for a step that cannot run in a transaction."""
    memberships = Memberships(session)
    try:
        for role in roles:
            memberships.borrow(role)
        yield
    finally:
        if not session.broken:
            memberships.revoke_all()


def inside(server: Database, database: str) -> Database:
    """Return the connection parameters for another database on the same server."""
    return replace(server, parameters={**server.parameters, "dbname": database})


@contextmanager
def enter(server: Database, home: Session, database: str) -> Iterator[Session]:
    """Open a session in a database, even if only its owner has the CONNECT privilege.

    `home` is an open session on the same server. If necessary, it grants the owner's role to its user for the login.
    """
    with ExitStack() as stack:
        with borrowing(home, *column(home, _CLOSED, database)):
            session = stack.enter_context(inside(server, database).session())
        session.execute("set role none; set check_function_bodies = off; set client_min_messages = error")
        session.execute("set default_transaction_isolation = 'read committed'")
        yield session
