"""Splits a MySQL script into statements, as the `mysql` client does.

Where a string ends depends on the session's character set and sql_mode. So the splitter looks at one statement at a
time, and its caller sets `syntax` after running each statement for which `may_change_syntax` holds.
"""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache
from typing import Final

BLOCK: Final = 1 << 20
QUIT: Final = rb"\q"  # stands for each command of the client that ends a script
SYNTAX_VARIABLES: Final = "@@character_set_client, @@sql_mode"  # the fields of `Syntax`
# The first and the second bytes of characters whose second byte may look like a backslash or a backtick
_SHIFT_JIS: Final = (rb"\x81-\x9f\xe0-\xfc", rb"\x40-\x7e\x80-\xfc")
_GBK: Final = (rb"\x81-\xfe", rb"\x40-\x7e\x80-\xfe")
_BIG5: Final = (rb"\xa1-\xf9", rb"\x40-\x7e\xa1-\xfe")
DOUBLE_BYTES: Final = {"sjis": _SHIFT_JIS, "cp932": _SHIFT_JIS, "gbk": _GBK, "gb18030": _GBK, "big5": _BIG5}
_FLAGS: Final = re.IGNORECASE | re.DOTALL
# `/*!` begins code. MariaDB's line about its sandbox looks like code for a version that never comes.
_COMMENT: Final = rb"(?:--(?=\s)|\#)[^\n]*+\n|/\*(?!!(?!999999))(?>(?:[^*]++|\*(?!/))*)\*/"
_BLANK: Final = re.compile(rb"(?>(?:[\s\x1a]++|\xef\xbb\xbf|--[^\n]*+\n|%s)*)" % _COMMENT)
_DELIMITER: Final = re.compile(rb"""delimiter[ \t]+(?:(['"`])([^\n]+?)\1|(\S+))[^\n]*\n""", _FLAGS)
_ENDS_WITH_LINE: Final = re.compile(rb"--|delimiter[ \t]", _FLAGS)
_OTHER_COMMANDS: Final = rb"(?:source|system|connect|charset|(?:no)?tee|warnings|nowarning|status|prompt)\b|\\[^gG]"
CLIENT_COMMAND: Final = re.compile(_OTHER_COMMANDS, _FLAGS)
_STORED_PROGRAM: Final = re.compile(
    rb"(?:/\*!\d*\s*)?(?:create|alter)\b.*?\b(?:procedure|function|trigger|event)\b", _FLAGS
)
_SETTING: Final = re.compile(rb"(?:\s|/\*!\d*)*+(?:set\b.*?(?:names|char|sql_mode)|execute\b)", _FLAGS)


@dataclass(frozen=True, slots=True)
class Syntax:
    """The session variables that determine how the server parses a statement."""

    charset: str = "utf8mb4"
    sql_mode: str = ""

    @property
    def escaping_quotes(self) -> bytes:
        """The quotes between which a backslash escapes the next byte."""
        modes = self.sql_mode.split(",")
        if "NO_BACKSLASH_ESCAPES" in modes:
            return b""
        return b"'" if "ANSI_QUOTES" in modes else b"'\""


@dataclass(frozen=True, slots=True, kw_only=True)
class ScriptStatement:
    """One statement, or a command of the client other than DELIMITER."""

    text: bytes  # without its delimiter. As the client does, it has LF for CRLF, also in strings
    line: int  # on which it begins
    comments: bytes  # between the statement before and this one


def may_change_syntax(statement: bytes) -> bool:
    """Return whether a statement may change sql_mode or the character set, and thus how later ones are parsed."""
    return bool(_SETTING.match(statement))


class ScriptSplitter:
    """Splits one script into statements incrementally, as its data arrives."""

    def __init__(self) -> None:
        self.syntax = Syntax()
        self.line = 1  # on which `rest` begins
        self.comments = b""  # since the last statement
        self._data = b""
        self._at = 0
        self._delimiter = b";"

    @property
    def rest(self) -> bytes:
        """The buffered data that has not been split yet. At the end, it is empty or an incomplete statement."""
        return self._data[self._at :]

    def read(self, read: Callable[[int], bytes]) -> Iterator[ScriptStatement]:
        """Yield the complete statements of a file. Memory use is bounded by the largest statement."""
        while block := read(max(BLOCK, len(self._data) - self._at)):
            self._data = self.rest + block
            self._at = 0
            yield from iter(self._take, None)
        if not self._data.endswith(b"\n"):
            self._data += b"\n"
            yield from iter(self._take, None)

    def split(self, lines: str) -> tuple[list[str], str]:
        """Split text into complete statements and the remaining text.

        Stop after a statement that may change sql_mode or the character set, which affect how the rest is parsed.
        """
        self._data = lines.encode(errors="surrogateescape") + b"\n"
        self._at = 0
        self.comments = b""
        statements = []
        for each in iter(self._take, None):
            statements.append(each.text.decode(errors="surrogateescape"))
            if may_change_syntax(each.text):
                break
        return statements, self.rest[:-1].decode(errors="surrogateescape")

    def _take(self) -> ScriptStatement | None:
        """Return the next statement; None if it has not arrived completely."""
        while True:
            if blank := _BLANK.match(self._data, self._at):
                self.comments += self._pass(blank)
            if command := _DELIMITER.match(self._data, self._at):
                self._delimiter = command[2] or command[3]
                self._pass(command)
                continue
            if _ENDS_WITH_LINE.match(self._data, self._at) or not (found := self._match()):
                return None
            statement = ScriptStatement(text=_render(found), line=self.line, comments=self.comments)
            self._pass(found)
            if statement.text:
                self.comments = b""
                return statement

    def _match(self) -> re.Match[bytes] | None:
        if command := _compile_command(self._delimiter).match(self._data, self._at):
            return command
        # Under another delimiter the client sends several statements at once, and the server runs one after another
        found = _compile_statement((self._delimiter, b";"), self.syntax).match(self._data, self._at)
        if found and found["end"] == b";" != self._delimiter and _STORED_PROGRAM.match(found["text"]):
            return _compile_statement((self._delimiter,), self.syntax).match(self._data, self._at)
        return found

    def _pass(self, found: re.Match[bytes]) -> bytes:
        self.line += self._data.count(b"\n", self._at, found.end())
        self._at = found.end()
        return found[0]


def _render(found: re.Match[bytes]) -> bytes:
    parts = found.groupdict()
    if name := parts.get("database"):
        return b"USE `%s`" % (name[1:-1] if name[:1] in b"`'\"" else name)
    return QUIT if parts.get("quit") else found["text"].replace(b"\r\n", b"\n").strip()


@cache
def _compile_command(delimiter: bytes) -> re.Pattern[bytes]:
    """Return a regular expression for `mysql` client commands such as `use` and `quit`, which need no delimiter."""
    end = rb"%s|;" % re.escape(delimiter)
    name = rb"""`(?:[^`\n]|``)+`|'[^'`\n]+'|"[^"`\n]+"|(?:(?!%s)[^\s`'"\\])++""" % end
    use = rb"(?:use|\\u)[ \t]+(?P<database>%s)" % name
    other = rb"(?P<text>(?:%s)(?:(?!%s)[^\n])*+)" % (_OTHER_COMMANDS, end)
    return re.compile(
        rb"(?:%s|(?P<quit>quit|exit|\\q)|%s)[ \t\r]*+(?:%s|(?:--[ \t]|\#)[^\n]*+\n|\n)" % (use, other, end), _FLAGS
    )


@cache
def _compile_statement(delimiters: tuple[bytes, ...], syntax: Syntax) -> re.Pattern[bytes]:
    """Return a regular expression for one statement with its delimiter. It does not match an incomplete statement."""
    lead, trail = DOUBLE_BYTES.get(syntax.charset, (b"", b""))
    double = [b"[%s][%s]?" % (lead, trail)] if lead else []

    def quoted(quote: bytes) -> bytes:
        escapes = quote in syntax.escaping_quotes
        plain = b"[^%s%s%s]++" % (quote, lead, rb"\\" if escapes else b"")
        return b"%s(?>(?:%s)*)%s" % (quote, b"|".join([plain, *double, *[rb"\\."] * escapes]), quote)

    end = b"|".join([*map(re.escape, delimiters), rb"\\[gG]"])
    plain = rb"[^'\"`\#/\\\-%s%s]++" % (lead, b"".join(re.escape(each[:1]) for each in delimiters))
    others = [*map(quoted, (b"'", b'"', b"`")), _COMMENT, *double, rb"(?!--\s|/\*(?!!))[^'\"`\#]"]
    return re.compile(
        rb"(?P<text>(?>(?:%s|(?!%s)(?:%s))*))(?P<end>%s)" % (plain, end, b"|".join(others), end), re.DOTALL
    )
