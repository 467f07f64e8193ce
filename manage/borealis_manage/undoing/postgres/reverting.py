"""Reverts the changes in the live database, in one transaction of the master user with the owners' privileges."""

import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import count
from typing import Final

import psycopg

from borealis_manage.errors import NotExact
from borealis_manage.importing.postgres.servers import Session, column
from borealis_manage.restoring.postgres.sessions import Memberships, explain_refusal
from borealis_manage.restoring.retries import LOCKS, retry_while_blocked
from borealis_manage.undoing.change_file import ChangeFile
from borealis_manage.undoing.conflicts import (
    CHANGE,
    ConflictSearch,
    Reference,
    StagedRows,
    TemporaryTable,
    UniqueKey,
    select_stale,
)
from borealis_manage.undoing.postgres import catalog, records
from borealis_manage.undoing.postgres.catalog import LiveRelation, LiveSequence, PresentTable
from borealis_manage.undoing.postgres.ddl.columns import RowsMissing
from borealis_manage.undoing.postgres.ddl.losses import LostDefinitions
from borealis_manage.undoing.postgres.ddl.old_values import OldValues
from borealis_manage.undoing.postgres.ddl.reverting import DefinitionReverter
from borealis_manage.undoing.postgres.following import RowFollower
from borealis_manage.undoing.postgres.parents import ParentRows
from borealis_manage.undoing.postgres.past import PastRelation
from borealis_manage.undoing.postgres.staging import PostgresStaging, PostgresWorkspace, stage_table
from borealis_manage.undoing.postgres.writing import PostgresWrites, advance_sequence, list_used_values
from borealis_manage.undoing.procedure import MOST_LATER, RACES, Reversal
from borealis_manage.undoing.values import Repair, UndoRequest

_BUSY: Final = (psycopg.errors.LockNotAvailable, psycopg.errors.DeadlockDetected)
_RACED: Final = (psycopg.errors.UniqueViolation, psycopg.errors.ExclusionViolation, RowsMissing)
_MODES: Final = {"A": "always", "R": "replica"}
_SETTINGS: Final = "set local session_replication_role = replica; set local jit = off; set local work_mem = '32MB'"


class _Again(Exception):
    """The attempt needs a lock that it should have taken first."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PastFindings:
    """What the private server has told, apart from the changed rows."""

    restarted: Sequence[tuple[int, int]]  # the OIDs of sequences, each with a value to pass
    parents: ParentRows
    lost: LostDefinitions
    values: OldValues
    follower: RowFollower


class PostgresReverter:
    """One undo in the live database. The caller opens the transaction, and commits it only if it is written."""

    def __init__(
        self,
        session: Session,
        request: UndoRequest,
        keys: Sequence[str],
        past: PastFindings,
        show: Callable[[str], None],
    ) -> None:
        """`keys` are those of the transactions, for the record."""
        self.notes = list[str]()
        self._session = session
        self._request = request
        self._keys = keys
        self._show = show
        self._space = PostgresWorkspace(session, locks=request.applies)
        self._past = past
        self._definitions = DefinitionReverter(self._space, past.lost, past.values, past.follower, show)
        self._memberships = Memberships(session)
        self._tables = list[PostgresStaging]()
        self._unique = list[UniqueKey]()
        self._references = list[tuple[Reference, LiveRelation]]()  # each with the referenced table
        self._relations = set[LiveRelation]()  # all that are read
        self._exclusive = set[str]()  # the tables that no other session may write meanwhile
        self._restarted = list[tuple[LiveSequence, int]]()
        self._revocations = list[str]()  # of the privileges that it has granted itself
        self._reversal = Reversal()

    def revert(self, file: ChangeFile, offered: Sequence[int]) -> Reversal:
        """Find the conflicts, and write if the request allows that. `offered` are candidates for samples."""
        session = self._session
        session.execute(_SETTINGS)
        self._retry_in_savepoint(self._definitions.create_early)
        restarted = ((catalog.read_sequence(session, oid), value) for oid, value in self._past.restarted)
        self._restarted = [(each, value) for each, value in restarted if each]
        self._borrow(each.owner for each, _ in self._restarted)
        self._stage(file)
        self._retry_in_savepoint(partial(self._attempt, offered))
        for statement in self._revocations:
            session.execute(statement)
        self._memberships.revoke_all()
        self.notes += (*self._past.parents.notes, *self._definitions.list_notes())
        return self._reversal

    def _retry_in_savepoint(self, step: Callable[[], None]) -> None:
        """Run a step in a savepoint, and again if it has waited for a lock, or if another transaction has spoilt it."""
        races = count(1)

        def attempt() -> bool:
            try:
                with self._session.transaction():
                    self._session.execute("set local lock_timeout = '1s'")
                    step()
                    self._session.execute("set local lock_timeout = '10s'")
            except (_Again, *_BUSY):
                return False
            except _RACED:
                if next(races) >= RACES:
                    raise
                return False
            return True

        retry_while_blocked(attempt, LOCKS, self._show)

    def _stage(self, file: ChangeFile) -> None:
        session = self._session
        self._borrow(
            column(session, "select pg_get_userbyid(datdba) from pg_database where datname = current_database()")
        )
        below = defaultdict[int, list[StagedRows]](list)  # by each table and its ancestors
        for number in file.list_changed_tables():
            past = file.tables[number]
            assert isinstance(past, PastRelation)
            if (target := self._definitions.find_target(past)) is None:
                continue
            table = self._open_table(target)
            self._search_in([table.relation])
            staged = self._load(table, file, number)
            self._tables.append(staged)
            session.execute("set local search_path = ''")
            for oid in set(table.lineage):
                below[oid].append(staged.rows)
            for key, is_immediate in catalog.list_unique_keys(session, table, staged.rows):
                self._unique.append(key)
                if not is_immediate:  # only a trigger would check it against concurrent transactions
                    self._exclusive.add(table.relation.source)
        self._retry_in_savepoint(partial(self._find_references, below))
        for relation in self._relations:
            self._gain_access(relation)
        self._definitions.stage_columns(self._open_relation)
        self._search_in(self._relations)

    def _find_references(self, staged: Mapping[int, Sequence[StagedRows]]) -> None:
        with self._definitions.imitate_keys():
            found = list(catalog.list_references(self._session, staged))
        for reference, (parent, child) in found:
            self._references.append((reference, parent))
            self._relations.update((parent, child))

    def _open_relation(self, oid: int) -> LiveRelation | None:
        if relation := catalog.read_relation(self._session, oid):
            self._gain_access(relation)
            self._relations.add(relation)
        return relation

    def _load(self, table: PresentTable, file: ChangeFile, number: int) -> PostgresStaging:
        name = table.relation.name
        if table.required and file.list_first(number, Repair.INSERT, 1):
            problem = f"the deleted rows of {name} have no value for its new column {table.required[0]}"
            raise NotExact(problem, remedy="give that column a default for the time of the undo")
        try:
            return stage_table(self._space, table, file, number, self._show)
        except psycopg.Error as error:
            why = re.sub(r' \w+ relation "borealis_undo_\d+"', "", explain_refusal(error))
            raise NotExact(f"the old rows do not fit the present definition of {name} ({why})") from None

    def _open_table(self, past: PastRelation) -> PresentTable:
        session = self._session
        if found := catalog.read_relation(session, past.oid):
            self._gain_access(found)
            session.execute(f"lock {found.source} in {'row exclusive' if self._space.locks else 'access share'} mode")
        if (relation := catalog.read_relation(session, past.oid)) is None:
            raise NotExact(f"table {past.name} has been dropped since")
        table = catalog.read_table(session, past, relation)
        self._relations.add(relation)
        self._borrow(each.owner for _, each in table.sequences)
        if relation.name != past.name:
            self.notes.append(f"{past.name} has since been renamed to {relation.name}")
        if relation.file != past.file:
            self.notes.append(f"{past.title} has been truncated or rewritten since, and that is not undone")
        if table.added:
            self.notes.append(
                f"new columns of {past.title}, in which inserted rows get the default: {', '.join(table.added)}"
            )
        if dropped := [old.name for old, name in zip(past.columns, table.columns, strict=True) if not name]:
            self.notes.append(
                f"dropped columns of {past.title}, whose old values are not restored: {', '.join(dropped)}"
            )
        return table

    def _attempt(self, offered: Sequence[int]) -> None:
        space = self._space
        forcing = sorted(each.source for each in self._relations if each.forces_policies)
        for source in forcing:
            space.run(f"alter table {source} no force row level security")
        enabling = self._exclude_others() if space.locks else []
        self._show("comparing the rows")
        located = [each.locate_rows(space) for each in self._tables]
        search = self._find_conflicts(located)
        reversal = Reversal(conflicts=search.finish())
        reversal.sound = search.filter_sound(offered)
        if reversal.conflicts:
            reversal.later_ids = self._find_later(search)
        writes = [
            PostgresWrites.plan(space, each, search, rows) for each, rows in zip(self._tables, located, strict=True)
        ]
        self._prepare_reinsertions([each.staged.table for each in writes if each.reinserts])
        self._definitions.compare(reversal)
        if self._may_write(reversal):
            self._write(writes, search)
            self._definitions.write(reversal)
        if self._may_write(reversal):  # a constraint that has returned can be a further conflict
            self._record(search, reversal)
        for statement in (*enabling, *(f"alter table {source} force row level security" for source in forcing)):
            space.run(statement)
        self._reversal = reversal

    def _may_write(self, reversal: Reversal) -> bool:
        return self._request.applies and (self._request.skips_conflicts or not reversal.has_conflicts)

    def _exclude_others(self) -> list[str]:
        """Take the locks on whole tables, and disable what fires on a replica. Return the statements that enable it."""
        for source in sorted(self._exclusive):
            self._space.run(f"lock {source} in exclusive mode")
        enabling = list[str]()
        for table in (each.table for each in self._tables):
            for kind, name, mode in table.active:
                self._space.run(f"alter table {table.relation.source} disable {kind} {name}")
                enabling.append(f"alter table {table.relation.source} enable {_MODES[mode]} {kind} {name}")
        return enabling

    def _find_conflicts(self, located: Sequence[TemporaryTable]) -> ConflictSearch:
        lost = (select_stale(each.rows, rows) for each, rows in zip(self._tables, located, strict=True))
        stale = " union all ".join(lost) or f"select 0::int8 as {CHANGE} where false"
        search = ConflictSearch(self._space, self._space.create_table(stale))
        self._show("checking the keys")
        for key in self._unique:
            search.check_unique(key)
        for reference, parent in self._references:
            referred = search.check_reference(reference)
            for changes in self._past.parents.select_replaced(self._space, reference, parent, referred):
                search.mark_orphaned(changes)
        return search

    def _find_later(self, search: ConflictSearch) -> list[str]:
        """Return some of the transactions that have written the live rows with the keys of conflicts."""
        found = dict[str, None]()
        for key in self._unique:
            for rows in key.side.staged[0]:
                query = f"select distinct t.xmin::text from {search.join_holders(key, rows)} limit {MOST_LATER}"
                found |= dict.fromkeys(column(self._session, query))
        own = {each.partition(" ")[0] for each in self._keys}
        return sorted(found.keys() - own, key=int)

    def _prepare_reinsertions(self, tables: Sequence[PresentTable]) -> None:
        for table in tables:
            if table.added:
                raise NotExact(
                    f"rows of {table.past.title} must be reinserted, and would lose the values of newer columns"
                )
        if self._space.locks and (more := {each.relation.source for each in tables} - self._exclusive):
            self._exclusive |= more
            raise _Again

    def _write(self, writes: Sequence[PostgresWrites], search: ConflictSearch) -> None:
        self._show("writing the rows")
        for each in writes:
            each.delete_rows()
        for each in writes:
            each.write_rows()
        if search.has_orphans():
            raise NotExact("the old rows would violate a foreign key")
        used = [each for staged in self._tables for each in list_used_values(self._space, staged)]
        for sequence, value in (*used, *self._restarted):
            advance_sequence(self._space, sequence, value)

    def _record(self, search: ConflictSearch, reversal: Reversal) -> None:
        marks = () if self._definitions.is_empty else (records.WITH_DEFINITIONS,)
        reversal.undo_id = records.write_record(self._session, (*self._keys, *marks))
        reversal.side_tables = records.write_side_tables(self._session, self._tables, search, reversal.undo_id)
        self._definitions.write_side_tables(reversal)
        reversal.is_written = True

    def _gain_access(self, relation: LiveRelation) -> None:
        self._borrow((relation.owner, relation.schema_owner))
        if lacking := ", ".join(catalog.list_lacking(self._session, relation)):
            self._session.execute(f"grant {lacking} on {relation.name} to current_user")
            self._revocations.append(f"revoke {lacking} on {relation.name} from current_user")

    def _borrow(self, roles: Iterable[str]) -> None:
        for role in roles:
            self._memberships.borrow(role)

    def _search_in(self, relations: Iterable[LiveRelation]) -> None:
        """Let the functions in constraints and indexes resolve unqualified names, as a restore does."""
        schemas = ", ".join(sorted({each.schema for each in relations} | {"public"}))
        self._session.execute(f"set local search_path = pg_catalog, {schemas}")
