"""Derives the definitions that return to a table from its losses and its present definition. Pure."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from borealis_engine.contract.formats import JsonValue

from borealis_manage.errors import NotExact
from borealis_manage.importing.mysql.servers import unquote_name
from borealis_manage.restoring.mysql.catalog import DescribedColumn
from borealis_manage.undoing.mysql.losses import TableLoss, TableState
from borealis_manage.undoing.mysql.table_lines import fold_name, list_columns, spell_collation
from borealis_manage.undoing.values import ObjectAction, PlannedObject


@dataclass(frozen=True, slots=True, kw_only=True)
class ReturningColumn(JsonValue):
    """A column that is added, or gets its old type."""

    loss: int
    old: DescribedColumn
    present: DescribedColumn | None  # the column that it is now, or that has replaced it
    line: str
    is_dropped: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class ColumnPlan:
    """The target of one table. All names are quoted."""

    live: TableState
    losses: Sequence[TableLoss]
    columns: Sequence[ReturningColumn]  # in their order
    order: Sequence[str]  # of all columns afterwards
    charset: str  # the table's default afterwards
    constraints: dict[str, str]  # the lines that return, by their titles
    conflicts: dict[str, str]  # by the name of a column, or the title of a constraint

    @classmethod
    def derive(cls, live: TableState, losses: Sequence[TableLoss]) -> ColumnPlan:
        """Return the plan. Raise NotExact if the table no longer has the columns that the losses have left."""
        charset = live.lines.charset
        order = [each.name for each in live.table.columns]
        for loss in reversed(losses):
            loss.require_columns(live.table)
            if loss.retyped and charset == loss.after.lines.charset:
                charset = loss.before.lines.charset
            order = _restore_order(order, loss)
        columns = [each for loss in losses for each in _list_returning(live, loss, charset)]
        if len(set(map(fold_name, order))) < len(order):
            raise NotExact(f"another column of {live.table.title} has taken the name of an old one")
        constraints, conflicts = _merge_constraints(live, losses)
        return cls(
            live=live,
            losses=losses,
            columns=sorted(columns, key=lambda each: order.index(each.old.name)),
            order=order,
            charset=charset,
            constraints=constraints,
            conflicts=conflicts,
        )

    @property
    def key(self) -> list[DescribedColumn]:
        """The columns that identify a row afterwards."""
        restored = {each.present.name: each.old for each in self.columns if each.present}
        return [restored.get(each.name, each) for each in self.live.table.key_columns]

    @property
    def filled(self) -> list[ReturningColumn]:
        """The columns whose values are written."""
        return [each for each in self.columns if not each.old.generated and each.old not in self.key]

    def list_objects(self) -> Iterator[PlannedObject]:
        """Yield the entries of the plan."""
        table = self.live.table.title
        for each in self.columns:
            name = f"column {table}.{unquote_name(each.old.name)}"
            if each.is_dropped and each.present:
                yield PlannedObject(name=name, action=ObjectAction.DROP)
            action = ObjectAction.RECREATE if each.is_dropped else ObjectAction.ALTER
            yield PlannedObject(name=name, action=action, conflict=self.conflicts.get(each.old.name, ""))
        for title in self.constraints:
            kind, _, rest = title.partition(" `")
            name = f"{kind} {table}.{unquote_name(f'`{rest}')}"
            yield PlannedObject(name=name, action=ObjectAction.RECREATE, conflict=self.conflicts.get(title, ""))

    def copy(self) -> ColumnPlan:
        """Return the same plan, to which further conflicts can be added."""
        return replace(self, conflicts=dict(self.conflicts))


def _list_returning(live: TableState, loss: TableLoss, charset: str) -> Iterator[ReturningColumn]:
    present = {fold_name(each.name): each for each in live.table.columns}
    holders = [
        (each, present.get(fold_name(each.name)) if each.name in loss.replaced else None) for each in loss.dropped
    ]
    for old, new in (*holders, *loss.retyped):
        is_dropped = old in loss.dropped
        is_renamed = new is not None and fold_name(new.name) != fold_name(old.name)
        if (is_renamed and fold_name(old.name) in present) or (is_dropped and new and old.generated):
            raise NotExact(f"another column of {live.table.title} has taken the name of an old one")
        line = loss.before.lines.columns[old.name]
        if charset != loss.before.lines.charset:
            line = spell_collation(line, old.collation)
        yield ReturningColumn(loss=loss.number, old=old, present=new, line=line, is_dropped=is_dropped)


def _restore_order(order: Sequence[str], loss: TableLoss) -> list[str]:
    """Return the columns with their old names, and each dropped or moved one after its nearest old predecessor."""
    old_names = {new.name: old.name for old, new in loss.retyped}
    moved = {each.name for each in loss.dropped} | set(old_names.values()).intersection(loss.placed)
    replaced = set(map(fold_name, loss.replaced))
    result = [old_names.get(name, name) for name in order if fold_name(name) not in replaced]
    result = [name for name in result if name not in moved or name not in old_names.values()]
    place = 0
    for name in loss.before.lines.columns:
        if name in moved:
            result.insert(place, name)
        if name in result:
            place = result.index(name) + 1
    return result


def _merge_constraints(live: TableState, losses: Sequence[TableLoss]) -> tuple[dict[str, str], dict[str, str]]:
    """Return the old lines of the indexes and constraints that were dropped or reduced, and the conflicts."""
    old = dict[str, str]()
    left = dict[str, str | None]()
    for loss in losses:
        names = {each.name for each in loss.dropped} | {each.name for each, _ in loss.retyped}
        for title, line in loss.before.lines.constraints.items():
            remaining = loss.after.lines.constraints.get(title)
            if remaining != line and title != "index `PRIMARY`" and not names.isdisjoint(list_columns(line)):
                old.setdefault(title, line)
                left[title] = remaining
    present = live.lines.constraints
    changed = (title for title, line in old.items() if present.get(title) not in (left[title], line))
    return old, dict.fromkeys(changed, "it has been redefined since")
