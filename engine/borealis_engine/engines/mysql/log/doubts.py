"""Records in a database table the changes that a lenient replay skipped or had to apply differently.

Lenient replay is a recovery mode that a user requests to get past a transaction that no replica can apply.
"""

import asyncio
import base64
import os
from datetime import UTC, datetime
from pathlib import Path
from typing import Final, NamedTuple

from borealis_engine.contract.mysql_parameters import DOUBTS
from borealis_engine.engines.mysql.binaries import MysqlBinaries
from borealis_engine.engines.mysql.formats.binlog import MAGIC, Gtid
from borealis_engine.engines.mysql.formats.row_events import Rows, TableMap
from borealis_engine.engines.mysql.mysqld import LAUNCHER, hide_passwords
from borealis_engine.engines.mysql.sql.session import Sessions

KEPT: Final = 32 << 20  # bytes of one transaction's events that are listed; its further rows are only counted
UNDECODED: Final = "# a binlog file in base64, because the engine image has no mysqlbinlog\n"
_CREATE: Final = f"""
    create table if not exists {DOUBTS} (
        id bigint auto_increment primary key, recovered_at datetime(6) not null, gtid varchar(80) not null,
        committed_at datetime(6) not null, table_name varchar(129) not null, outcome varchar(64) not null,
        changes longtext not null
    ) character set utf8mb4
"""
_INSERT: Final = f"insert into {DOUBTS} values (default, %s, %s, %s, %s, %s, %s)"


class _Doubt(NamedTuple):
    gtid: Gtid
    table: str
    outcome: str
    changes: str | bytes  # text, or a table's map with one row event


class Doubts:
    """Collects the skipped or altered changes of a leniently replayed transaction, and stores them afterwards."""

    def __init__(self, sessions: Sessions, binaries: MysqlBinaries, folder: Path) -> None:
        """Start an empty list of the changes that replay had to skip or alter.

        `folder` is the directory for the temporary input file of mysqlbinlog, which makes those changes readable.
        """
        self._sessions = sessions
        self._binaries = binaries
        self._folder = folder
        self._began = datetime.now(UTC)
        self._found = list[_Doubt]()
        self._size = 0
        self._unlisted: dict[tuple[Gtid, str, str], int] = {}  # bytes beyond KEPT

    def add_rows(self, gtid: Gtid, table: TableMap, rows: Rows, outcome: str) -> None:
        """Record rows that could not be replayed as on the writer. `outcome` describes what was done instead."""
        name = ".".join(table.name)
        events = table.event + rows.render()
        self._size += len(events)
        if self._size <= KEPT:
            self._found.append(_Doubt(gtid, name, outcome, events))
        else:
            self._unlisted[gtid, name, outcome] = self._unlisted.get((gtid, name, outcome), 0) + len(rows.images)

    def add_statement(self, gtid: Gtid, statement: bytes) -> None:
        """Record, for the user to review, a statement that replay skipped with the rest of the transaction `gtid`."""
        self._found.append(_Doubt(gtid, "", "skipped", hide_passwords(statement.decode(errors="backslashreplace"))))

    def forget(self) -> None:
        """Discard the collected changes, before the next transaction begins."""
        self._found = []
        self._size = 0
        self._unlisted = {}

    async def store(self, description: bytes) -> None:
        """Insert the skipped or altered changes into the table in which the user can review them.

        `description` is the binlog's format description event, which is needed to decode their rows.
        """
        more = (_Doubt(*key, f"{size} more bytes of rows are not listed") for key, size in self._unlisted.items())
        if found := [*self._found, *more]:
            await self._sessions.rows(_CREATE)
        texts = iter(
            await self._decode(description, [each.changes for each in found if isinstance(each.changes, bytes)])
        )
        for gtid, table, outcome, changes in found:
            committed_at = datetime.fromtimestamp(gtid.committed_us / 1e6, UTC)
            text = changes if isinstance(changes, str) else next(texts)
            await self._sessions.rows(_INSERT, (self._began, str(gtid), committed_at, table, outcome, text))

    async def _decode(self, description: bytes, events: list[bytes]) -> list[str]:
        """Return each row event as `mysqlbinlog --verbose` prints it, or as a base64 binlog if that tool is missing."""
        if not events:
            return []
        if not os.access(self._binaries.path("mysqlbinlog"), os.X_OK):
            return await asyncio.to_thread(_encode_files, description, events)
        file = self._folder / "doubts"
        await asyncio.to_thread(file.write_bytes, b"".join((MAGIC, description, *events)))
        command = [self._binaries.path("mysqlbinlog"), "--no-defaults", "--verbose", "--base64-output=DECODE-ROWS"]
        try:
            shown = await asyncio.to_thread(LAUNCHER.run, [*command, str(file)], None, cwd=self._folder, timeout=600)
        finally:
            file.unlink()
        parts = ([line[4:] for line in part.split("\n") if line.startswith("### ")] for part in shown.split("\n# at "))
        return ["\n".join(lines) for lines in parts if lines]


def _encode_files(description: bytes, events: list[bytes]) -> list[str]:
    return [UNDECODED + base64.encodebytes(MAGIC + description + each).decode() for each in events]
