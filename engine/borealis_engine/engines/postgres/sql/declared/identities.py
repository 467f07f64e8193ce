"""Records the OID of each declared database and role, to tell a renamed or dropped one from one that is yet to be made.

pg_upgrade keeps both kinds of OIDs. A record names its resource by UID, so a new resource starts afresh.
"""

import json
from typing import Final

from borealis_engine.contract.declared import DeclaredDatabase, DeclaredRole
from borealis_engine.engines.postgres.sql.records import (
    CatalogRecord,
    Subject,
    delete_records,
    put_record,
    render_query,
)
from borealis_engine.engines.postgres.sql.session import Session, rows
from borealis_engine.instance.sql_engine.declared import describe_dropped, describe_renamed, refuse_rewound

_RECORD: Final = f"select value from {render_query(Subject.IDENTITY)} r where role = 0 and key = %s"
_DATABASE: Final = "select oid from pg_database where datname = %s"
_ROLE: Final = "select oid from pg_authid where rolname = %s"
# Borealis 0.4.0 has recorded no OID, but the owning group shows its databases too. A new resource must not share that
# group with the renamed database of an earlier one
_RENAMED_DATABASE: Final = """
    select quote_ident(datname), quote_ident(%(name)s) from pg_database
    where oid = coalesce(%(oid)s::oid, oid) and (%(has_existed)s or pg_get_userbyid(datdba) = %(group)s)
    order by oid limit 1
"""
_RENAMED_ROLE: Final = "select quote_ident(rolname), quote_ident(%s) from pg_authid where oid = %s::oid"


async def note_identity(connection: Session, declared: DeclaredDatabase | DeclaredRole) -> None:
    """Record the database or role that has the declared name now. So one can be swapped in by two renames."""
    kind, query = ("role", _ROLE) if isinstance(declared, DeclaredRole) else ("database", _DATABASE)
    for (oid,) in await rows(connection, query, (declared.name,)):
        identity = (declared.uid, oid)
        if identity != await _read_identity(connection, kind, declared.name):
            await put_record(
                connection, CatalogRecord(Subject.IDENTITY, f"{kind} {declared.name}", json.dumps(identity))
            )


async def forget_identity(connection: Session, kind: str, name: str) -> None:
    """Delete the record of a `database` or `role` that was dropped with its resource."""
    await delete_records(connection, Subject.IDENTITY, f"{kind} {name}")


async def refuse_vanished_database(connection: Session, database: DeclaredDatabase, group: str) -> None:
    """Raise SpecInvalid if a missing database was renamed or dropped. `group` is the role that owns it."""
    uid, oid = await _read_identity(connection, "database", database.name)
    has_existed = uid == database.uid
    given = {"name": database.name, "oid": oid, "has_existed": has_existed, "group": group}
    for new, old in await rows(connection, _RENAMED_DATABASE, given):
        raise describe_renamed("database", database.name, str(new), f"run `ALTER DATABASE {new} RENAME TO {old}`")
    if has_existed:
        raise describe_dropped(database.name)
    refuse_rewound(database)


async def refuse_renamed_role(connection: Session, role: DeclaredRole) -> None:
    """Raise SpecInvalid if a missing role was renamed. A new one would lack its tables and row security policies."""
    uid, oid = await _read_identity(connection, "role", role.name)
    if uid == role.uid:
        for new, old in await rows(connection, _RENAMED_ROLE, (role.name, oid)):
            raise describe_renamed("role", role.name, str(new), f"run `ALTER ROLE {new} RENAME TO {old}`")
    else:
        refuse_rewound(role)


async def _read_identity(connection: Session, kind: str, name: str) -> tuple[str | None, int | None]:
    """Return the UID of the resource and the OID; None for both if there is no record."""
    found = await rows(connection, _RECORD, (f"{kind} {name}",))
    uid, oid = json.loads(str(found[0][0])) if found else (None, None)
    return uid, oid
