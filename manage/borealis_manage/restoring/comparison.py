"""Generates the SQL that compares a restored copy with its live table, and the SQL that puts the old rows back.

In all statements, the copy has the alias `c`, and the live table `t`. Rows are matched by the table's key as of the
restore point. If it had no key, rows are matched by all their values, so a changed row counts as one missing and one
new row.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace

from borealis_manage.importing.importer import name_some
from borealis_manage.restoring.values import RestoredTable, RestoreResult


@dataclass(frozen=True, slots=True, kw_only=True)
class Dialect:
    """The engine-specific SQL templates for comparing a live table with its restored copy, and for repairing it.

    Each `{}` is a placeholder for a list of values.
    """

    differs: str
    digest: str  # one value that is equal for equal rows
    digested: str  # wraps each value that goes into `digest`
    update: str  # with the fields live, copy, assignments, match and differs
    assigned: str  # a column on the left side of an assignment
    join_inserts: Callable[[Sequence[str]], list[str]]  # for tables whose rows refer to each other
    begin: tuple[str, ...]  # the first statements of a script
    end: tuple[str, ...] = ("COMMIT",)


@dataclass(frozen=True, slots=True, kw_only=True)
class SharedColumn:
    """A column that exists in both a restored copy and its live table, with the SQL fragments for comparing them."""

    name: str
    value: str  # of the copy, for the live column
    old: str  # of the copy, for a comparison
    live: str
    match: str  # the condition that it is equal in both; empty unless it is in the key
    is_generated: bool = False
    is_fixed: bool = False  # UPDATE cannot set it
    has_new_type: bool = False
    old_type: str = ""
    loses: str = ""  # the condition that the live column cannot hold the old value; empty if it can hold all
    matches_loosely: bool = False  # equal values may differ, as in their case


@dataclass(frozen=True, slots=True, kw_only=True)
class Comparison:
    """A restored copy and its live table, with the details needed to compare them and to put rows back."""

    table: RestoredTable
    dialect: Dialect
    live: str  # quoted
    copy: str
    columns: Sequence[SharedColumn]
    is_partial: bool = False  # the copy has only the rows that satisfied a condition
    only: str = ""  # before the live table, where a statement must leave out its children
    overriding: str = ""  # the clause that lets an INSERT set identity columns
    counter: str = ""  # the key column, if a sequence or AUTO_INCREMENT fills it
    restarted: str = ""  # the key column, if its counter has begun again, as after TRUNCATE
    before: Sequence[str] = ()  # statements that the repair needs
    after: Sequence[str] = ()
    parents: Sequence[str] = ()  # the tables that its foreign keys refer to, quoted
    cascading: Sequence[str] = ()  # the tables whose rows a DELETE here changes, quoted
    children: Sequence[str] = ()  # by inheritance, quoted
    triggers: Sequence[str] = ()
    dropped: Sequence[str] = ()  # columns
    added: Sequence[str] = ()
    narrowed: Sequence[tuple[SharedColumn, int]] = ()  # each with the number of old values that it cannot hold

    @property
    def stored(self) -> list[SharedColumn]:
        """The columns that are set when missing rows are inserted back into the live table."""
        return [each for each in self.columns if not each.is_generated]

    @property
    def match(self) -> str:
        """The SQL condition that joins the restored copy to the live table by key; "" if there is no key."""
        return " AND ".join(each.match for each in self.columns if each.match)

    @property
    def changeable(self) -> list[SharedColumn]:
        """The columns that are set when changed rows of the live table are reverted to their restored values."""
        return [each for each in self.stored if (each.matches_loosely or not each.match) and not each.is_fixed]

    @property
    def differs(self) -> str:
        """The SQL condition that a restored row differs from the live row with the same key."""
        old = ", ".join(each.old for each in self.changeable)
        live = ", ".join(each.live for each in self.changeable)
        differs = self.dialect.differs.format(old, live) if self.changeable else "FALSE"
        return f"({differs} OR {self.loses})" if self.narrowed else differs

    @property
    def loses(self) -> str:
        """The SQL condition that the live table cannot hold a restored row exactly."""
        return " OR ".join(column.loses for column, _ in self.narrowed)

    @property
    def can_match(self) -> bool:
        """Whether the live table can hold the old values by which rows are matched."""
        return not any(column.match or not self.match for column, _ in self.narrowed)

    def render_digest(self, *, of_copy: bool) -> str:
        """Return the SQL expression by which rows are matched in a table without a key."""
        values = [each.old if of_copy else each.live for each in self.stored]
        if self.narrowed:
            values.append(f"CASE WHEN {self.loses} THEN 1 ELSE 0 END" if of_copy else "0")
        return self.dialect.digest.format(", ".join(map(self.dialect.digested.format, values)))


def count_rows(pair: Comparison, copy: str, ask: Callable[[str], Sequence[int]]) -> Comparison:
    """Count the rows that are missing, changed and new in the live table, compared with its restored copy.

    `copy` is the current name of the restored table. `ask` runs a query and returns its only row, with 0 for NULL.
    """
    pair = _count_losses(pair, copy, ask)
    live = f"{pair.only}{pair.live}"
    if pair.match:
        total = "0" if pair.is_partial else f"(SELECT COUNT(*) FROM {live})"
        query = f"""
            SELECT COUNT(*), {total}, COUNT(CASE WHEN {pair.match} THEN 1 END),
                COUNT(CASE WHEN {pair.match} AND {pair.differs} THEN 1 END)
            FROM {copy} c LEFT JOIN {live} t ON {pair.match}"""
    else:
        query = f"""
            SELECT SUM(past), SUM(present), SUM(LEAST(past, present)), 0 FROM (
                SELECT SUM(side) AS past, SUM(1 - side) AS present FROM (
                    SELECT {pair.render_digest(of_copy=True)} AS digest, 1 AS side FROM {copy} c
                    UNION ALL SELECT {pair.render_digest(of_copy=False)}, 0 FROM {live} t
                ) sides GROUP BY digest
            ) digests"""
    past, present, matched, changed = ask(query)
    new = None if pair.is_partial else present - matched
    counted = replace(pair.table, missing=past - matched, changed=changed, new=new)
    return replace(pair, table=counted)


def _count_losses(pair: Comparison, copy: str, ask: Callable[[str], Sequence[int]]) -> Comparison:
    """Find the columns whose present type alters old values. Converted to that type, they would seem unchanged."""
    columns = [each for each in pair.stored if each.loses]
    if not columns:
        return pair
    counts = ", ".join(f"COUNT(CASE WHEN {each.loses} THEN 1 END)" for each in columns)
    losses = zip(columns, ask(f"SELECT {counts} FROM {copy} c"), strict=True)
    return replace(pair, narrowed=[(column, count) for column, count in losses if count])


def add_repairs(result: RestoreResult, pairs: Sequence[Comparison]) -> RestoreResult:
    """Return `result` with the row counts, repair scripts and notes from the table comparisons added."""
    counted = {pair.table.name: pair.table for pair in pairs}
    lacking = _group_parents_first(
        [pair for pair in pairs if pair.stored and pair.can_match and pair.table.missing != 0]
    )
    changed = [[pair] for group in _group_parents_first(pairs) for pair in group if _may_have_changes(pair)]
    return replace(
        result,
        tables=tuple(counted.get(each.name, each) for each in result.tables),
        notes=(*result.notes, *(note for pair in pairs for note in _list_notes(pair, pairs))),
        missing_sql=_render_script(lacking, _render_missing),
        changed_sql=_render_script(changed, _render_changed),
    )


def _may_have_changes(pair: Comparison) -> bool:
    """Return whether to generate SQL that reverts changed rows of the live table to their restored values.

    If the key's sequence was reset, that SQL is generated even when no row differs yet, because rows that are inserted
    later will reuse the keys of restored rows.
    """
    if pair.narrowed:
        return False  # the UPDATE would alter the values again
    return bool(pair.match and pair.changeable) and (pair.table.changed != 0 or bool(pair.restarted))


def _group_parents_first(pairs: Sequence[Comparison]) -> list[list[Comparison]]:
    """Sort tables so that referenced tables come before those that reference them, and return them in groups.

    The tables of a foreign key cycle form one group. Every other table is a group of its own.
    """
    parents = {pair.live: pair.parents for pair in pairs}
    groups = defaultdict[frozenset[str], list[Comparison]](list)
    for pair in pairs:
        ancestors = {pair.live}
        while more := {parent for name in ancestors for parent in parents.get(name, ())} - ancestors:
            ancestors |= more
        groups[frozenset(ancestors)].append(pair)
    return [groups[each] for each in sorted(groups, key=len)]


def _render_script(groups: Sequence[Sequence[Comparison]], render: Callable[[Comparison], str]) -> str:
    if not groups:
        return ""
    dialect = groups[0][0].dialect
    statements = list(dialect.begin)
    for group in groups:
        repairs = [render(pair) for pair in group]
        statements += [each for pair in group for each in pair.before]
        statements += dialect.join_inserts(repairs) if len(group) > 1 else repairs
        statements += [each for pair in group for each in pair.after]
    return "".join(f"{each};\n" for each in (*statements, *dialect.end))


def _render_insert(pair: Comparison, columns: Sequence[SharedColumn]) -> str:
    names = ", ".join(each.name for each in columns)
    return f"INSERT INTO {pair.live} ({names}){pair.overriding}\n  SELECT {', '.join(each.value for each in columns)}"


def _render_missing(pair: Comparison) -> str:
    insert = _render_insert(pair, pair.stored)
    live = f"{pair.only}{pair.live}"
    if pair.match:
        return f"{insert} FROM {pair.copy} c\n  WHERE NOT EXISTS (SELECT 1 FROM {live} t WHERE {pair.match})"
    old = pair.render_digest(of_copy=True)
    names = ", ".join(each.name for each in pair.stored)
    return (
        f"{insert}\n"
        f"  FROM (SELECT {names}, ROW_NUMBER() OVER (PARTITION BY {old}) AS borealis_n FROM {pair.copy} c) c\n"
        f"  LEFT JOIN (SELECT {pair.render_digest(of_copy=False)} AS digest, COUNT(*) AS n FROM {live} t GROUP BY 1) t"
        f"\n    ON t.digest = {old}\n"
        "  WHERE c.borealis_n > COALESCE(t.n, 0)"
    )


def _render_changed(pair: Comparison) -> str:
    """Equal keys may or may not mean the same row. The statement for the other case is a comment."""
    assignments = ", ".join(f"{pair.dialect.assigned.format(each.name)} = {each.value}" for each in pair.changeable)
    update = pair.dialect.update.format(
        live=f"{pair.only}{pair.live}", copy=pair.copy, assignments=assignments, match=pair.match, differs=pair.differs
    )
    if pair.restarted:  # an UPDATE would overwrite the rows that were inserted since
        warning = "If a dump was loaded over this table, the next statement doubles its rows."
        return _render_alternative(warning, update) + _render_renumbered(pair)
    if pair.counter:
        warning = "If this table was truncated or recreated, the next statement overwrites its new rows."
        return _render_alternative(warning, _render_renumbered(pair)) + update
    return update


def _render_alternative(warning: str, statement: str) -> str:
    return "".join(f"-- {line}\n" for line in (f"{warning} Run this instead:", *f"{statement};".splitlines()))


def _render_renumbered(pair: Comparison) -> str:
    insert = _render_insert(pair, [each for each in pair.stored if each.name != pair.counter])
    return f"{insert} FROM {pair.copy} c JOIN {pair.only}{pair.live} t ON {pair.match}\n  WHERE {pair.differs}"


def _list_notes(pair: Comparison, pairs: Sequence[Comparison]) -> Iterator[str]:
    name = pair.table.name
    named = {each.live for each in pairs}
    lists = {
        f"columns that {name} no longer has, and that only the copy has": pair.dropped,
        f"columns that {name} did not have, and in which inserted rows get the default": pair.added,
        f"columns of {name} whose type has changed": [each.name for each in pair.columns if each.has_new_type],
        f"tables that inherit from {name}, and are copied only if you name them": sorted({*pair.children} - named),
    }
    if pair.table.missing != 0 or pair.table.changed != 0:
        lists[f"triggers of {name} that fire when rows are put back"] = pair.triggers
    if pair.table.missing != 0:
        others = [each for each in pair.cascading if each not in named]
        lists[f"tables to which deletions from {name} cascade, and which may need a restore too"] = others
    yield from (f"{text}: {', '.join(items)}" for text, items in lists.items() if items)
    for column, count in pair.narrowed:
        yield (
            f"the present type of column {column.name} of {name} alters {count:,} of its old values. To put them back, "
            f"change its type back to {column.old_type}, and run the command again"
        )
    if not pair.match and pair.table.missing != 0 and pair.table.new != 0:
        counted = "missing, and would be inserted again" if pair.is_partial else "both missing and new"
        yield f"{name} has no key to match rows by, so a changed row counts as {counted}"
    if not _may_have_changes(pair):
        return
    if pair.restarted:
        yield (
            f"the counter of {name} has restarted, so new rows may take the keys of old ones, which count as changed. "
            "The SQL for those inserts them under new keys: run it only once, and see its comment"
        )
    else:
        yield (
            f"the SQL for the changed rows of {name} overwrites the live rows with the same keys, even if those are "
            "new rows that have reused the keys. `borealis undo` can tell them apart"
        )
    referring = [each.table.name for each in pairs if pair.live in each.parents]
    if referring and pair.counter:
        yield f"if a row of {name} gets a new key, correct the references to it from {name_some(referring)}"
