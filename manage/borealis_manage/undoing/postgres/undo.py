"""The entry point of an undo on PostgreSQL. Only one undo per database writes at a time."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from typing import Final

import psycopg
from borealis_engine.contract.tracing import LoggedTransaction
from borealis_engine.contract.transactions import UNDO_SCHEMA, ChangeKind

from borealis_manage.errors import InvalidArgument, NotExact
from borealis_manage.importing.importer import name_some
from borealis_manage.importing.postgres.servers import Database, Session, column
from borealis_manage.restoring.postgres.sessions import enter, explain_refusal
from borealis_manage.restoring.retries import retry_while_blocked
from borealis_manage.undoing.change_file import ChangeFile
from borealis_manage.undoing.postgres.ddl.old_values import OldValues
from borealis_manage.undoing.postgres.ddl.reading import DefinitionReader
from borealis_manage.undoing.postgres.following import RowFollower
from borealis_manage.undoing.postgres.parents import ParentRows
from borealis_manage.undoing.postgres.past import PastDatabase
from borealis_manage.undoing.postgres.reading import PostgresReader
from borealis_manage.undoing.postgres.records import WITH_DEFINITIONS, read_record, read_undone
from borealis_manage.undoing.postgres.reverting import PastFindings, PostgresReverter
from borealis_manage.undoing.procedure import OTHER_UNDO, Reversal, identify
from borealis_manage.undoing.tracer import TracerClient
from borealis_manage.undoing.values import UndoRequest

_LOCK: Final = f"select 1 where pg_try_advisory_lock(hashtextextended('{UNDO_SCHEMA}', 0))"
_PUBLISHES_ALL: Final = "select 1 from pg_publication where puballtables"


class PostgresUndo:
    """PostgreSQL's implementation of `UndoEngine`."""

    _session: Session  # in the database of the transactions; set by `begin_undo`
    _findings: PastFindings  # set by `read_changes`

    def __init__(self, server: Database, home: Session, stack: ExitStack, show: Callable[[str], None]) -> None:
        self.notes = list[str]()
        self._server = server
        self._home = home
        self._stack = stack
        self._show = show
        self._sessions = dict[str, Session]()  # by database

    def read_undone(self, transactions: Sequence[LoggedTransaction]) -> set[str]:
        """Return the keys of the transactions that are undone."""
        return read_undone(self._enter_database(transactions))

    def begin_undo(self, transactions: Sequence[LoggedTransaction], *, applies: bool) -> None:
        """Connect to the database of the transactions. With `applies`, exclude other undos there."""
        self._session = self._enter_database(transactions)
        if applies:
            retry_while_blocked(lambda: column(self._session, _LOCK), OTHER_UNDO, self._show)

    def read_changes(self, tracer: TracerClient, transactions: Sequence[LoggedTransaction], file: ChangeFile) -> None:
        """Read the rows and the definitions from the private server."""
        for transaction in transactions:
            _require_revertible(self._session, transaction)
        past = PastDatabase(tracer, transactions[0].database)
        follower = RowFollower(tracer, file.database)
        values = OldValues(file.database, follower)
        definitions = DefinitionReader(past, values, self._show)
        parents = ParentRows(past, file, follower, [each.position for each in transactions])
        reader = PostgresReader(past, transactions, file, definitions=definitions, parents=parents, show=self._show)
        with past.stack, _refusing("cannot read the old rows"):
            reader.read_all(tracer)
        self.notes += reader.notes
        self._findings = PastFindings(
            restarted=reader.restarted,
            parents=parents,
            lost=definitions.finish(),
            values=values,
            follower=follower,
        )

    def list_recorded(self, transactions: Sequence[LoggedTransaction], file: ChangeFile) -> set[str]:
        """Return the keys of what the undos among the transactions have reverted."""
        return {key for each in transactions if each.is_undo for key in read_record(self._session, each.id)}

    def revert_changes(
        self, transactions: Sequence[LoggedTransaction], file: ChangeFile, request: UndoRequest, offered: Sequence[int]
    ) -> Reversal:
        """Find the conflicts, and revert the other changes if the request allows that."""
        session = self._session
        keys = [identify(each) for each in transactions]
        reverter = PostgresReverter(session, request, keys, self._findings, self._show)
        with _refusing("cannot write the old rows"), session.transaction() as transaction:
            if not request.applies:  # without locks, the rules agree with each other only in one snapshot
                session.execute("set transaction isolation level repeatable read")
            reversal = reverter.revert(file, offered)
            transaction.force_rollback = not reversal.is_written
        self.notes += reverter.notes
        if reversal.conflicts and column(session, _PUBLISHES_ALL):
            self.notes.append("a publication FOR ALL TABLES includes the side tables, so its subscribers need them too")
        return reversal

    def _enter_database(self, transactions: Sequence[LoggedTransaction]) -> Session:
        if len({each.database for each in transactions}) > 1:
            listed = name_some(sorted({name for each in transactions for name in each.databases}))
            raise InvalidArgument(
                f"the transactions are in several databases ({listed})", remedy="choose one with --database"
            )
        names = column(self._home, "select datname from pg_database where oid = %s", transactions[0].database)
        if not names:
            raise NotExact("the database has been dropped since")
        if names[0] not in self._sessions:
            self._sessions[names[0]] = self._stack.enter_context(enter(self._server, self._home, names[0]))
        return self._sessions[names[0]]


def _require_revertible(session: Session, transaction: LoggedTransaction) -> None:
    if transaction.is_undo and WITH_DEFINITIONS in read_record(session, transaction.id):
        raise NotExact(f"transaction {transaction.id} is an undo of DDL", remedy="run that DDL again")
    for change in transaction.changes:
        if change.kind is ChangeKind.REPLACE_TABLE:
            problem = f"transaction {transaction.id} has replaced {change.schema}.{change.table} with another table"
            raise NotExact(f"{problem}, and the WAL does not link the rows of the two")


@contextmanager
def _refusing(problem: str) -> Iterator[None]:
    try:
        yield
    except psycopg.Error as error:
        raise NotExact(f"{problem} ({explain_refusal(error)})") from None


@contextmanager
def open_undo(server: Database, show: Callable[[str], None]) -> Iterator[PostgresUndo]:
    """Connect to the live cluster."""
    server = replace(server, parameters={**server.parameters, "application_name": "borealis undo"})
    with server.session() as home, ExitStack() as stack:
        yield PostgresUndo(server, home, stack, show)
