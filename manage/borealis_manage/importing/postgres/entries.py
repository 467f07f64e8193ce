"""Pure functions that decide at which stage each entry of a pg_dump archive is restored.

The master user cannot switch off triggers, foreign keys or row security for a session. So whatever would change or
refuse copied rows is created after them. Invariant: no entry is restored before one that it depends on.
"""

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from borealis_manage.errors import InvalidArgument, NotFound
from borealis_manage.importing.importer import LEAVE_OUT

# The OIDs of the system catalogs
PG_PROC: Final = 1255
PG_CLASS: Final = 1259
PG_CONSTRAINT: Final = 2606
_LINE: Final = re.compile(r"^(\d+); (\d+) (\d+) (.*)(?:\n;\tdepends on:(.*))?", re.MULTILINE)
_SUPERUSERS: Final = ("EVENT TRIGGER ", "ACL pg_catalog ", "ACL - SCHEMA pg_catalog ")
_DATA: Final = ("SEQUENCE SET ", "MATERIALIZED VIEW DATA ", "TABLE DATA ")
_LATE: Final = ("TRIGGER ", "ROW SECURITY ")
_INDEXES: Final = ("INDEX ", "CONSTRAINT ", "FK CONSTRAINT ")
EXTENSION_COMMENT: Final = "COMMENT - EXTENSION "  # only the owner may set it, and CREATE EXTENSION has done so


class Stage(IntEnum):
    """The stage of the import at which an archive entry is restored."""

    SCHEMA = 1
    LARGE_OBJECTS = 2  # at the cut-over, one by one: each takes a lock, and a transaction cannot hold millions
    CUTOVER = 3
    NEVER = 4


@dataclass(frozen=True, slots=True, kw_only=True)
class ArchiveEntry:
    """An entry in the table of contents of a pg_dump archive."""

    number: int
    catalog: int
    oid: int
    title: str  # kind, schema, name and owner
    needs: tuple[int, ...]

    @property
    def is_grant(self) -> bool:
        """Whether the entry sets privileges (ACL or DEFAULT ACL)."""
        return self.title.startswith(("ACL ", "DEFAULT ACL "))

    @property
    def is_function(self) -> bool:
        """Whether the entry creates a function, a procedure or an aggregate."""
        return self.catalog == PG_PROC

    @property
    def is_view_data(self) -> bool:
        """Whether the entry computes a materialized view."""
        return self.title.startswith("MATERIALIZED VIEW DATA ") and self.catalog != PG_CLASS


def parse_entries(listing: str) -> list[ArchiveEntry]:
    """Return the entries in the output of `pg_restore --list --verbose`."""
    return [
        ArchiveEntry(
            number=int(n), catalog=int(catalog), oid=int(oid), title=title.strip(), needs=tuple(map(int, needs.split()))
        )
        for n, catalog, oid, title, needs in _LINE.findall(listing)
    ]


def plan_stages(
    entries: Sequence[ArchiveEntry], *, late_constraints: Collection[int], leave_out: Sequence[str], replicating: bool
) -> dict[Stage, list[ArchiveEntry]]:
    """Group the entries of a pg_dump archive by the import stage that restores them, in archive order.

    The constraints whose OIDs are in `late_constraints` are deferred until the rows are copied. So are indexes, unless
    the import uses logical replication (`replicating`). `leave_out` names the objects to skip. Raise CommandError if
    that would omit a table.
    """
    for title in leave_out:
        if not any(f"{entry.title} ".startswith(f"{title} ") for entry in entries):
            raise NotFound(
                (LEAVE_OUT, f" {title!r} names no object"),
                field=LEAVE_OUT,
                remedy="see `pg_dump -Fc --schema-only | pg_restore --list`",
            )
    never = (*_SUPERUSERS, EXTENSION_COMMENT, *(f"{title} " for title in leave_out))
    late = _LATE if replicating else _LATE + _INDEXES

    def choose(entry: ArchiveEntry) -> Stage:
        if f"{entry.title} ".startswith(never):
            return Stage.NEVER
        data = entry.title.startswith(_DATA) and entry.catalog != PG_CLASS  # a schema may be called DATA or SET
        if data or entry.title.startswith(late) or (entry.catalog == PG_CONSTRAINT and entry.oid in late_constraints):
            return Stage.CUTOVER
        return Stage.LARGE_OBJECTS if entry.title.startswith("BLOB") else Stage.SCHEMA

    stages = dict[int, Stage]()
    for entry in entries:
        stages[entry.number] = max([choose(entry), *(stages.get(need, Stage.SCHEMA) for need in entry.needs)])
        if stages[entry.number] is Stage.NEVER and entry.catalog == PG_CLASS and entry.title.startswith("TABLE "):
            raise InvalidArgument(
                (LEAVE_OUT, f" would lose {entry.title}"),
                field=LEAVE_OUT,
                remedy="change or drop that table on the source first",
            )
    return {stage: [entry for entry in entries if stages[entry.number] is stage] for stage in Stage}


def split_constraints(
    entries: Sequence[ArchiveEntry], oids: Collection[int]
) -> tuple[list[ArchiveEntry], list[ArchiveEntry]]:
    """Split the entries into two lists: the constraints in `oids` with their dependents, and all other entries."""
    chosen = dict[int, ArchiveEntry]()
    for entry in entries:
        if (entry.catalog == PG_CONSTRAINT and entry.oid in oids) or any(need in chosen for need in entry.needs):
            chosen[entry.number] = entry
    return list(chosen.values()), [entry for entry in entries if entry.number not in chosen]
