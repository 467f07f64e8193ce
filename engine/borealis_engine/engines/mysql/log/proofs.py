"""Lets each replica check the definition that DDL has given a table, before it applies later rows of that table.

The plugin reports the end of DDL while the statement still has its exclusive metadata locks. The writer's agent then
appends a PROOF record with a digest of each locked table, so no change of those tables lies between the DDL and that
record. A replica computes its own digests when replay reaches the record.

Invariant: nothing waits for a proof. Old log has none, and a writer may die between DDL and its proof.
"""

import json
import logging
from typing import Final

from borealis_engine.engines.mysql.formats.records import Kind
from borealis_engine.engines.mysql.log.gate import Gate
from borealis_engine.engines.mysql.sql.checksums import Table
from borealis_engine.engines.mysql.sql.session import MysqlRefusal, Session, Sessions
from borealis_engine.engines.mysql.sql.table_digest import METHOD, digest_table

log = logging.getLogger(__name__)
# A lock is listed under the type that it had before an upgrade. Each type keeps other sessions' DDL from committing
_LOCKED: Final = """
    select distinct object_schema, object_name from performance_schema.metadata_locks
    where owner_thread_id = ps_thread_id(%s) and object_type = 'TABLE' and object_name not like '#sql%%'
      and lock_type in ('SHARED', 'SHARED_UPGRADABLE', 'SHARED_NO_READ_WRITE', 'EXCLUSIVE') and object_schema <> 'mysql'
"""


async def publish_proof(sessions: Sessions, gate: Gate, client: int) -> None:
    """Append the digests of the tables that the session `client` has locked for DDL to the log."""
    async with sessions.open() as session:
        method = await _name_method(session)
        locked = await session.rows(_LOCKED, (client,))
        tables = [[*table, digest] for table in locked if (digest := await digest_table(session, *table))]
    if tables:
        gate.add_note(Kind.PROOF, json.dumps({"method": method, "tables": tables}).encode())


async def check_proof(sessions: Sessions, body: bytes) -> list[Table]:
    """Return the tables whose definitions differ from a PROOF record. Replay must stand at that record."""
    proof = json.loads(body)
    try:
        async with sessions.open() as session:
            if proof["method"] != await _name_method(session):
                return []
            theirs = {Table(database, name): digest for database, name, digest in proof["tables"]}
            return [table for table, digest in theirs.items() if await digest_table(session, *table) != digest]
    except MysqlRefusal as error:
        log.warning("could not compare a table's definition with the writer's: %s", error)
        return []


async def _name_method(session: Session) -> str:
    """Return what two servers must share for their digests to be comparable."""
    [(version,)] = await session.rows("select @@version")
    return f"{METHOD} {version}"
