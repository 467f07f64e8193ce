"""Reads from a dump's comments and settings which server has written it, and whether it is complete. Pure.

phpMyAdmin and HeidiSQL translate their comments, so only names of products and the order of lines count.
"""

import codecs
import re
from typing import Final

from borealis_manage.errors import CommandError, InvalidArgument

_FLAGS: Final = re.IGNORECASE | re.MULTILINE
_VERSION: Final = rb"(\d+\.\d+\.\d[^\r\n]*)"
_SERVERS: Final = tuple(
    re.compile(each, _FLAGS)
    for each in (
        rb"^-- phpMyAdmin.*\n(?:.*\n){,8}?--.*?%s\r?\n--.*PHP.*\d" % _VERSION,  # the line before PHP's version
        rb"^(?:--|#).*?%s\r?\n.*\n(?:--|#).*HeidiSQL.*\d" % _VERSION,  # two lines before its own
        rb"^(?:--|#) Server[ -]version:?\s+%s" % _VERSION,  # mysqldump and many others
        rb"^\s*Source Server Version\s*:\s*(\d{5,6})\b",  # Navicat, as in 50744
        rb"^(?:-- Adminer \S+ |# Host: .* \(|)(?:MySQL|MariaDB) (?:- )?%s" % _VERSION,  # also Sequel Ace and SQLyog
    )
)
_LONG_LINE: Final = re.compile(rb"^(.{300}).+", re.MULTILINE)
_MYSQLDUMP: Final = re.compile(rb"^-- (?:(?:MySQL|MariaDB) dump |(Dump completed))", re.MULTILINE)
_PHPMYADMIN: Final = re.compile(rb"^-- phpMyAdmin.*\n-- version (\d+)\.(\d+)", _FLAGS)
_RESTORES_SINCE: Final = (4, 7)  # the first phpMyAdmin that is taken to always restore the settings
_SAVES: Final = re.compile(r"\s*SET\s+@OLD_CHARACTER_SET_CLIENT\s*=\s*@@", re.IGNORECASE)
_RESTORES: Final = re.compile(r"\s*SET\b.*?[=(]\s*@OLD_(?:CHARACTER_SET_CLIENT|SQL_MODE)\b", re.IGNORECASE | re.DOTALL)
_COMPLETED: Final = "-- Dump completed"
_COMMIT: Final = "COMMIT;"
_RESTORE: Final = "SET CHARACTER_SET_CLIENT=@OLD_CHARACTER_SET_CLIENT;"


class DumpMarks:
    """What a file has said of itself so far. It may consist of several dumps."""

    def __init__(self) -> None:
        self.is_legacy = False  # MariaDB or MySQL 5 has written the present dump
        self._phpmyadmin: tuple[int, ...] = ()  # the version, if that has written it
        self._awaited = list[str]()  # the lines with which the present dump must end

    def read_comments(self, comments: bytes, line: int) -> None:
        """Take the comments before a line. CommandError if a dump begins before the last one has ended."""
        if not comments.strip():
            return
        comments = comments.replace(codecs.BOM_UTF8, b"")
        comments = _LONG_LINE.sub(rb"\1", comments)  # such as an INSERT, on which the patterns would take hours
        self.is_legacy |= b"enable the sandbox mode" in comments  # MariaDB's client, which may dump any server
        if server := next(filter(None, (each.search(comments) for each in _SERVERS)), None):
            major = int(server[1]) // 10000 if server[1].isdigit() else int(server[1].partition(b".")[0])
            self.is_legacy = major < 8 or 10 <= major < 20 or b"mariadb" in server[1].lower()
        for mark in _MYSQLDUMP.finditer(comments):
            if mark[1]:
                self._awaited = []
            else:
                self._require_end(line)
                self._awaited, self._phpmyadmin = [_COMPLETED], ()
        if mark_of_tool := _PHPMYADMIN.search(comments):
            self._require_end(line)
            self._awaited, self._phpmyadmin = [], (int(mark_of_tool[1]), int(mark_of_tool[2]))

    def read_statement(self, code: str) -> None:
        """Take the beginning of a statement without its comments."""
        if _SAVES.match(code):
            self._expect(_RESTORE, True)
        elif _RESTORES.match(code):
            self._expect(_RESTORE, False)
        elif self._phpmyadmin and code.upper() in ("START TRANSACTION", "COMMIT"):
            self._expect(_COMMIT, code.upper() != "COMMIT")

    def finish(self, line: int) -> list[str]:
        """Return notes at the end of the file; CommandError if its last dump has not ended."""
        self._require_end(line)
        if self._phpmyadmin and self._phpmyadmin < _RESTORES_SINCE and self._awaited:
            return ["WARNING: the file may be cut off: this phpMyAdmin does not always mark the end. Check the keys"]
        return []

    def _expect(self, mark: str, awaited: bool) -> None:
        self._awaited = [each for each in self._awaited if each != mark] + [mark] * awaited

    def _require_end(self, line: int) -> None:
        if self._awaited and not (self._phpmyadmin and self._phpmyadmin < _RESTORES_SINCE):
            raise explain_cut(line, f"`{self._awaited[0]}`")


def explain_cut(line: int, missing: str) -> CommandError:
    """Return the error for a file that ends too early."""
    return InvalidArgument(
        f"the file is cut off at line {line}",
        remedy=f"make the dump again, or copy all of it. If it is complete, add {missing} there",
        reason="CutOff",
    )
