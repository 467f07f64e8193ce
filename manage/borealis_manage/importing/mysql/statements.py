"""Splits a dump into statements, as the `mysql` client does, without holding more than one of them in memory."""

import re
from collections.abc import Callable, Iterator
from functools import cache
from typing import Final

from borealis_manage.errors import InvalidArgument
from borealis_manage.importing.mysql.dialect import QUOTED

BLOCK: Final = 1 << 20
_LINE_COMMENT: Final = rb"(?:--(?=\s)|\#)[^\n]*+\n"
# `/*!` begins code. MariaDB's line about its sandbox looks like code for a version that never comes.
_COMMENT: Final = rb"/\*(?!!(?!999999))(?>(?:[^*]++|\*(?!/))*)\*/"
_BLANK: Final = re.compile(rb"(?>(?:\s++|\xef\xbb\xbf|%s|%s)*)" % (_LINE_COMMENT, _COMMENT))
_DELIMITER: Final = re.compile(rb"delimiter[ \t]+(\S+)[^\n]*\n", re.IGNORECASE)
_HEADER: Final = re.compile(rb"^-- (?:MySQL|MariaDB) dump ", re.MULTILINE)
_SERVER: Final = re.compile(rb"^-- Server version:?\s+(\S+)", re.MULTILINE)


class StatementSplitter:
    """The statements of one dump, and what its comments say."""

    def __init__(self, read: Callable[[int], bytes]) -> None:
        self._read = read
        self.line = 1  # on which the last statement begins
        self.is_legacy = False  # MariaDB or MySQL 5 has written the dump
        self._unfinished = False  # mysqldump's first comment has come, and its last one has not

    def __iter__(self) -> Iterator[bytes]:
        data, at, delimiter, ended = b"", 0, b";", False
        while True:
            start = blank.end() if (blank := _BLANK.match(data, at)) else at
            command = _DELIMITER.match(data, start)
            cut_command = data[start : start + 9].lower() == b"delimiter" and not command
            found = command or (None if cut_command else _statement(delimiter).match(data, start))
            if not found and not ended:
                block = self._read(max(BLOCK, len(data) - at))
                data, at, ended = data[at:] + (block or b"\n"), 0, not block
                continue
            self._note(data[at:start])
            if not found:
                break
            if command:
                delimiter = command[1]
            elif statement := found[1].strip():
                yield statement
            self.line, at = self.line + found[0].count(b"\n"), found.end()
        if start < len(data) or self._unfinished:
            raise InvalidArgument(
                f"the file is cut off at line {self.line}",
                remedy="make the dump again, or copy all of it",
                reason="CutOff",
            )

    def _note(self, comments: bytes) -> None:
        self.line += comments.count(b"\n")
        if server := _SERVER.search(comments):
            self.is_legacy = server[1].startswith(b"5.") or b"MariaDB" in server[1]
        self.is_legacy |= b"enable the sandbox mode" in comments
        header, last = _HEADER.search(comments), comments.rfind(b"-- Dump completed")
        if header or last >= 0:
            self._unfinished = header is not None and header.start() > last


@cache
def _statement(delimiter: bytes) -> re.Pattern[bytes]:
    """Return the pattern of a statement with its delimiter. It does not match one that the data ends in."""
    end, first = re.escape(delimiter), re.escape(delimiter[:1])
    single = rb"(?!%s|--\s|/\*(?!!))[^'\"`\#]" % end
    parts = (rb"[^'\"`\#/\-%s]++" % first, QUOTED.encode(), _LINE_COMMENT, _COMMENT, single)
    return re.compile(rb"((?>(?:%s)*))%s" % (b"|".join(parts), end), re.DOTALL)
