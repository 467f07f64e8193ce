"""The session that runs a dump file's statements. Like the `mysql` client, it starts with the server's defaults.

Invariant: exactly those rows are kept that the file's own transactions commit. If the import cannot guarantee that, it
rejects the file. The import records its progress in a separate session, so as not to disturb those transactions.
"""

import re
from collections.abc import Mapping
from typing import Final

from borealis_engine.contract.mysql_names import quote_name

from borealis_manage.errors import InvalidArgument
from borealis_manage.importing.mysql.dump_end import explain_cut
from borealis_manage.importing.mysql.servers import ImportSession, quote_text
from borealis_manage.importing.mysql.sql_text import FLAGS
from borealis_manage.mysql_script import SYNTAX_VARIABLES, Syntax, may_change_syntax

BATCH_BYTES: Final = 4 << 20  # consecutive INSERTs that would each commit share a transaction
SPLIT_BYTES: Final = 64 << 20  # a larger transaction commits in parts, because a cluster limits the size of one
_COMMIT: Final = "commit and no chain no release"  # whatever the file's completion_type is
_ENDS: Final = re.compile(r"(?:BEGIN|START\s+TRANSACTION|COMMIT|(ROLLBACK)(?!\s+(?:WORK\s+)?TO\b))\b", FLAGS)
_CHANGES_NO_ROW: Final = re.compile(r"(?:SET|SELECT|SHOW|USE|DO|SAVEPOINT|RELEASE|PREPARE|DEALLOCATE)\b", FLAGS)
_ABOUT_SPELLING: Final = frozenset(
    {
        1287,  # deprecated syntax, such as the introducer _utf8mb3
        1300,  # binary values in the statement's text; a value that changes gets another warning too
        1681,  # deprecated syntax without a replacement
        3005,  # INSERT DELAYED
        3719,  # the introducer _utf8
        3720,  # N'text'
        3778,  # a collation of utf8mb3
        4095,  # an unusual delimiter in a date
        4096,  # a superfluous one
    }
)
_KEPT_BY_EVENTS: Final = ("sql_mode", "time_zone", "collation_connection", "character_set_client")


class DumpSession:
    """Runs a dump file's statements, and tracks its open transaction and the settings that affect parsing."""

    def __init__(self, session: ImportSession) -> None:
        self._session = session
        self._batching = False  # the open transaction is the import's
        self._open_bytes = 0  # of INSERTs since the last commit
        self._changed_at = 0  # the line of the first change in the file's open transaction; 0 if there is none
        self._split = False  # a part of that transaction is committed
        self.syntax = Syntax()
        session.run("/*!80400 set restrict_fk_on_non_standard_key = 0 */")
        self._read_settings()

    def run(self, statement: bytes, code: str, line: int) -> None:
        """Run the statement at line number `line` of the dump file. `code` is its beginning, stripped of comments."""
        if (ends := _ENDS.match(code)) and ends[1] and self._split:
            raise InvalidArgument(
                f"this rolls back more than {SPLIT_BYTES >> 20} MiB, which the import has committed in parts",
                remedy=f"remove the transaction, from line {self._changed_at} on",
            )
        self._end_batch()
        self._session.run(statement)
        if ends or not self._session.in_transaction:
            self._forget_transaction()
        elif not _CHANGES_NO_ROW.match(code):
            self._changed_at = self._changed_at or line
        if may_change_syntax(statement):
            self._read_settings()
        # Without the check, values that only a translated collation makes equal would enter a unique key
        if b"unique_checks" in statement.lower():
            self._session.run("set unique_checks = 1")

    def insert(self, statement: bytes, line: int) -> list[str]:
        """Run the INSERT at line number `line` of the dump file, and return the server's warnings about its values."""
        if self._session.autocommits and not self._session.in_transaction:
            self._session.run("begin")
            self._batching = True
        self._session.run(statement)
        warnings = self._read_warnings()
        self._open_bytes += len(statement)
        if not self._batching:
            self._changed_at = self._changed_at or line
        if self._batching and self._open_bytes > BATCH_BYTES:
            self._end_batch()
        elif self._open_bytes > SPLIT_BYTES:
            self._session.run("commit and chain")
            self._open_bytes = 0
            self._split = True
        return warnings

    def commit(self) -> None:
        """Commit the open transaction on behalf of a skipped statement that would have committed implicitly."""
        if self._session.in_transaction:
            self._session.run(_COMMIT)
        self._forget_transaction()

    def use(self, database: str) -> None:
        """Choose the default database."""
        self._end_batch()
        charset = self.syntax.charset
        self._session.run("set character_set_client = utf8mb4")
        self._session.run(f"use {quote_name(database)}; set character_set_client = '{charset}'")

    def read_event_settings(self) -> dict[str, str]:
        """Return the session variables that MySQL stores with a newly created event."""
        (row,) = self._session.ask(f"select {', '.join(f'@@{name}' for name in _KEPT_BY_EVENTS)} limit 1")
        return dict(zip(_KEPT_BY_EVENTS, row, strict=True))

    def restore(self, settings: Mapping[str, str]) -> None:
        """Restore the session variables, such as sql_mode, that were saved for a deferred CREATE EVENT."""
        self._session.run(f"set {', '.join(f'{name} = {quote_text(value)}' for name, value in settings.items())}")
        self._read_settings()

    def finish(self, line: int) -> None:
        """Commit the last batch of INSERTs. Raise CommandError if the file ends with uncommitted changes.

        `line` is the number of the dump file's last line, for the error message.
        """
        if self._changed_at:
            raise explain_cut(line, "`COMMIT;`").add_detail(
                f"Nothing commits the changes from line {self._changed_at} on"
            )
        self.commit()

    def _read_warnings(self) -> list[str]:
        """Return the last statement's warnings, except those that only concern its syntax."""
        count = self._session.warnings
        listed = self._session.ask("show warnings") if count else []
        warnings = [text for _, code, text in listed if int(code) not in _ABOUT_SPELLING]
        if count > len(listed) and not warnings:  # the master user may not raise max_error_count
            return [f"the server has listed only the first {len(listed)} warnings of a statement"]
        return warnings

    def _end_batch(self) -> None:
        if self._batching:
            self.commit()

    def _forget_transaction(self) -> None:
        self._batching = False
        self._open_bytes = 0
        self._changed_at = 0
        self._split = False

    def _read_settings(self) -> None:
        self._session.run("set character_set_results = utf8mb4")
        self.syntax = Syntax(*self._session.ask(f"select {SYNTAX_VARIABLES} limit 1")[0])
