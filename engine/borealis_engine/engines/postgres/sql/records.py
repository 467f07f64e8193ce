"""Keeps Borealis's own records in the database cluster, so that the WAL carries them to each replica, image and region.

They are rows of the shared catalog pg_shseclabel whose class is not that of any labeled object. Unlike a table, a
catalog is in no publication and no dump, and no user can lock or change it. pg_upgrade loses these rows, so a major
upgrade copies the kinds of rows that must survive it (`CARRIED`) separately.
"""

from enum import StrEnum
from typing import Final, NamedTuple

from borealis_engine.engines.postgres.sql.session import Session, parse_integer, rows


class Subject(StrEnum):
    """The kind of a metadata row that Borealis stores in pg_shseclabel, as held in the column `classoid`.

    Each kind borrows the OID of a system catalog. The values are the catalogs' names, since OIDs may differ by version.
    """

    SLOT = "pg_replication_slots"  # `slots.store`
    UPGRADE = "pg_stats"  # `upgrade.statistics`
    ROLE = "pg_roles"  # `declared.records`
    OWNING = "pg_auth_members"  # `declared.records`
    FORMER_OWNER = "pg_shdepend"  # `declared.records`
    IDENTITY = "pg_stat_database"  # `declared.identities`
    FILLER = "pg_locks"  # `wraparound`
    IMAGE = "pg_stat_archiver"  # `fence`
    VACUUM = "pg_stat_all_tables"  # `vacuum_counters`


# An upgrade rewrites the first two, and does not need the others
_NOT_CARRIED: Final = (Subject.SLOT, Subject.UPGRADE, Subject.FILLER, Subject.IMAGE, Subject.VACUUM)
CARRIED: Final = tuple(kind for kind in Subject if kind not in _NOT_CARRIED)
_SAME: Final = "classoid = %(kind)s::regclass and objoid = %(role)s and provider = %(key)s"
_PUT: Final = f"""
    with old as (update pg_shseclabel set label = %(value)s where {_SAME} returning 1)
    insert into pg_shseclabel select %(role)s, %(kind)s::regclass, %(key)s, %(value)s where not exists (select from old)
"""


class CatalogRecord(NamedTuple):
    """One of Borealis's metadata rows in pg_shseclabel, identified by kind, key and role."""

    kind: Subject
    key: str
    value: str
    role: int = 0  # the OID of the role that it describes, if any


def render_query(kind: Subject) -> str:
    """Return a subquery for Borealis's metadata rows of one kind, with the columns key, value and role."""
    columns = "provider as key, label as value, objoid as role"
    return f"(select {columns} from pg_shseclabel where classoid = '{kind}'::regclass)"


async def read_records(connection: Session, kind: Subject, *, role: int | None = None) -> list[CatalogRecord]:
    """Return Borealis's metadata rows of one kind from pg_shseclabel, optionally only those for the role OID `role`."""
    query = (
        f"select key, value, role from {render_query(kind)} r where role = coalesce(%s::oid, role) order by role, key"
    )
    found = await rows(connection, query, (role,))
    return [CatalogRecord(kind, str(key), str(value), parse_integer(oid)) for key, value, oid in found]


async def put_record(connection: Session, record: CatalogRecord) -> None:
    """Insert or replace one of Borealis's metadata rows in pg_shseclabel, in a single statement."""
    await connection.execute(_PUT.encode(), {**record._asdict(), "kind": record.kind.value})


async def delete_records(connection: Session, kind: Subject, key: str | None = None, *, role: int = 0) -> None:
    """Delete Borealis's metadata row with this kind, role and key. If `key` is None, delete the rows of every key."""
    statement = (
        "delete from pg_shseclabel where classoid = %s::regclass and objoid = %s and provider = coalesce(%s, provider)"
    )
    await connection.execute(statement, (kind.value, role, key))


async def delete_orphans(connection: Session) -> None:
    """Delete Borealis's metadata rows about roles that no longer exist, since PostgreSQL may reuse their OIDs."""
    statement = """
        delete from pg_shseclabel where classoid = any(%s::regclass[]) and objoid <> 0
            and not exists (select from pg_authid where oid = objoid)
    """
    await connection.execute(statement, ([kind.value for kind in Subject],))
