"""Restores a whole PostgreSQL database.

A database that does not exist is loaded under a staging name, and renamed at the end. An existing empty database is
filled in place, in one transaction. It cannot be replaced, because the instance's agent recreates a database that a
Kubernetes object requests as soon as its name is free, and because only the agent can create some extensions.
"""

import itertools
import re
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

import psycopg

from borealis_manage.errors import InvalidState, OperationFailed
from borealis_manage.importing.postgres.servers import Database, Session, column, render
from borealis_manage.restoring.names import name_destination, name_staging
from borealis_manage.restoring.postgres.clone import OF_USERS, RELATIONS, PastServer
from borealis_manage.restoring.postgres.large_objects import restore_large_objects
from borealis_manage.restoring.postgres.loader import ObjectLoader
from borealis_manage.restoring.postgres.sessions import borrowing, enter
from borealis_manage.restoring.postgres.toc import QUOTED, DumpedObject
from borealis_manage.restoring.retries import retry_while_blocked
from borealis_manage.restoring.values import RestoreRequest, RestoreResult

BATCH: Final = 30  # steps in one transaction: each keeps locks, and PostgreSQL caches 64 subtransactions
LOCKS_PER_OBJECT: Final = 4  # a table, its type, and its TOAST table with an index
_NO_OBJECTS: Final = ("ENCODING", "STDSTRINGS", "SEARCHPATH", "DATABASE")
_OWNER: Final = "select pg_get_userbyid(datdba) from pg_database where datname = %s"
_ADMITS: Final = "select datallowconn and datconnlimit not in (0, -2) from pg_database where datname = %s"
_CONTENT: Final = f"select 1 from {RELATIONS} where relkind in ('r', 'p', 'v', 'm', 'f') and {OF_USERS} limit 1"
_LOCK_TABLE: Final = """
    select current_setting('max_locks_per_transaction')::int8 * current_setting('max_connections')::int
"""
_LOCALE: Final = """
    select concat_ws(' ', pg_encoding_to_char(encoding), datcollate, to_jsonb(d) ->> 'daticulocale',
        to_jsonb(d) ->> 'datlocale') from pg_database d where datname = current_database()
"""
_SUBSCRIPTIONS: Final = """
    select subname from pg_subscription join pg_database d on d.oid = subdbid where datname = current_database()
"""
_CONFIGURATION: Final = """
    select c.oid, c.oid::regclass::text, condition from pg_extension, unnest(extconfig, extcondition) t (id, condition)
    join pg_class c on c.oid = id where relkind = 'r'
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class DatabaseRestore:
    """Restores one database from its dumped definitions."""

    server: Database
    home: ObjectLoader  # works in the cluster's database `postgres`, and collects all notes and counts
    dumped: Sequence[DumpedObject]
    staging: str
    name: str  # the final name of the restored database

    @property
    def definition(self) -> DumpedObject:
        """The dump entry that creates the database itself."""
        return next(each for each in self.dumped if each.kind == "DATABASE")

    @property
    def content(self) -> list[DumpedObject]:
        """The dump entries for the objects inside the database."""
        return [each for each in self.dumped if not _is_property(each) and not _is_built_in(each)]

    def create(self, *, empty: bool) -> None:
        """Restore the database under a staging name, and then rename it, so that applications never see it incomplete.

        With `empty`, only the database itself is created, without its objects.
        """
        session = self.home.target
        try:
            session.execute(self._rename(self.definition, self.staging).create)
            with self.home.transaction():
                owner = self.home.choose_owner(self.definition.owner)
                session.execute(render("revoke connect on database {} from public", self.staging))
                session.execute(render("alter database {} owner to {}", self.staging, owner))
            if not empty:
                self._fill_staging()
            retry_while_blocked(
                lambda: self._publish(owner, empty), f"the sessions in {self.staging} to end", self.home.show
            )
        finally:
            if not session.broken:
                drop_staging(session, self.staging)

    def fill_in_place(self, extensions: Sequence[str]) -> None:
        """Restore into an existing empty database, in one transaction.

        `extensions` are those that the writer's agent is configured to create. First wait until it has created the ones
        that the restored objects need.
        """
        with enter(self.server, self.home.target, self.name) as target:
            if len(self.content) * LOCKS_PER_OBJECT > int(*column(target, _LOCK_TABLE)):
                raise InvalidState(
                    f"{len(self.content):,} objects are too many to fill database {self.name} in one transaction",
                    remedy="restore it under another name, or raise max_locks_per_transaction in spec.parameters",
                )
            needed = {each.name for each in self.content if each.kind == "EXTENSION"}.intersection(extensions)
            awaited = f"the writer to create {', '.join(sorted(needed))} (see condition ExtensionsReady)"
            present = "select extname from pg_extension"
            retry_while_blocked(lambda: needed.issubset(column(target, present)), awaited, self.home.show)
            loader = self._open_loader(target)
            [former], [locale] = (column(session, _LOCALE) for session in (loader.past, target))
            if former != locale:
                loader.notes.append(f"the empty database keeps its encoding and locale, {locale} instead of {former}")
            with loader.transaction():
                if column(target, _OWNER, self.name) == [target.info.user]:
                    owner = loader.choose_owner(self.definition.owner)
                    target.execute(render("alter database {} owner to {}", self.name, owner))
                deque(self._load(loader), maxlen=0)
                self._set_properties(loader)

    def _fill_staging(self) -> None:
        with enter(self.server, self.home.target, self.staging) as target:
            loader = self._open_loader(target)
            steps = self._load(loader)
            while True:
                with loader.transaction():
                    if not list(itertools.islice(steps, BATCH)):
                        return

    def _open_loader(self, target: Session) -> ObjectLoader:
        loader = ObjectLoader(self.home.past, target, self.dumped, self.home.show)
        loader.notes = self.home.notes
        loader.rows = self.home.rows
        return loader

    def _load(self, loader: ObjectLoader) -> Iterator[object]:
        schemas = set(column(loader.target, "select nspname from pg_namespace")) - {"public"}
        yield from loader.load([each for each in self.content if each.kind != "SCHEMA" or each.name not in schemas], {})
        for oid, name, condition in loader.past.execute(_CONFIGURATION).fetchall():
            try:
                with loader.target.transaction():
                    if loader.copier.has_rows(name, condition):
                        loader.copier.copy_table(oid, name, condition=condition)
            except OperationFailed as error:
                loader.notes.append(f"not restored: the settings of an extension: {error.problem}")
        yield from restore_large_objects(loader)

    def _publish(self, owner: str, is_empty: bool) -> bool:
        """Rename the staging database to its final name. Return False if a session is still connected to it.

        `is_empty` means that nothing was restored into it. It is then no error if the agent has meanwhile created a
        database with the final name.
        """
        session = self.home.target
        with self.home.transaction():
            self.home.memberships.borrow(owner)
            try:
                with session.transaction():
                    session.execute(render("alter database {} rename to {}", self.staging, self.name))
            except psycopg.errors.ObjectInUse:
                return False
            except psycopg.errors.DuplicateDatabase:
                if is_empty:  # the agent was faster
                    return True
                raise
            session.execute(render("grant connect on database {} to public", self.name))
            self._set_properties(self.home)
        return True

    def _set_properties(self, loader: ObjectLoader) -> None:
        for entry in filter(_is_property, self.dumped):
            loader.borrow_owners(entry)
            loader.grant(self._rename(entry, self.name))

    def _rename(self, entry: DumpedObject, name: str) -> DumpedObject:
        old = self.definition.drop[len("DROP ") : -len(";\n")]
        new = render("DATABASE {}", name)
        pattern = rf"({re.escape(old)})(?= )|{QUOTED}"
        return replace(entry, create=re.sub(pattern, lambda found: new if found[1] else found[0], entry.create))


def restore_database(
    clone: PastServer, server: Database, home: Session, request: RestoreRequest, show: Callable[[str], None]
) -> RestoreResult:
    """Restore the requested database from the temporary clone into the live cluster.

    `home` is a session in the live cluster's `postgres` database.
    """
    name = name_destination(request, lambda each: _is_in_use(server, home, each))
    managed = request.managed or {}
    with clone.open_database(request.database) as past:
        show(f"dumping the definitions of database {request.database}")
        dumped = clone.dump_schema(request.database, home)
        loader = ObjectLoader(past, home, dumped, show)
        loader.notes += [f"not restored: subscription {each}" for each in column(past, _SUBSCRIPTIONS)]
        staging = name_staging(request.database)
        restore = DatabaseRestore(server=server, home=loader, dumped=dumped, staging=staging, name=name)
        exists = bool(column(home, _OWNER, name))
        if not exists:
            restore.create(empty=name in managed)
        if exists or name in managed:
            restore.fill_in_place(managed.get(name, ()))
    return RestoreResult(
        database=request.database,
        copy="" if name == request.database else name,
        table_count=len(loader.rows),
        rows=sum(loader.rows.values()),
        notes=tuple(dict.fromkeys(loader.notes)),
    )


def drop_staging(home: Session, staging: str) -> None:
    """Drop the staging database left by a failed or interrupted restore.

    `home` is a session in the live cluster's `postgres` database.
    """
    for owner in column(home, _OWNER, staging):
        with borrowing(home, owner):
            home.execute(render("drop database {}", staging))


def _is_in_use(server: Database, home: Session, name: str) -> bool:
    """Return whether a database exists, and is not known to be empty.

    `home` is a session in the `postgres` database of `server`.
    """
    admits = column(home, _ADMITS, name)
    if admits != [True] or name == "template1":
        return bool(admits)
    with enter(server, home, name) as session:
        return bool(column(session, _CONTENT))


def _is_property(entry: DumpedObject) -> bool:
    is_addition = entry.kind in ("ACL", "COMMENT") and entry.name.startswith("DATABASE ")
    return is_addition or entry.kind == "DATABASE PROPERTIES"


def _is_built_in(entry: DumpedObject) -> bool:
    """Return whether a dumped object is created automatically, by PostgreSQL, an extension or Borealis's agent."""
    if entry.kind == "COMMENT":
        return entry.name.startswith("EXTENSION ")
    is_audit = (entry.kind, entry.name) == ("EXTENSION", "pgaudit")
    return is_audit or entry.kind in _NO_OBJECTS or entry.schema == "pg_catalog"
