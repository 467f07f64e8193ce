"""PostgreSQL's `RebaseGuard`: determines when local pages may be replaced by a page image's.

A page on the writer can differ from the same page produced by WAL replay: in command IDs, speculative insertion tokens
and VACUUM's cycle IDs, and because an index build logs its pages only at its end. These differences matter only while
the transaction that made them is running, so the replacement waits for running transactions to end.

Prepared transactions are not waited for: they survive a crash, so they cannot depend on anything that is missing from
the WAL. On a standby, all pages were produced by replay in the first place.

See docs/design/cache.md#re-basing.
"""

from typing import Final

from borealis_engine.contract.volume import parse_lsn
from borealis_engine.engines.postgres.sql.records import CatalogRecord, Subject, put_record, render_query
from borealis_engine.engines.postgres.sql.session import Session, SqlAddress, persist, rows, session, sql_errors
from borealis_engine.engines.postgres.sql.transaction_ids import with_transaction_id
from borealis_engine.instance.sql_engine.rebase_guard import Activity

# Every transaction locks its virtual ID, also VACUUM, which has no other one. A walsender that streams only reads, and
# stays in a transaction for as long as its consumer stalls.
_TRANSACTIONS: Final = """
    select virtualxid from pg_lock_status()
    where locktype = 'virtualxid' and mode = 'ExclusiveLock' and pid <> pg_backend_pid() and not pg_is_in_recovery()
        and pid not in (select pid from pg_stat_get_wal_senders() where state in ('catchup', 'streaming'))
"""
# Unless a standby has replayed all that it has received, it may have written pages of the next record
_POSITION: Final = """
    select case
        when not pg_is_in_recovery() then pg_current_wal_insert_lsn()
        when replayed = pg_last_wal_receive_lsn() then replayed
        else replayed + 1
    end::text from pg_last_wal_replay_lsn() replayed
"""
_REDO: Final = "select redo_lsn::text from pg_control_checkpoint()"
_IS_REQUESTED: Final = f"""
    select from {render_query(Subject.IMAGE)} r, pg_control_checkpoint() c
    where value::pg_lsn > c.redo_lsn and value::pg_lsn <= pg_last_wal_replay_lsn()
"""


class PostgresRebaseGuard:
    """Reports the running transactions and the WAL position of one standby or writer.

    The disk cache uses them to decide when a newer page image can safely replace locally changed pages.
    """

    def __init__(self, sql_address: SqlAddress) -> None:
        self._sql_address = sql_address

    async def observe_activity(self) -> Activity:
        """Return the running virtual transaction IDs, and the WAL position read after them."""
        with sql_errors():
            return await persist(self._sql_address, _read_activity)

    async def request_image(self) -> None:
        """Ask the materializer for a new page image. Do nothing on a standby.

        This runs CHECKPOINT and stores its redo LSN in a catalog row, which reaches the materializer through the WAL.
        """
        with sql_errors():
            async with session(self._sql_address) as connection:
                if await rows(connection, "select where pg_is_in_recovery()"):
                    return
                await connection.execute("checkpoint")
                [(redo,)] = await rows(connection, _REDO)
                record = CatalogRecord(Subject.IMAGE, "redo", str(redo))
                await with_transaction_id(connection, lambda: put_record(connection, record))


async def is_image_requested(connection: Session) -> bool:
    """Return whether the writer has requested a page image at a checkpoint after this standby's last restartpoint."""
    return bool(await rows(connection, _IS_REQUESTED))


async def _read_activity(connection: Session) -> Activity:
    transactions = frozenset(str(name) for (name,) in await rows(connection, _TRANSACTIONS))
    [(position,)] = await rows(connection, _POSITION)
    return Activity(transactions=transactions, position=parse_lsn(str(position)))
