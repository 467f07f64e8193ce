"""Reverts the changes in the live cluster, in one transaction of the master user."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import count
from typing import Final

from borealis_engine.contract.mysql_names import quote_name
from borealis_engine.contract.tracing import UNDO_STAGING

from borealis_manage.errors import NotExact
from borealis_manage.importing.mysql.servers import ImportSession, StatementRefused
from borealis_manage.restoring.mysql import catalog
from borealis_manage.restoring.mysql.catalog import ForeignKey
from borealis_manage.restoring.names import TablePath
from borealis_manage.restoring.retries import LOCKS, retry_while_blocked
from borealis_manage.undoing.change_file import ChangeFile
from borealis_manage.undoing.conflicts import CHANGE, ConflictSearch, select_stale
from borealis_manage.undoing.mysql import records, staging
from borealis_manage.undoing.mysql.exemption import TriggerExemption
from borealis_manage.undoing.mysql.following import Follower
from borealis_manage.undoing.mysql.parents import ParentKey
from borealis_manage.undoing.mysql.past import MysqlTable, TableName
from borealis_manage.undoing.mysql.programs import BUSY
from borealis_manage.undoing.mysql.staging import MysqlStaging, MysqlWorkspace
from borealis_manage.undoing.mysql.trigger_text import ExactTrigger
from borealis_manage.undoing.mysql.writing import MysqlWrites, Raced
from borealis_manage.undoing.procedure import RACES, Reversal
from borealis_manage.undoing.values import UndoRequest

DUPLICATE: Final = 1062
_SETTINGS: Final = """
    set transaction_isolation = 'READ-COMMITTED', transaction_read_only = 0, character_set_results = binary,
    innodb_lock_wait_timeout = 1, lock_wait_timeout = 1, cte_max_recursion_depth = 4294967295,
    join_buffer_size = 33554432, completion_type = 0
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class RowOrder:
    """The rows to revert."""

    file: ChangeFile
    request: UndoRequest
    offered: Sequence[int]  # the changes for the samples
    suffix: str  # ends the names of side tables
    exemption: TriggerExemption


class _WouldFire(Exception):
    """An attempt has ended before its first write, which would fire triggers."""

    def __init__(self, triggers: Mapping[TableName, Sequence[ExactTrigger]]) -> None:
        super().__init__()
        self.triggers = triggers


class MysqlReverter:
    """The rows of one undo in the live cluster."""

    _commit: Callable[[], str]  # set by `revert`

    def __init__(
        self,
        session: ImportSession,
        follower: Follower,
        order: RowOrder,
        show: Callable[[str], None],
        stand_ins: Mapping[TableName, str],
    ) -> None:
        """`stand_ins` are the tables that take the rows of the dropped ones."""
        self._session = session
        self._follower = follower
        self._dropped = follower.damage.tables
        self._order = order
        self._file = order.file
        self._request = order.request
        self._show = show
        self._stand_ins = stand_ins
        session.run(_SETTINGS)
        tables = {number: self._file.tables[number] for number in self._file.list_changed_tables()}
        self._past = {
            number: replace(table, stand_in=stand_ins.get(table.path, ""))
            for number, table in tables.items()
            if isinstance(table, MysqlTable)
        }
        self._space = MysqlWorkspace(
            session, next((each.path[0] for each in self._past.values()), ""), locks=self._request.applies
        )
        self._tables = list[MysqlStaging]()
        self._reversal = Reversal()

    def revert(self, commit: Callable[[], str]) -> Reversal:
        """Find the conflicts, and write if the request allows that. `commit` records the undo, and returns its ID."""
        self._commit = commit
        offered = self._order.offered
        for number, table in self._past.items():
            self._require_unaltered(table)
            self._session.run(f"use {quote_name(table.path[0])}")  # DELETE resolves its alias only with a database
            self._tables.append(staging.stage_table(self._space, table, self._file, number, self._show))
        if not self._request.applies:
            self._keep_attempting(offered, {})
            self._session.run("rollback")
            return self._reversal
        records.create_records(self._session)
        columns = {
            each.title: records.SideColumns(query=f"select {each.render_copy('t')} from {each.name} t where false")
            for each in self._past.values()
            if self._request.skips_conflicts
        }
        with records.preparing_side_tables(self._session, columns, self._order.suffix) as sides:
            self._keep_attempting(offered, sides)
        return self._reversal

    def _keep_attempting(self, offered: Sequence[int], sides: Mapping[str, str]) -> None:
        races = count(1)

        def attempt() -> bool:
            try:
                self._reversal = self._attempt_exempted(offered, sides)
            except StatementRefused as error:
                if error.number not in BUSY and (error.number != DUPLICATE or next(races) >= RACES):
                    raise
            except Raced:
                if next(races) >= RACES:
                    raise
            else:
                return True
            self._session.run("rollback")
            return False

        retry_while_blocked(attempt, LOCKS, self._show)

    def _attempt_exempted(self, offered: Sequence[int], sides: Mapping[str, str]) -> Reversal:
        """Only an attempt shows which triggers would fire. Their DDL commits, so another attempt follows it."""
        for _ in range(RACES):
            try:
                return self._attempt(offered, sides)
            except _WouldFire as error:
                self._session.run("rollback")
                self._order.exemption.exempt(error.triggers)
                self._session.run(_SETTINGS)
        raise NotExact("triggers keep changing during the undo", remedy="run the command again")

    def _list_firing(self, writes: Sequence[MysqlWrites]) -> dict[TableName, list[ExactTrigger]]:
        firing = dict[TableName, list[ExactTrigger]]()
        for each in writes:
            table = each.staged.table
            if events := each.list_events():
                self._session.ask(f"select 1 from {table.name} limit 0")  # which keeps others from adding a trigger
                firing[table.path] = self._order.exemption.list_firing(table.path, events)
        return {path: triggers for path, triggers in firing.items() if triggers}

    def _attempt(self, offered: Sequence[int], sides: Mapping[str, str]) -> Reversal:
        self._session.run("begin")
        reversal = Reversal()
        writes = list[MysqlWrites]()
        if self._tables:
            search, writes = self._plan(offered, reversal)
        self._require_parents(search if self._tables else None)
        firing = self._list_firing(writes)
        if not self._request.applies or (reversal.conflicts and not self._request.skips_conflicts):
            return reversal
        if firing:
            raise _WouldFire(firing)
        self._show("writing the rows")
        for each in writes:
            each.delete_rows()
        for each in writes:
            each.write_rows(self._file)
            title = each.staged.table.title
            if reversal.conflicts and records.write_side_table(self._session, each.staged, search, sides[title]):
                reversal.side_tables[title] = sides[title]
        if writes and search.has_orphans():
            raise Raced("the old rows would violate a foreign key")
        reversal.undo_id = self._commit()
        reversal.is_written = True
        return reversal

    def _plan(self, offered: Sequence[int], reversal: Reversal) -> tuple[ConflictSearch, list[MysqlWrites]]:
        space = self._space
        self._show("comparing the rows")
        located = [each.locate_rows(space) for each in self._tables]
        lost = (select_stale(each.rows, rows) for each, rows in zip(self._tables, located, strict=True))
        search = ConflictSearch(space, space.create_table(" union all ".join(lost), f"({CHANGE})"))
        self._show("checking the keys")
        for staged in self._tables:
            self._require_unaltered(staged.table)  # this transaction now keeps others from altering it
            path = staged.table.path
            dropped = self._dropped.get(path)
            unique_keys = dropped.unique_keys if dropped else staging.read_unique_keys(self._session, path)
            for parts in unique_keys.values():
                search.check_unique(staging.describe_unique_key(staged, parts))
        self._check_references(search)
        reversal.conflicts = search.finish()
        reversal.sound = search.filter_sound(offered)
        return search, [
            MysqlWrites.plan(space, each, search, rows) for each, rows in zip(self._tables, located, strict=True)
        ]

    def _list_live_keys(self, paths: Iterable[TablePath]) -> list[ForeignKey]:
        """Return the foreign keys from and to some databases, of the tables that stay as they are."""
        databases = dict.fromkeys(path[0] for path in paths)
        found = (key for database in databases for key in catalog.list_foreign_keys(self._session, database))
        keys = {(key.child, key.name): key for key in found}.values()
        return [key for key in keys if key.child not in self._dropped and not key.child[0].startswith(UNDO_STAGING)]

    def _check_references(self, search: ConflictSearch) -> None:
        staged: dict[TablePath, MysqlStaging] = {each.table.path: each for each in self._tables}
        keys = [*self._list_live_keys(staged), *(key for each in self._dropped.values() for key in each.keys)]
        keys += self._follower.damage.list_references()
        references = [
            (ParentKey.find(key), staging.describe_reference(key, staged, self._stand_ins))
            for key in keys
            if key.child in staged or key.parent in staged
        ]
        adopted = [search.check_reference(reference).live for _, reference in references]
        if self._request.applies and any(adopted):
            self._follower.follow_log()  # the parents are locked, so none can be replaced after this
        for parent, reference in references:
            if changes := self._follower.taken.select_replaced(self._space, parent, reference):
                search.mark_orphaned(changes)

    def _require_parents(self, search: ConflictSearch | None) -> None:
        """Raise NotExact if other rows refer to a row that only the holder of a dropped table's name has."""
        held = [path for path, each in self._dropped.items() if each.has_holder]
        staged: dict[TablePath, MysqlStaging] = {each.table.path: each for each in self._tables}
        for key in (key for key in self._list_live_keys(held) if key.parent in held):
            match = " and ".join(f"p.{referred} = c.{own}" for own, referred in key.columns)
            query = f"select 1 from {quote_name(*key.child)} c join {quote_name(*key.parent)} p on {match}"
            if search and key.parent in staged:
                returning = f"select 1 from {staged[key.parent].rows.old} p where {match} and {search.is_sound('p')}"
                query += f" where not exists ({returning})"
            if self._space.ask(f"{query} limit 1"):
                raise NotExact(f"{key.title} refers to rows that the old table {'.'.join(key.parent)} lacks")

    def _require_unaltered(self, table: MysqlTable) -> None:
        if not table.stand_in and MysqlTable.read(self._session, table.path).layout != table.layout:
            raise NotExact(f"the columns or the primary key of {table.title} have changed since")
