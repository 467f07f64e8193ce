"""Transfers the objects that roles own in one database to the group role that owns the database.

REASSIGN OWNED cannot do that. It also takes a role's other databases and its subscriptions, and it locks all objects in
one transaction. Here each transaction changes a few objects, so an interrupted transfer is simply repeated.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from psycopg import errors, sql

from borealis_engine.engines.postgres.sql.declared.master import Batch, MasterSession
from borealis_engine.engines.postgres.sql.session import rows

BATCH: Final = 20  # objects in one transaction; a table is locked together with its indexes and sequences
# Far below deadlock_timeout, so that a transaction with several locks yields to the application's
_IMPATIENT: Final = sql.SQL("set local lock_timeout = '50ms'")
_DROPPED: Final = (errors.UndefinedTable, errors.UndefinedFunction, errors.UndefinedObject, errors.InvalidSchemaName)
_OWNED: Final = """
    dbid = (select oid from pg_database where datname = current_database()) and deptype = 'o'
    and refclassid = 'pg_authid'::regclass and refobjid = any(array(
        select oid from pg_authid where rolname = any(%(owners)s)
    ))
"""
# The sequence of a column follows its table
_OBJECTS: Final = f"""
    from pg_shdepend d, pg_identify_object(classid, objid, 0) o
    where {_OWNED} and classid not in ('pg_default_acl'::regclass, 'pg_user_mapping'::regclass)
        and identity is not null and coalesce(schema, '') !~ '^pg_temp' and not (type = 'sequence' and exists (
            select from pg_depend where classid = d.classid and objid = d.objid and deptype in ('a', 'i')
        ))
"""
# PostgreSQL refuses a new owner that could not have created the object
_TRANSFERABLE: Final = f"""
    select case
        when type in ('function', 'procedure', 'aggregate') then 'routine'
        when type = 'statistics object' then 'statistics'
        else type
    end, identity {_OBJECTS} and (type = 'schema') = %(schemas)s and case type
        when 'extension' then false
        when 'server' then (
            select has_foreign_data_wrapper_privilege(%(group)s, srvfdw, 'usage') from pg_foreign_server
            where oid = objid
        )
        when 'publication' then not exists (select from pg_publication where oid = objid and puballtables)
        else coalesce(has_schema_privilege(%(group)s, to_regnamespace(schema), 'create'), true)
    end
"""
# There is no ALTER EXTENSION ... OWNER TO
_TRANSFER_EXTENSIONS: Final = f"""
    with changed as (
        update pg_shdepend set refobjid = (select oid from pg_authid where rolname = %(group)s)
        where {_OWNED} and classid = 'pg_extension'::regclass returning objid, refobjid
    )
    update pg_extension set extowner = refobjid from changed where oid = objid
"""


async def transfer_objects(inside: MasterSession, owners: Sequence[str], group: str) -> None:
    """Make the role `group` the owner of the objects that `owners` own in the database of the session `inside`.

    Objects that PostgreSQL does not allow `group` to own are skipped.
    """
    values = {"owners": list(owners), "group": group}
    for schemas in (True, False):  # first the schemas, in which the group then has the privilege CREATE
        work = partial(_transfer_batch, inside, group)
        await inside.in_batches(_TRANSFERABLE, {**values, "schemas": schemas}, BATCH, work)
    await inside.connection.execute(_TRANSFER_EXTENSIONS.encode(), values)


async def find_owned(inside: MasterSession, owner: str) -> str:
    """Return the description of one object that a role owns in the session's database; empty if there is none."""
    found = await rows(inside.connection, f"select type || ' ' || identity {_OBJECTS} limit 1", {"owners": [owner]})
    return str(found[0][0]) if found else ""


async def _transfer_batch(inside: MasterSession, group: str, batch: Batch) -> None:
    statements = [
        sql.SQL("alter {} {} owner to {}").format(sql.SQL(str(kind)), sql.SQL(str(identity)), sql.Identifier(group))
        for kind, identity in batch
    ]
    try:
        await inside.run("{}", sql.SQL("; ").join([_IMPATIENT, *statements]))
    except (errors.LockNotAvailable, errors.DeadlockDetected, errors.OutOfMemory, *_DROPPED):
        for statement in statements:
            with suppress(*_DROPPED):
                await inside.run("{}", statement)
