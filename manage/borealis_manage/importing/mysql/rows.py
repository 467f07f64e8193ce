"""Copies table rows from a consistent snapshot of the source to the target, and compares the two servers' tables.

Invariant: the snapshot of the replicated tables contains exactly the transactions before its recorded binlog position,
from which replication continues.
"""

import secrets
import time
from collections import deque
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from typing import Final

from borealis_manage.errors import InvalidState, OperationFailed, TimedOut, Unavailable
from borealis_manage.importing.importer import FROM, RESTART, STOP_WRITES, ServerUnreachable, explain_busy, name_some
from borealis_manage.importing.mysql import steps, survey
from borealis_manage.importing.mysql.job import ImportContext, MysqlJob, open_context, retry_while_unreachable
from borealis_manage.importing.mysql.record import BinlogPosition
from borealis_manage.importing.mysql.servers import ImportSession, StatementRefused
from borealis_manage.importing.mysql.tables import TargetTable, read_tables

STATEMENT_BYTES: Final = 1 << 20  # each statement is a transaction
LOCK_TRIES: Final = 20
LOCK_WAIT_S: Final = 1  # short, because a pending lock request blocks writes on the source
LOCK_PAUSE_S: Final = 2.0
SHOW_S: Final = 5.0
_LOCK_ERRORS: Final = (1205, 1213)  # a timeout, a deadlock
_DENIED: Final = (1044, 1045, 1227)
_LONG_STATEMENTS: Final = """
    select 1 from information_schema.processlist
    where command in ('Query', 'Execute') and time > 1 and info is not null and state <> 'User lock'
"""
_SNAPSHOT: Final = """
    set character_set_results = binary; set session transaction isolation level repeatable read;
    start transaction with consistent snapshot, read only
"""


def copy_replicated(job: MysqlJob) -> None:
    """Make the initial copy of the tables that will be replicated, unless it is already complete.

    If the target fails over, the copy resumes with the table that was in progress.
    """
    with ExitStack() as stack:
        with open_context(job) as context:
            bookmark = context.record.read_bookmark()
            if not context.plan.replicated or (bookmark and not bookmark.copier):
                return
            snapshot = stack.enter_context(job.source.session())
            copier = secrets.token_hex(8)
            position = _pin_snapshot(context, snapshot)
            steps.require_same_schema(context)
            context.record.write_position(position, copier=copier)
        retry_while_unreachable(partial(_copy_remaining, job, snapshot, copier, set()), job.show)


def _pin_snapshot(context: ImportContext, snapshot: ImportSession) -> BinlogPosition:
    """Start a consistent snapshot while writes to the tables are blocked, and return its binlog position."""
    source = context.source
    source.run(f"set lock_wait_timeout = {LOCK_WAIT_S}")
    for _ in range(LOCK_TRIES):
        if _lock(source, context.plan.replicated):
            snapshot.run(_SNAPSHOT)
            position = survey.read_end(source)
            source.run("unlock tables")
            return position
        context.job.show("waiting for a moment in which the source's tables can be locked")
        time.sleep(LOCK_PAUSE_S)
    raise TimedOut(
        "long statements or transactions keep the source's tables from being locked for a moment",
        remedy=(
            "run this again at a quieter time. If the user in ",
            FROM,
            " has RELOAD, open transactions do not matter",
        ),
        reason="SourceInUse",
    )


def _lock(source: ImportSession, tables: Sequence[str]) -> bool:
    """Try to block writes on the source, and return whether that succeeded.

    Use FLUSH TABLES WITH READ LOCK, or fall back to LOCK TABLES, which is all that some managed services allow.
    """
    if source.ask(_LONG_STATEMENTS):  # the flush would hold up their tables until they end, also after its timeout
        return False
    for statement in ("flush tables with read lock", f"lock tables {', '.join(f'{name} read' for name in tables)}"):
        try:
            source.run(statement)
        except StatementRefused as error:
            if error.number in _LOCK_ERRORS:
                return False
            if error.number not in _DENIED:
                raise
        else:
            return True
    raise InvalidState(
        ("the user in ", FROM, " may not lock the source's tables"),
        field=FROM,
        remedy="grant it RELOAD, or LOCK TABLES",
        reason="SourceUnfit",
    )


def _copy_remaining(job: MysqlJob, snapshot: ImportSession, copier: str, done: set[str]) -> None:
    with open_context(job) as context:
        if (bookmark := context.record.read_bookmark()) is None or bookmark.copier != copier:
            raise explain_busy()
        if snapshot.is_lost():
            raise Unavailable(
                "the source has ended the session of the copy", remedy="run this again, which repeats the copy"
            )
        tables = read_tables(context.source, context.target, context.plan)
        names = context.plan.replicated
        for number, name in enumerate(names, 1):
            if name not in done:
                _copy_table(context, snapshot, tables[name], f"{number}/{len(names)}")
                done.add(name)
        context.record.write_position(bookmark.position)


def copy_now(context: ImportContext, tables: Sequence[TargetTable]) -> None:
    """Replace the rows of the given tables with the source's current rows."""
    with context.job.source.session() as snapshot:
        snapshot.run(_SNAPSHOT)
        for number, table in enumerate(tables, 1):
            _copy_table(context, snapshot, table, f"{number}/{len(tables)}")


def _copy_table(context: ImportContext, snapshot: ImportSession, table: TargetTable, place: str) -> None:
    context.job.show(f"copying {table.name} ({place})")
    query = f"select {', '.join(each.selected for each in table.stored)} from {table.name}"
    copied = 0
    shown = time.monotonic()
    try:
        context.target.run(f"set foreign_key_checks = 0; truncate table {table.name}")
        with closing(snapshot.stream(query)) as found:
            try:
                for batch in gather_rows(map(table.render_row, found)):
                    copied += context.target.run(table.render_insert(batch))[0]
                    if time.monotonic() - shown > SHOW_S:
                        context.job.show(f"copying {table.name} ({place}): {copied:,} rows")
                        shown = time.monotonic()
            except ServerUnreachable:
                context.job.show(f"a server is unreachable: reading {table.name} to its end, to keep the snapshot")
                deque(found, maxlen=0)
                raise
    except StatementRefused as error:
        raise OperationFailed(
            f"cannot copy {table.name}: {error.problem}",
            remedy=error.remedy or "correct that, and run this again",
            reason=error.reason,
        ) from error


def gather_rows(rows: Iterator[bytes]) -> Iterator[list[bytes]]:
    """Yield rendered rows in batches that fit into one statement."""
    batch = list[bytes]()
    size = 0
    for row in rows:
        if batch and size + len(row) > STATEMENT_BYTES:
            yield batch
            batch = []
            size = 0
        batch.append(row)
        size += len(row)
    if batch:
        yield batch


def require_equal(context: ImportContext, tables: Sequence[TargetTable]) -> None:
    """Raise CommandError if a table's rows differ from the source's. Both servers compute checksums in parallel."""
    differing = list[str]()
    thread = ThreadPoolExecutor(1)
    try:
        for number, table in enumerate(tables, 1):
            context.job.show(f"comparing {table.name} ({number}/{len(tables)})")
            asked = thread.submit(context.source.ask, table.render_digest())
            (new,) = context.target.ask(table.render_digest())
            (old,) = asked.result()
            if old != new:
                differing.append(f"{table.name} ({new[0]} rows, and {old[0]} on the source)")
    except BaseException:
        context.source.interrupt()
        raise
    finally:
        thread.shutdown()
    if differing:
        raise OperationFailed(
            f"differs from the source: {name_some(differing)}",
            remedy=(f"{STOP_WRITES}. If it stays so, ", *RESTART),
            reason="RowsDiffer",
        )
