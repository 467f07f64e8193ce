"""Normalizes a statement to its shape: its text without literals and comments. Pure; each engine supplies the lexer.

Invariant: only keywords, identifiers and punctuation are copied. The shape is cut off where text might be a literal.
"""

import re
from collections.abc import Iterable, Iterator
from enum import Enum, auto
from typing import Final

READ: Final = 1000  # bytes of a statement that are examined. Both engines keep at least this many by default
LONGEST: Final = 500  # characters of a shape
MORE: Final = "..."
_CONSTANTS: Final = ("true", "false", "null")
_ADMINISTRATIVE: Final = ("alter", "change", "create", "grant", "set", "start")  # first words of statements
_PARAMETER: Final = re.compile(r"\$[0-9]+")
_DOLLAR_QUOTE: Final = re.compile(r"\$|[0-9].*\$")  # a word that may begin a string in dollars
_NUMBER: Final = re.compile(r"""(?:(?<![\w)\]"`?])[-+])?\.?\?(?:\.(?:\?|[eE][0-9]*)?)?(?:[-+]\?)?""")
_LIST: Final = re.compile(r"(?<=[(\[]) ?\?(?: ?, ?\?)* ?(?=[)\]])")
_ROWS: Final = re.compile(r"\(\.\.\.\)(?: ?, ?\(\.\.\.\))+")


class Lexeme(Enum):
    """The kind of a token in an SQL statement."""

    SPACE = auto()  # also a comment
    WORD = auto()  # a keyword, a name without quotes, or a part of a number
    NAME = auto()  # in quotes
    STRING = auto()
    SIGN = auto()
    DOUBT = auto()  # the lexer cannot tell where this token ends


def decode_statement(statement: bytes) -> str:
    """Decode the start of an SQL statement for a lexer, mapping each invalid UTF-8 byte to a distinct character.

    With a single replacement character, two different dollar-quote tags could appear to be equal.
    """
    return statement[:READ].decode(errors="surrogateescape")


def render_shape(lexemes: Iterable[tuple[Lexeme, str]], *, truncated: bool) -> str:
    """Return one line with `?` for each literal and `(...)` for lists of literals. A truncated shape ends in `...`."""
    parts = list(_hide_literals(lexemes))
    if parts[-1:] == [MORE]:
        truncated = True
        parts = parts[:-1]
    elif truncated:
        parts = parts[:-1]  # it may be half of a token
    shape = _ROWS.sub("(...)", _LIST.sub(MORE, _NUMBER.sub("?", re.sub(" +", " ", "".join(parts))))).strip(" ;")
    if truncated or len(shape) > LONGEST:
        return f"{shape[:LONGEST].rstrip(' ?,(-')} {MORE}".lstrip()  # so that it matters less where a list was cut
    return shape


def _hide_literals(lexemes: Iterable[tuple[Lexeme, str]]) -> Iterator[str]:
    """Yield each token's text, with `?` for literals. End with an ellipsis where the rest cannot be shown safely."""
    words = list[str]()  # since the last semicolon
    previous = Lexeme.SPACE
    closed = False
    for lexeme, text in lexemes:
        key = text.lower()
        # A word that touches a string is the rest of one with a quote in it, as in 'O'Brien'
        unsure = lexeme is Lexeme.WORD and (previous is Lexeme.STRING or _may_open_dollar_quote(text))
        if closed or unsure or lexeme is Lexeme.DOUBT:
            yield MORE
            return
        is_literal = lexeme is Lexeme.STRING or (lexeme is Lexeme.WORD and _is_constant(key, words))
        if lexeme is Lexeme.SPACE:
            yield " "
        else:
            yield "?" if is_literal else text
        if lexeme is Lexeme.WORD:
            words.append(key)
        elif key == ";":
            words.clear()
        previous = lexeme
        closed = _announces_value(key, words)


def _may_open_dollar_quote(word: str) -> bool:
    return bool(_DOLLAR_QUOTE.match(word)) and not _PARAMETER.fullmatch(word)


def _is_constant(word: str, before: list[str]) -> bool:
    return word[0] in "$0123456789" or (word in _CONSTANTS and before[-1:] not in (["is"], ["not"]))


def _announces_value(key: str, words: list[str]) -> bool:
    """Return whether the token `key` may be followed by an unquoted value, as in SET x = value or after PASSWORD.

    Such a value looks like an identifier, but must be hidden like a literal.
    """
    if not words or words[0] not in _ADMINISTRATIVE:
        return False
    return key.endswith(("password", "identified")) or (key in ("=", "to") and "set" in words)
