"""Masks passwords in the SQL statements and server messages that go into the audit log. No I/O.

A successful statement is tokenized by PostgreSQL's rules, and passwords are masked only within string constants and
comments. So a user cannot keep SQL out of the audit log by putting the word `password` in a comment before it. A failed
statement may not tokenize correctly, so it is also cut off at the first place where a password could begin.
"""

import re
from typing import Final

from borealis_engine.engines.postgres.formats.lexer import split_tokens
from borealis_engine.engines.postgres.serverlog import hide_passwords, may_have_password

HIDDEN: Final = "[hidden]"
DEEPEST: Final = 4  # constants within constants; a deeper one is hidden as a whole
# In a constant whose password follows in another one: format('... PASSWORD %L', 'x'), or '... PASSWORD ' || 'x'
_ANNOUNCED: Final = re.compile(r"(?i)password[\s='\\]*+(?:%|\$\D|\Z)")
# In a connection string a backslash escapes a quote, which it does not in SQL (conninfo_parse, fe-connect.c)
_ESCAPED: Final = re.compile(r"(?i)(password\s*+=\s*+)'[^'\\]*+\\.(?:[^'\\]|\\.)*+'")
_ANY_PASSWORD: Final = re.compile(r"(?is)\b(pas+w(?:or)?d|identified\s++by)\b.+")  # also misspelt, or as in MySQL
_ROLE_CONSTANT: Final = re.compile(r"(?is)\b((?:create|alter)\s++(?:role|user|group)\b[^'$]{0,200}+)['$].*")
_NEAR: Final = re.compile(r'(?s) at or near ".*')


def hide_in_statement(statement: str, depth: int = 0) -> str:
    """Mask the passwords in a statement, including those in connection strings and in SQL inside string literals.

    `depth` is the number of string literals in which `statement` is itself nested, and limits the recursion.
    """
    if not may_have_password(statement):
        return statement
    parts = list[str]()
    expected = announced = False  # the next constant is a password; any constant up to the semicolon may be one
    for kind, text in split_tokens(statement):
        if kind == "constant":
            parts.append(HIDDEN if expected or announced else _hide_in_constant(text, depth))
            announced = announced or bool(_ANNOUNCED.search(text))
            continue
        parts.append(hide_passwords(text) if kind == "comment" else text)
        if kind == "word" or (kind == "sign" and text != "="):
            expected = text.lower().rstrip('"').endswith("password")
            announced = announced and text != ";"
    return "".join(parts)


def hide_in_failure(statement: str) -> str:
    """Mask passwords in a possibly malformed statement, by truncating it where a password could begin."""
    cut = _ANY_PASSWORD.sub(rf"\1 {HIDDEN}", hide_in_statement(statement))
    return hide_passwords(_ROLE_CONSTANT.sub(rf"\1{HIDDEN}", cut))


def hide_in_message(message: str, statement: str) -> str:
    """Return a message of the server without passwords. A syntax error repeats a part of its `statement`."""
    if " at or near " in message and hide_in_failure(statement) != statement:
        message = _NEAR.sub(f" at or near {HIDDEN}", message)
    return hide_passwords(hide_in_statement(message))


def _hide_in_constant(constant: str, depth: int) -> str:
    """Mask the passwords inside an SQL string literal, which may hold a connection string or nested SQL statements."""
    if not may_have_password(constant):
        return constant
    if depth >= DEEPEST:
        return HIDDEN
    in_dollars = constant.startswith("$")
    opening = constant[: constant.index("$", 1) + 1 if in_dollars else constant.index("'") + 1]
    closing = opening if in_dollars else "'"
    body = constant.removeprefix(opening).removesuffix(closing)
    plain = body if in_dollars else re.sub(r"['\\]'", "'", body)
    hidden = hide_passwords(hide_in_statement(_ESCAPED.sub(rf"\1{HIDDEN}", plain), depth + 1))
    if hidden == plain:
        return constant
    return opening + (hidden if in_dollars else hidden.replace("'", "''")) + closing
