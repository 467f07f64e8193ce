"""The entry point of an undo on MySQL. Only one undo writes at a time."""

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Final

from borealis_engine.contract.tracing import LoggedTransaction
from borealis_engine.contract.transactions import UNDO_SCHEMA

from borealis_manage.importing.mysql.servers import ImportSession, MysqlServer
from borealis_manage.restoring.retries import retry_while_blocked
from borealis_manage.undoing.change_file import ChangeFile, ImageSide
from borealis_manage.undoing.mysql.definitions import DdlReverter, complete_remainder
from borealis_manage.undoing.mysql.exemption import TriggerExemption
from borealis_manage.undoing.mysql.following import Follower, fold_names, folds_names
from borealis_manage.undoing.mysql.journal import UndoJournal
from borealis_manage.undoing.mysql.past import MysqlTable, decode_values
from borealis_manage.undoing.mysql.reading import MysqlReader
from borealis_manage.undoing.mysql.records import MARKS, commit_undo, read_undone
from borealis_manage.undoing.mysql.refusals import refusing
from borealis_manage.undoing.mysql.reverting import MysqlReverter, RowOrder
from borealis_manage.undoing.procedure import OTHER_UNDO, Reversal, identify, note_definitions
from borealis_manage.undoing.tracer import TracerClient
from borealis_manage.undoing.values import UndoRequest

_FRACTION: Final = re.compile(rb"(?:^|[\s:,\[])-?\d+\.\d")
_UNWRITABLE: Final = "cannot write the old rows"
_RESUMED: Final = (
    "an interrupted undo has already reverted a part of these transactions, which is not listed here. "
    f"If it has skipped conflicts, their old rows are in the database {UNDO_SCHEMA}"
)


class MysqlUndo:
    """MySQL's implementation of `UndoEngine`."""

    _journal: UndoJournal  # set by `begin_undo`
    _follower: Follower  # set by `read_changes`

    def __init__(self, session: ImportSession, show: Callable[[str], None]) -> None:
        self.notes = list[str]()
        self._session = session
        self._show = show

    def read_undone(self, transactions: Sequence[LoggedTransaction]) -> set[str]:
        """Return the keys of the transactions that are undone."""
        return read_undone(self._session)

    def begin_undo(self, transactions: Sequence[LoggedTransaction], *, applies: bool) -> None:
        """Open the journal. With `applies`, exclude other undos, and complete the DDL of an interrupted one."""
        session = self._session
        if applies:
            retry_while_blocked(
                lambda: session.column(f"select get_lock('{UNDO_SCHEMA}', 0)") == ["1"], OTHER_UNDO, self._show
            )
        self._journal = UndoJournal(session, [identify(each) for each in transactions], self._show)
        if applies:
            self.notes += complete_remainder(session, self._journal, self._show)
        if self._journal.has_begun:
            self.notes.append(_RESUMED)

    def read_changes(self, tracer: TracerClient, transactions: Sequence[LoggedTransaction], file: ChangeFile) -> None:
        """Read the rows and the definitions from the private server, and follow the rows until now."""
        if folds_names(self._session):
            transactions = [fold_names(each) for each in transactions]
        with refusing("cannot read the old rows"):
            damage = MysqlReader(tracer, transactions, file, self._journal, self._show).read_all()
        self.notes += (*note_definitions(damage.staying), *damage.notes)
        self._follower = Follower(tracer, self._session, transactions, file, damage)
        self._follower.follow_log()

    def list_recorded(self, transactions: Sequence[LoggedTransaction], file: ChangeFile) -> set[str]:
        """Return the keys of what the undos among the transactions have reverted."""
        marks = (number for number, table in enumerate(file.tables) if table.title == MARKS)
        rows = (decode_values(new) for number in marks for _, _, new in file.list_written(number))
        return {key.decode() for (key,) in rows if key}

    def revert_changes(
        self, transactions: Sequence[LoggedTransaction], file: ChangeFile, request: UndoRequest, offered: Sequence[int]
    ) -> Reversal:
        """Find the conflicts, and revert the other changes if the request allows that."""
        session = self._session
        follower = self._follower
        keys = [identify(each) for each in transactions]
        exemption = TriggerExemption(session, self._journal, self._show)
        suffix = f"{transactions[0].position:x}"
        order = RowOrder(file=file, request=request, offered=offered, suffix=suffix, exemption=exemption)
        if follower.damage.is_empty and not self._journal.has_begun:
            reversal = self._revert_rows(order, keys)
        else:
            with refusing(_UNWRITABLE):
                definitions = DdlReverter(session, self._journal, follower, order, self._show)
                reversal = definitions.revert(keys)
            self.notes += definitions.programs.notes
        self.notes += exemption.notes
        reversal.later_ids = follower.later
        self.notes += _note_decimals(file)
        return reversal

    def _revert_rows(self, order: RowOrder, keys: Sequence[str]) -> Reversal:
        """An error in restoring the triggers is no refusal, because the rows may have been written."""
        try:
            with order.exemption.restoring(), refusing(_UNWRITABLE):
                reverter = MysqlReverter(self._session, self._follower, order, self._show, {})
                return reverter.revert(partial(commit_undo, self._session, keys))
        finally:
            if order.exemption.has_begun:
                self._journal.drop_staging()


def _note_decimals(file: ChangeFile) -> Iterator[str]:
    """The text of JSON does not tell a DECIMAL from a DOUBLE that prints the same digits."""
    for number, table in enumerate(file.tables):
        assert isinstance(table, MysqlTable)
        places = [place for place, each in enumerate(table.columns) if each.kind == "json"]
        rows = (decode_values(each.data) for each in file.list_rows(number, ImageSide.OLD)) if places else ()
        if any(_FRACTION.search(row[place] or b"") for row in rows for place in places):
            yield f"a DECIMAL within a JSON value of {table.title} may return as a DOUBLE with the same digits"


@contextmanager
def open_undo(server: MysqlServer, show: Callable[[str], None]) -> Iterator[MysqlUndo]:
    """Connect to the live cluster."""
    with server.session() as session:
        yield MysqlUndo(session, show)
