"""Applies the changes in the source's binlog to the target, as statements of the master user.

Invariant: each transaction on the target records the binlog position that it reaches. So a crash of the command or of a
server never loses a change or applies one twice. The replay stops at a change that matches no row, and at a statement
that was logged as text and affects a replicated table.
"""

import math
import re
import time
from collections.abc import Collection
from dataclasses import replace
from typing import Final

from borealis_engine.contract.mysql_names import quote_name

from borealis_manage.errors import CommandError, InvalidState, OperationFailed, TimedOut
from borealis_manage.importing.importer import ACCEPT, DUMP, IMPORT, RESTART, TIMEOUT, ServerUnreachable
from borealis_manage.importing.mysql import binlog, definitions, survey
from borealis_manage.importing.mysql.binlog import Boundary, LoggedStatement, RowChanges
from borealis_manage.importing.mysql.job import ImportContext
from borealis_manage.importing.mysql.record import BinlogPosition
from borealis_manage.importing.mysql.servers import StatementRefused, encode, unquote_name
from borealis_manage.importing.mysql.sql_text import NAME, hide_comments
from borealis_manage.importing.mysql.tables import read_tables
from borealis_manage.phrases import render_phrase

SEND_BYTES: Final = 256 << 10  # of statements in one round trip
COMMIT_BYTES: Final = 4 << 20  # small source transactions are batched into one target transaction
SPLIT_BYTES: Final = 64 << 20  # a larger one is applied in parts, because a cluster limits the size of a transaction
SHOW_S: Final = 2.0
MIB: Final = 1 << 20
STOPPED: Final = "the replication has stopped"
# These change no row and no definition of a replicated table
_HARMLESS: Final = re.compile(
    r"(ANALYZE|OPTIMIZE|REPAIR|FLUSH|GRANT|REVOKE|SET|XA)\b|(CREATE|DROP)\s+TEMPORARY\b|CREATE\s+TABLE\b"
    r"|(CREATE|ALTER|DROP|RENAME)\s+(OR\s+REPLACE\s+|ALGORITHM\s*=\s*\w+\s+|DEFINER\s*=\s*\S+\s+|SQL\s+SECURITY\s+\w+\s+)*"
    r"(USER|ROLE|VIEW|TRIGGER|EVENT|FUNCTION|PROCEDURE)\b",
    re.IGNORECASE,
)
_TRUNCATE: Final = re.compile(rf"TRUNCATE\s+(?:TABLE\s+)?(?:({NAME})\s*\.\s*)?({NAME})", re.IGNORECASE)


def catch_up(context: ImportContext, seconds: float = math.inf, *, skip_statement: bool = False) -> int:
    """Apply the source's binlog, up to its current end, to the target. Return the number of changes applied.

    Raise TimedOut if that takes more than `seconds`. With `skip_statement`, skip the statement at which the previous
    replay stopped.
    """
    if not context.plan.replicated:
        return 0
    if (bookmark := context.record.read_bookmark()) is None or bookmark.copier:
        raise InvalidState("the rows are not copied yet", remedy=("run ", IMPORT, " again"), reason="NotStarted")
    goal = survey.read_end(context.source)
    if (backlog := survey.measure_backlog(context.source, bookmark.position)) is None:
        raise _explain_purged()
    if not backlog:
        return 0
    # An interrupted rehearsal or cut-over leaves triggers, and the binlog already has the rows that they would write
    definitions.drop_all(context.target, context.plan.databases, definitions.ACTIVE)
    replay = Replay(context, bookmark.position, skip_statement=skip_statement and bool(bookmark.stopped))
    deadline = time.monotonic() + seconds
    try:
        while replay.position < goal and time.monotonic() < deadline:
            replay.run_until(goal, deadline)
    except ServerUnreachable:
        raise
    except CommandError as error:
        context.target.run("rollback")
        context.record.write_stop(render_phrase(error.problem, str))
        error.add_context(STOPPED)
        raise
    if replay.position < goal:
        raise TimedOut(
            "the target has not caught up", field=TIMEOUT, remedy=("run ", IMPORT, " first, or raise ", TIMEOUT)
        )
    return replay.changes


def _explain_purged() -> CommandError:
    return OperationFailed(
        "the source no longer has the binlog that the import needs",
        remedy=("keep it longer there; then ", *RESTART),
        reason="CannotFollow",
    )


def concerns(statement: LoggedStatement, tables: Collection[str]) -> bool:
    """Return whether a statement may change any of `tables`, based on the identifiers that it contains."""
    text = hide_comments(statement.text).strip()
    if _HARMLESS.match(text):
        return False
    names = {unquote_name(word).lower() for word in re.findall(NAME, text, re.DOTALL) if word[0] != "'"}
    drops_database = re.match(r"DROP\s+(DATABASE|SCHEMA)\b", text, re.IGNORECASE)
    for table in tables:
        database, name = (unquote_name(part).lower() for part in re.findall(NAME, table))
        if database in names and drops_database:
            return True
        if name in names and (database in names or database == statement.database.lower()):
            return True
    return False


class Replay:
    """Applies the binlog of an import's source to its target. This object must be discarded after an error."""

    def __init__(self, context: ImportContext, position: BinlogPosition, *, skip_statement: bool) -> None:
        self._sitting = context
        self._skip_at = position if skip_statement else None
        found = read_tables(context.source, context.target, context.plan)
        self._tables = {name: found[name] for name in context.plan.replicated if name in found}
        self.position = position
        self.changes = 0
        self._unsent = list[tuple[bytes, str]]()  # (statement, table in which it must match a row, or "")
        self._unsent_bytes = self._open_bytes = 0  # the latter are not committed
        self._checks_keys: bool | None = None  # the session's foreign_key_checks; None if unknown
        self._changed = False  # the source's current transaction has changed a replicated table

    def run_until(self, goal: BinlogPosition, deadline: float) -> None:
        """Apply and commit whole transactions until the position `goal`, the deadline, or the end of the binlog."""
        shown = time.monotonic()
        with self._sitting.job.source.session() as feed:
            for event in binlog.read_changes(feed, self.position, self._tables):
                if isinstance(event, Boundary):
                    self._pass(event)
                    if self.position >= goal or time.monotonic() > deadline:
                        break
                    if time.monotonic() - shown > SHOW_S:
                        self._commit()
                        self._show_backlog()
                        shown = time.monotonic()
                elif event.end <= self.position.applied:
                    self._changed = True
                elif isinstance(event, RowChanges):
                    self._apply_rows(event)
                else:
                    self._apply_statement(event)
            else:
                if self._changed:
                    raise ServerUnreachable(
                        "the source has ended its binlog inside a transaction", remedy="run the command again"
                    )
        self._commit()

    def _pass(self, boundary: Boundary) -> None:
        if self._changed and not boundary.committed:
            raise OperationFailed(
                "an XA transaction has changed a replicated table",
                remedy=(*RESTART, ", with ", DUMP),
                reason="CannotFollow",
            )
        if boundary.position > self.position:
            self.position = boundary.position
            self._changed = False
            if self._open_bytes > COMMIT_BYTES:
                self._commit()

    def _apply_rows(self, event: RowChanges) -> None:
        table = event.table
        rows = event.rows
        if event.checks_keys != self._checks_keys:
            self._queue(b"set foreign_key_checks = %d" % event.checks_keys)
            self._checks_keys = event.checks_keys
        if event.kind == binlog.WRITE:
            self._queue(table.render_insert([table.render_row(table.keep_stored(row)) for row in rows]))
        elif event.kind == binlog.DELETE:
            for row in rows:
                self._queue(table.render_change(row, None), table.name)
        else:
            for before, after in zip(rows[::2], rows[1::2], strict=True):
                self._queue(table.render_change(before, after), table.name)
        self.changes = self.changes + 1
        self._changed = True
        if self._open_bytes > SPLIT_BYTES:
            self.position = replace(self.position, applied=event.end)
            self._commit()

    def _apply_statement(self, statement: LoggedStatement) -> None:
        if statement.text.startswith(("SAVEPOINT ", "ROLLBACK TO ")):
            self._queue(encode(statement.text))
        elif truncated := _TRUNCATE.match(hide_comments(statement.text).strip()):
            name = quote_name(unquote_name(truncated[1] or "") or statement.database, unquote_name(truncated[2]))
            if name in self._tables:
                self._commit()  # TRUNCATE commits by itself, and does no harm if it is repeated from here
                self._sitting.target.run(f"set foreign_key_checks = 0; truncate table {name}")
                self.changes = self.changes + 1
                self._checks_keys = None
        elif concerns(statement, self._tables) and self.position != self._skip_at:
            if not self._changed:
                self._commit()
            raise InvalidState(
                f"the source has run this in database '{statement.database}': {statement.text[:2000]}",
                remedy=("run it in the cluster too, and then ", ACCEPT, ", which skips it. Or ", *RESTART),
                reason="SchemaChanged",
            )

    def _queue(self, statement: bytes, table: str = "") -> None:
        if self._unsent_bytes + len(statement) > SEND_BYTES:
            self._send()
        if not self._open_bytes:
            self._unsent.append((b"begin", ""))
        self._unsent.append((statement, table))
        self._unsent_bytes += len(statement)
        self._open_bytes += len(statement)

    def _send(self) -> None:
        unsent, self._unsent, self._unsent_bytes = self._unsent, [], 0
        if not unsent:
            return
        remedy = ("undo what was written to the cluster, and run ", IMPORT, " again; or ", *RESTART)
        try:
            counts = self._sitting.target.run(b";".join(statement for statement, _ in unsent))
        except StatementRefused as error:
            raise OperationFailed(error.problem, remedy=error.remedy or remedy, reason="RowsDiffer") from error
        for (_, table), count in zip(unsent, counts, strict=True):
            if table and not count:
                raise OperationFailed(
                    f"the cluster lacks a row of {table} that the source has changed",
                    remedy=remedy,
                    reason="RowsDiffer",
                )

    def _commit(self) -> None:
        self._send()
        self._sitting.record.write_position(self.position)
        self._sitting.target.run("commit")
        self._open_bytes = 0

    def _show_backlog(self) -> None:
        backlog = survey.measure_backlog(self._sitting.source, self.position)
        self._sitting.job.show(f"applying the source's changes: {describe_backlog(backlog)}")


def describe_backlog(backlog: int | None) -> str:
    """Format the number of binlog bytes still to apply. Raise CommandError for None, which means they were purged."""
    if backlog is None:
        raise _explain_purged()
    return f"{backlog / MIB:,.1f} MiB of binlog behind"
