"""Digests of rows, sequences and large objects. Each server computes its own, so no row crosses the network."""

from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Final

from borealis_manage.importing.postgres.servers import Session, column
from borealis_manage.importing.postgres.survey import RELATIONS

# A sum is independent of the row order, and counts duplicate rows
_SUM: Final = """
    select count(*), sum(('x' || left(encode(sha256(convert_to(row({})::text, 'UTF8')), 'hex'), 16))::bit(64)::bigint)
    from {}
"""
# By name: a dump can change the order of inherited columns
_COLUMNS: Final = """
    select quote_ident(attname) from pg_attribute where attrelid = %s::regclass and attnum > 0 and not attisdropped
    order by convert_to(attname, 'UTF8')
"""
# In parts of 1 MiB: an object may be larger than any value
_PARTS: Final = """(
    with recursive parts (oid, start, size, digest) as (
        select oid, -1048576::bigint, 1048576, ''::bytea from pg_largeobject_metadata
        union all select oid, start + size, length(part), sha256(part)
        from parts, lo_get(oid, start + size, size) part where size = 1048576
    ) table parts
) parts"""
_PRIVILEGES: Final = """
    oid, lomowner::regrole,
    array(select unnest(coalesce(lomacl, acldefault('L', lomowner)))::text collate "C" order by 1)
"""


def digest_table(session: Session, table: str) -> object:
    """Return the number of a table's rows and a digest of their values."""
    return session.execute(_SUM.format(", ".join(column(session, _COLUMNS, table)), f"only {table}")).fetchone()


def is_table_equal(source: Session, target: Session, table: str) -> bool:
    """Return whether a table has the same rows on the source and the target, computing both checksums concurrently."""
    with ThreadPoolExecutor(1) as thread:
        other = thread.submit(digest_table, source, table)
        try:
            with without_row_security(target, [table]):
                own = digest_table(target, table)
            return own == other.result()
        finally:
            if not other.done():
                source.cancel_safe()


def digest_rest(session: Session, tables: Sequence[str]) -> dict[str, object]:
    """Return the checksums of the given tables, of all sequences and of the large objects, keyed by name."""
    found = {table: digest_table(session, table) for table in tables}
    for name in column(session, f"select name from {RELATIONS} where relkind = 'S'"):
        found[name] = session.execute(f"select last_value, is_called from {name}").fetchone()
    found["privileges on large objects"] = session.execute(
        _SUM.format(_PRIVILEGES, "pg_largeobject_metadata")
    ).fetchone()
    return found | {"large objects": session.execute(_SUM.format("oid, start, digest", _PARTS)).fetchone()}


@contextmanager
def without_row_security(target: Session, tables: list[str]) -> Iterator[None]:
    """Lift FORCE ROW LEVEL SECURITY from the tables during the block, in a transaction that is rolled back."""
    forced = column(target, "select name from unnest(%s::text[]) name where row_security_active(name)", tables)
    with target.transaction(force_rollback=True):
        for table in forced:
            target.execute(f"alter table only {table} no force row level security")
        yield


def find_differences(one: Mapping[str, object], other: Mapping[str, object]) -> list[str]:
    """Return the names whose digests differ."""
    return sorted(name for name in {*one, *other} if one.get(name) != other.get(name))
