"""Records the changes that Database and DatabaseRole resources have made to PostgreSQL's roles.

The records are stored inside PostgreSQL (`sql.records`), so backtracks and restores rewind them too. A record says:

- which memberships a DatabaseRole has granted to its role. Borealis 0.3.0 also reads and writes this kind;
- that a role may have objects of its own in a database that a group role owns. Borealis 0.3.0 ignores this kind; or
- that a role belongs to such a group only because it owned the database before a Database resource took it over.
"""

import json
from collections.abc import Collection
from typing import Final

from borealis_engine.engines.postgres.sql.records import (
    CatalogRecord,
    Subject,
    delete_records,
    put_record,
    read_records,
    render_query,
)
from borealis_engine.engines.postgres.sql.session import Session, parse_integer, rows
from borealis_engine.service.host.errors import SpecInvalid

_GRANTED: Final = "borealis"  # the key of a managed role's record


async def read_granted(connection: Session, name: str) -> set[str] | None:
    """Return the group roles that a DatabaseRole resource has granted to role `name`; None if none manages the role."""
    found = await _read(connection, Subject.ROLE, name)
    return set(json.loads(found[0].value)) if found else None


async def note_granted(connection: Session, name: str, groups: Collection[str]) -> None:
    """Record that a DatabaseRole resource manages role `name`, and has made it a member of exactly `groups`."""
    role = await _require_oid(connection, name)
    await put_record(connection, CatalogRecord(Subject.ROLE, _GRANTED, json.dumps(sorted(groups)), role))


async def read_owning(connection: Session, name: str) -> set[str]:
    """Return the group roles that own the databases in which role `name` may have objects of its own.

    Those objects have to be transferred to the group role when `name` loses its `owner` access.
    """
    return {record.key for record in await _read(connection, Subject.OWNING, name)}


async def list_owning(connection: Session, group: str) -> list[str]:
    """Return the roles that may have objects of their own in the database that the role `group` owns."""
    query = f"select rolname from {render_query(Subject.OWNING)} r join pg_authid on oid = role where key = %s"
    return [str(name) for (name,) in await rows(connection, query, (group,))]


async def note_owning(connection: Session, name: str, group: str) -> None:
    """Record that role `name` may have objects of its own in the database that the role `group` owns.

    The record ensures that those objects are transferred to `group` when `name` loses its `owner` access.
    """
    if group not in await read_owning(connection, name):
        await put_record(connection, CatalogRecord(Subject.OWNING, group, "", await _require_oid(connection, name)))


async def forget_owning(connection: Session, name: str, group: str) -> None:
    """Delete the record that role `name` may own objects in the database that the role `group` owns.

    Call this once those objects have been transferred to `group`.
    """
    await delete_records(connection, Subject.OWNING, group, role=await _require_oid(connection, name))


async def is_former_owner(connection: Session, name: str, group: str) -> bool:
    """Return whether role `name` is recorded as the previous owner of the database that the role `group` now owns.

    A previous owner is made a member of `group` when a Database resource adopts its database.
    """
    return any(record.key == group for record in await _read(connection, Subject.FORMER_OWNER, name))


async def note_former_owner(connection: Session, name: str, group: str) -> None:
    """Record that role `name` was made a member of the role `group`, which replaced it as the owner of a database."""
    await put_record(connection, CatalogRecord(Subject.FORMER_OWNER, group, "", await _require_oid(connection, name)))


async def forget_former_owner(connection: Session, name: str, group: str) -> None:
    """Delete the record that role `name` is a member of `group` as a database's previous owner, after a revocation."""
    await delete_records(connection, Subject.FORMER_OWNER, group, role=await _require_oid(connection, name))


async def _read(connection: Session, kind: Subject, name: str) -> list[CatalogRecord]:
    role = await _find_oid(connection, name)
    return [] if role is None else await read_records(connection, kind, role=role)


async def _require_oid(connection: Session, name: str) -> int:
    role = await _find_oid(connection, name)
    if role is None:
        raise SpecInvalid(f"spec.name: role {name} was dropped or renamed meanwhile; it is checked again in a minute")
    return role


async def _find_oid(connection: Session, name: str) -> int | None:
    found = await rows(connection, "select oid from pg_authid where rolname = %s", (name,))
    return parse_integer(found[0][0]) if found else None
