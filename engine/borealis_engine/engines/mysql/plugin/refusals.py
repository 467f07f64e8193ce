"""Decides which statements to refuse because they would make a replica diverge from the writer, or stop it. No I/O.

A replica re-executes DDL on its own rows, with only some of the session's variables. It also recomputes stored
generated columns and CHECK constraints for every row, in the time zone with which the transaction began, if any. Each
rule here addresses a divergence that was observed between two stock servers. Each error message suggests an
alternative.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import pairwise, takewhile
from typing import Final

from borealis_engine.engines.mysql.plugin.definitions import Code, PresentColumn, TableDefinition, split_list
from borealis_engine.engines.mysql.plugin.lexer import TokenKind, split_code, split_tokens

# Variable -> its only allowed value. A table keeps the value of the session that opened it, even for the applier
FIXED_VARIABLES: Final = {"div_precision_increment": "4", "default_week_format": "0"}
# These variables are not in the binlog, and a full-text index keeps the values of the session that built it
STOPWORDS: Final = "innodb_ft_enable_stopword"
SESSION_STOPWORDS: Final = "innodb_ft_user_stopword_table"
GUARDED_VARIABLES: Final = (*FIXED_VARIABLES, STOPWORDS, SESSION_STOPWORDS)
_SWITCH: Final = {True: ("on", "'on'", '"on"', "1", "true"), False: ("off", "'off'", '"off"', "0", "false")}
_UNSTEADY: Final = frozenset((  # functions that depend on the session or the server; AES on block_encryption_mode
    "aes_decrypt", "aes_encrypt", "connection_id", "current_role", "current_user", "found_rows", "icu_version",
    "ps_current_thread_id", "ps_thread_id", "random_bytes", "roles_graphml", "row_count", "session_user", "sysdate",
    "system_user", "user", "uuid", "uuid_short", "version",
))  # fmt: skip
_INSTEAD: Final = {
    "div_precision_increment": "CAST the dividend to a DECIMAL with more digits",
    "default_week_format": "pass the mode, as in WEEK(day, 3)",
}
_HINT: Final = re.compile(rf"(?i)\bset_var\s*\(\s*[`\"]?({'|'.join(FIXED_VARIABLES)})\b")
_COMPARING: Final = frozenset("<>=!")
_BETWEEN_TERMS: Final = ("(", ")", ",", "and", "or", "xor", "not", "when", "then", "")
REFUSES: Final = "Borealis refuses this, because replicas"
STRICT_REPLICAS: Final = (
    f"{REFUSES} of an earlier release would apply it with innodb_strict_mode = ON. Turn that on in the session, or "
    "first upgrade all pods of the cluster and remove spec.storage.compatibleWith"
)
OTHER_ALGORITHM: Final = f"{REFUSES} would ignore old_alter_table. Turn it off, or add the clause ALGORITHM = COPY"
_OTHER_NUMBERS: Final = f"{REFUSES} could give the rows other AUTO_INCREMENT numbers"
_COPY_TABLE: Final = (
    "copy the table: CREATE TABLE new LIKE old; run this ALTER TABLE on new; INSERT INTO new (columns) SELECT columns "
    "FROM old; RENAME TABLE"
)


def explain_setting(statement: str, code: Code, sql_mode: str) -> str:
    """Return why a statement's SET or its hint SET_VAR is refused, or an empty string."""
    hints = (token.text for token in split_tokens(statement, sql_mode) if token.text.startswith("/*+"))
    changed = [found[1].lower() for found in map(_HINT.search, hints) if found] if "/*+" in statement else []
    changed += [name for name, value in list_assignments(code) if FIXED_VARIABLES.get(name, value) != value]
    if not changed:
        return ""
    return f"{REFUSES} would compute generated columns with another {changed[0]}. Instead, {_INSTEAD[changed[0]]}"


def list_assignments(code: Code) -> Iterator[tuple[str, str]]:
    """Yield (name, value), in lower case, for each system variable that SET assigns a value other than DEFAULT."""
    for assignment in split_list(code[1:]) if code[0].key == "set" else ():
        target = list(takewhile(lambda token: token.key not in ("=", ":"), assignment))
        value = "".join(token.key for token in assignment[len(target) :]).lstrip(":=")
        if target[0].key != "@" and value != "default":
            yield target[-1].name.lower(), value


def explain_stopwords(code: Code, *, enabled: bool) -> str:
    """Return an error if a SET changes the session's full-text stopword settings, otherwise an empty string.

    Replicas would build indexes with different stopwords. `enabled` says whether stopwords are on for the cluster.
    """
    in_force: Mapping[str, Sequence[str]] = {STOPWORDS: _SWITCH[enabled], SESSION_STOPWORDS: ("null",)}
    if all(value in in_force.get(name, (value,)) for name, value in list_assignments(code)):
        return ""
    return (
        f"{REFUSES} would build full-text indexes with other stopwords. Instead, set {STOPWORDS} in spec.parameters "
        "of a new cluster"
    )


def explain_schedule(code: Code) -> str:
    """Return why the schedule of CREATE EVENT or ALTER EVENT is refused, or an empty string."""
    head = list(takewhile(lambda token: token.key != "do", code)) if _is_about_event(code) else []
    keys = [token.key for token in head]
    if "schedule" not in keys or not (call := _find_unsteady(head[keys.index("schedule") :])):
        return ""
    return f"{REFUSES} would compute another schedule from {call}. Instead, write its value into the statement"


def explain_expressions(table: TableDefinition) -> str:
    """Return the error message for DDL whose expressions could have other values on replicas, or an empty string.

    Defaults of added columns, stored generated columns and CHECK constraints must not use nondeterministic functions.
    """
    for column in table.columns:
        if table.exists and column.was is None and (call := _find_unsteady(column.default)):
            return (
                f"{REFUSES} would fill the column {column.name} with other values of {call}. Instead, add the column "
                "without this default, then run ALTER COLUMN ... SET DEFAULT, and UPDATE the present rows"
            )
    for what, expression in _list_computed(table):
        if call := _find_unsteady(expression):
            return f"{REFUSES} would compute {what} with other values of {call}. Instead, use a trigger"
    return ""


def explain_locale(code: Code) -> str:
    """Return why the definition of a table or an index must not call MONTHNAME or DAYNAME, or an empty string.

    In a table, they keep the lc_time_names of whichever session has opened it. DATE_FORMAT reads it for each row.
    """
    if not {token.key for token in code[1:3]} & {"table", "index"}:
        return ""
    declared = list(takewhile(lambda token: token.key not in ("select", "with"), code))
    for function, specifier in (("monthname", "%M"), ("dayname", "%W")):
        if _calls(declared, function):
            return (
                f"{REFUSES} could compute {function.upper()}() in another language. Instead, use "
                f"DATE_FORMAT(day, '{specifier}')"
            )
    return ""


def may_depend_on_zone(table: TableDefinition) -> bool:
    """Return whether a CREATE or ALTER TABLE, parsed as `table`, might depend on the session's time zone.

    This is a quick test. If it returns True, `explain_zone` must check the statement in full.
    """
    return any(_list_computed(table)) or any(column.type == "timestamp" and column.was for column in table.columns)


def explain_zone(table: TableDefinition, present: Sequence[PresentColumn], expressions: Sequence[str]) -> str:
    """Return the error for a stored generated column or CHECK that depends on the time zone, or an empty string.

    `expressions` are those of the stored generated columns and the checks that the table has before the statement.
    """
    before = {column.name for column in present if column.type == "timestamp"}
    defined = [column for column in table.columns if column.type == "timestamp"]
    stamps = (before - {column.was for column in table.columns}) | {column.name for column in defined}
    converted = {column.was for column in defined if column.was} - before
    found = [f"the column {column.name}" for column in defined if column.stored]
    found += [
        what for what, code in _list_computed(table) if uses_zone(code, stamps, stamps) or _calls(code, "from_unixtime")
    ]
    found += ["a present column or check" for each in expressions if uses_zone(split_code(each), converted, stamps)]
    if not found:
        return ""
    return (
        f"{REFUSES} would compute {found[0]} in another time zone than the session. Instead, use DATETIME in place of "
        "TIMESTAMP and FROM_UNIXTIME, or a VIRTUAL column, or a trigger"
    )


def depends_on_algorithm(table: TableDefinition) -> bool:
    """Return whether an ALTER TABLE names no algorithm, and may give rows other values in place than in a copy."""
    return not table.names_algorithm and bool(table.columns or table.names_key or "convert" in table.names)


def numbers_rows(table: TableDefinition, present: Sequence[PresentColumn]) -> bool:
    """Return whether an ALTER TABLE gives new AUTO_INCREMENT values to the rows of a permanent table."""
    counters = {column.name for column in present if column.numbered}
    return bool(present) and any(column.numbered and column.was not in counters for column in table.columns)


def explain_numbering(
    table: TableDefinition, present: Sequence[PresentColumn], *, has_set_insert_id: bool, is_pinned: bool
) -> str:
    """Return why an ALTER TABLE that `numbers_rows` could give equally ordered rows other numbers on replicas, or "".

    After a rollback, a table's AUTO_INCREMENT counter is lower on replicas than on the writer, unless the statement
    specifies the start value with ALGORITHM = COPY. `is_pinned` says that all replicas have `pin_numbering` (innodb.h).
    """
    counter = next((column.name for column in present if column.numbered), None)
    if counter is not None and not (table.sets_counter and table.copies):
        return f"{_OTHER_NUMBERS}: they would go on from the counter of the column {counter}. Instead, {_COPY_TABLE}"
    is_added = any(column.numbered and column.was is None for column in table.columns)
    if is_added and not (table.copies or is_pinned):
        return f"{_OTHER_NUMBERS}: the cluster admits pods of an earlier release. Add the clause ALGORITHM = COPY"
    return f"{_OTHER_NUMBERS}: the session has set insert_id. Run it in a new session" if has_set_insert_id else ""


def explain_unknown_order(obstacle: str) -> str:
    """Return the error for numbering the rows of a table without a key, which `RowOrder` could not prepare."""
    return (
        f"{_OTHER_NUMBERS}: the table has no primary key, and {obstacle}. Add one in a statement of its own, or "
        f"{_COPY_TABLE}"
    )


def _is_about_event(code: Code) -> bool:
    return len(code) > 1 and code[0].key in ("create", "alter") and code[1].key in ("event", "definer")


def _list_computed(table: TableDefinition) -> Iterator[tuple[str, Code]]:
    """Yield (description, expression) for each stored generated column and CHECK, which replicas evaluate per row."""
    yield from ((f"the column {column.name}", column.stored) for column in table.columns if column.stored)
    yield from (("the CHECK constraint", check) for check in table.checks if check)


def _calls(code: Code, function: str) -> bool:
    return any(token.name.lower() == function and following.key == "(" for token, following in pairwise(code))


def _find_unsteady(code: Code) -> str:
    """Describe the first function or variable that depends on the session or the server; empty if there is none."""
    for at, token in enumerate(code):
        if token.key == "current_user" or (
            token.name.lower() in _UNSTEADY and _calls(code[at : at + 2], token.name.lower())
        ):
            return f"{token.name.upper()}()"
        if token.key == "@@":
            return "a system variable"
    return ""


def uses_zone(code: Code, columns: Collection[str], stamps: Collection[str]) -> bool:
    """Return whether an expression uses one of the TIMESTAMP `columns` in a way that depends on the time zone.

    NULL tests and comparisons between two TIMESTAMP columns are independent of the time zone. `stamps` lists all
    TIMESTAMP columns of the table.
    """
    names = ["" if token.text[0] == "'" else token.name.lower() for token in code]
    keys = ["", "", *(token.key if token.kind is not TokenKind.QUOTED else "`" for token in code), "", ""]
    harmless = {at for at in range(len(code)) if keys[at + 3] in ("is", "(") or keys[at : at + 2] == ["isnull", "("]}
    for left in (at for at, name in enumerate(names) if name in stamps):
        right = left + 1 + len(list(takewhile(_COMPARING.__contains__, keys[left + 3 : left + 6])))
        if (
            left + 1 < right < len(code)
            and names[right] in stamps
            and {keys[left + 1], keys[right + 3]} <= {*_BETWEEN_TERMS}
        ):
            harmless |= {left, right}
    return any(name in columns and at not in harmless for at, name in enumerate(names))
