"""Decides whether a parsed statement may run. `refusals`, `keys`, `logged_text` and `grants` have the rules."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from borealis_engine.engines.mysql.plugin import frames, grants, keys, refusals
from borealis_engine.engines.mysql.plugin.copying import list_copied_tables
from borealis_engine.engines.mysql.plugin.definitions import (
    Code,
    PresentColumn,
    TableDefinition,
    include_virtual,
    parse_table,
)
from borealis_engine.engines.mysql.plugin.lexer import split_code
from borealis_engine.engines.mysql.plugin.logged_text import (
    explain_routine,
    explain_selection,
    explain_view,
    find_garbled,
)
from borealis_engine.engines.mysql.plugin.present import read_checks, read_columns
from borealis_engine.engines.mysql.plugin.questions import Question, SessionFact
from borealis_engine.engines.mysql.plugin.row_order import RowOrder
from borealis_engine.engines.mysql.plugin.selections import list_sources, list_temporary_sources
from borealis_engine.engines.mysql.plugin.transactions import explain_preparation
from borealis_engine.engines.mysql.sql.session import Sessions

_MATCHES: Final = """
    select schema_name = %s from information_schema.schemata where schema_name = %s or schema_name like %s
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterTerms:
    """The properties of the cluster on which a refusal depends."""

    # Whether the plugin of every replica has `adjust_applier`, which those of release 0.4.0 lack
    adjusts_appliers: Callable[[], bool] = lambda: True
    # False if an earlier release has created the database. Its programs may rely on mostly harmless statements
    is_new: bool = True


class StatementCheck:
    """Checks whether one statement is safe to replicate."""

    def __init__(self, sessions: Sessions, question: Question, terms: ClusterTerms, order: RowOrder) -> None:
        self._sessions = sessions
        self._question = question
        self._terms = terms
        self._order = order

    async def decide(self) -> str:
        """Return the reply to the plugin: empty to allow the statement, an error message, or an instruction.

        An instruction makes the plugin run the statement without generating a primary key, or run it only if a table is
        not temporary.
        """
        question = self._question
        refusal, code, table = await question.compute(_read, question)
        if self._terms.is_new and not refusal:
            refusal = await question.compute(refusals.explain_locale, code)
        if SessionFact.ALTERS_BY_COPY in question.facts and await self._copies_stored_columns(code, table):
            refusal = refusal or refusals.OTHER_ALGORITHM
        if refusal:
            return refusal
        match code[0].key:
            case "set":
                [(enabled,)] = await self._sessions.rows(f"select @@global.{refusals.STOPWORDS}")
                return await question.compute(refusals.explain_stopwords, code, enabled=bool(enabled))
            case "grant":
                return await self._vet_grant(code)
            case "xa" if self._terms.is_new:
                return await explain_preparation(self._sessions, question.client)
            case "create" | "alter" if SessionFact.LAX in question.facts and not self._terms.adjusts_appliers():
                return refusals.STRICT_REPLICAS
        return frames.KEYLESS if table is None else await self._vet_table(code, table)

    async def _copies_stored_columns(self, code: Code, table: TableDefinition | None) -> bool:
        for place in list_copied_tables(code, table, self._question.database):
            if any(column.stored for column in await read_columns(self._sessions, *place)):
                return True
        return False

    async def _vet_table(self, code: Code, table: TableDefinition) -> str:
        if table.exists:
            if SessionFact.ALTERS_BY_COPY in self._question.facts and refusals.depends_on_algorithm(table):
                return refusals.OTHER_ALGORITHM
            return await self._compare_with_table(table) or frames.KEYLESS
        refusal = await self._question.compute(_explain_computed, table, (), ())
        return refusal or await self._vet_creation(code, table)

    async def _vet_grant(self, code: Code) -> str:
        at = await self._question.compute(grants.find_pattern, code)
        if at is None:
            return ""
        matches = await self._sessions.rows(_MATCHES, 3 * [code[at].name])
        return grants.explain_pattern(code[at].name, [is_equal for (is_equal,) in matches])

    async def _vet_creation(self, code: Code, table: TableDefinition) -> str:
        question = self._question
        if table.like:
            [(folded,)] = await self._sessions.rows("select @@lower_case_table_names")
            model = frames.SEPARATOR.join(table.like)
            return frames.UNLESS_TEMPORARY + (model.lower() if folded else model)
        garbled = await question.compute(find_garbled, [code], question.charset, question.sql_mode)
        if table.selects and (garbled := garbled or await self._find_garbled_source(code[table.name_end :])):
            return explain_selection(garbled)
        return "" if keys.can_take_generated_key(table) and not garbled else frames.KEYLESS

    async def _find_garbled_source(self, selection: Code) -> str:
        question = self._question
        temporary = await question.compute(list_temporary_sources, question, selection)
        sources = await list_sources(self._sessions, question, [selection, *temporary])
        return await question.compute(find_garbled, temporary, question.charset, question.sql_mode, sources)

    async def _compare_with_table(self, table: TableDefinition) -> str:
        zoned = refusals.may_depend_on_zone(table)
        numbered = any(column.numbered for column in table.columns)
        if not (zoned or numbered or keys.may_displace_generated_key(table)):
            return ""
        place = table.database, table.table
        if "\ufffd" in "".join(place):
            return "Borealis cannot read the name of this table in the session's character set: run SET NAMES utf8mb4"
        present = await read_columns(self._sessions, *place)
        if refusal := keys.explain_displacement(table, present):
            return refusal
        if zoned:
            expressions = [column.expression for column in present if column.stored]
            expressions += await read_checks(self._sessions, *place)
            # In a thread even for a short statement: the expressions of the table may be long
            if refusal := await asyncio.to_thread(_explain_computed, table, present, expressions):
                return refusal
        return await self._check_numbering(table, present) if refusals.numbers_rows(table, present) else ""

    async def _check_numbering(self, table: TableDefinition, present: Sequence[PresentColumn]) -> str:
        refusal = refusals.explain_numbering(
            table,
            present,
            has_set_insert_id=SessionFact.HAS_SET_INSERT_ID in self._question.facts,
            is_pinned=self._terms.adjusts_appliers(),
        )
        if not refusal and any(column.in_key for column in present):
            return ""
        obstacle = await self._order.establish(table, may_have_rows=not refusal)
        if obstacle and refusal:
            return f"{refusal}. An empty table needs none of this, but this one {obstacle}"
        return obstacle and refusals.explain_unknown_order(obstacle)


def _explain_computed(table: TableDefinition, present: Sequence[PresentColumn], expressions: Sequence[str]) -> str:
    whole = include_virtual(table, present)
    return refusals.explain_expressions(whole) or refusals.explain_zone(whole, present, expressions)


def _read(question: Question) -> tuple[str, Code, TableDefinition | None]:
    """Parse a statement. Return any refusal that follows from its text alone, its tokens, and its table definition."""
    code = split_code(question.statement, question.sql_mode)
    table = parse_table(code, question.database)
    refusal = refusals.explain_setting(question.statement, code, question.sql_mode) or refusals.explain_schedule(code)
    refusal = refusal or explain_routine(code, question.charset, question.sql_mode)
    refusal = refusal or explain_view(code, question.charset)
    return refusal or (refusals.explain_expressions(table) if table else ""), code, table
