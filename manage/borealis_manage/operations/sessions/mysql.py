"""Reads and ends the sessions and prepared XA transactions of one mysqld."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, Final

from borealis_engine.contract.mysql_names import PLAIN_XID, render_xid
from borealis_engine.contract.mysql_waits import FLUSH_WAITS, ROW_HOLDERS, WITHOUT_TEXTS

from borealis_manage.errors import OperationFailed
from borealis_manage.operations.sessions.metadata_locks import MetadataLock, find_waits
from borealis_manage.operations.sessions.row_locks import InnodbTransaction, RowQueues
from borealis_manage.operations.sessions.values import (
    ACTIVE,
    IDLE,
    IDLE_IN_TRANSACTION,
    LONGEST_STATEMENT,
    ClientSession,
    PreparedTransaction,
)
from borealis_manage.operations.sql.session import SqlSession

DETACHED: Final = 0  # the connection ID of a prepared transaction
# innodb_trx has the times of the system's zone
_SETTINGS: Final = """
    set max_execution_time = 20000, sql_mode = '', sql_select_limit = 1000000000, sql_big_selects = on,
        time_zone = 'SYSTEM'
"""
_SESSIONS: Final = f"""
    select t.processlist_id as id, processlist_user as user, processlist_db as db, processlist_host as client,
        attr_value as application, processlist_command = 'Sleep' and name <> 'thread/sql/event_worker' as is_idle,
        if(trx_state = 'LOCK WAIT', 'waiting for row lock', processlist_state) as wait, processlist_time as state_s,
        hex(left(coalesce(processlist_info, s.sql_text, ''), {LONGEST_STATEMENT})) as statement,
        timestampdiff(second, trx_started, sysdate()) as transaction_s, concat(@@server_id, '-', t.thread_id) as token,
        name = 'thread/sql/event_worker'
            or name = 'thread/sql/one_connection' and connection_type <> 'Socket' as is_client
    from performance_schema.threads t
        left join information_schema.innodb_trx {WITHOUT_TEXTS} on trx_mysql_thread_id = t.processlist_id
        left join performance_schema.events_statements_current s
            on s.thread_id = t.thread_id and nesting_event_level = 0
        left join performance_schema.session_connect_attrs a
            on a.processlist_id = t.processlist_id and attr_name = 'program_name'
    where t.processlist_id <> connection_id()
"""
_TRANSACTIONS: Final = f"""
    select trx_id as id, trx_mysql_thread_id as session, trx_requested_lock_id as wanted_lock
    from information_schema.innodb_trx {WITHOUT_TEXTS} order by trx_wait_started, trx_id
"""
_METADATA_LOCKS: Final = """
    select cast(coalesce(processlist_id, 0) as signed) as id,
        concat_ws('`', object_type, object_schema, object_name) as target,
        lock_type as mode, lock_status = 'GRANTED' as is_granted
    from performance_schema.metadata_locks left join performance_schema.threads on thread_id = owner_thread_id
    where lock_status in ('GRANTED', 'PENDING') and concat_ws('`', object_type, object_schema, object_name) in (
        select concat_ws('`', object_type, object_schema, object_name) from performance_schema.metadata_locks
        where lock_status = 'PENDING'
    )
"""
_GONE: Final = ("ERROR 1094", "ERROR 1644")  # no such thread, as KILL and as the procedure say it


class MysqlSessionControl:
    """The `SessionControl` for MySQL, based on the performance schema."""

    def __init__(self, connection: SqlSession, instance: str) -> None:
        self._connection = connection
        self._instance = instance
        connection.run(_SETTINGS)

    def list_sessions(self) -> list[ClientSession]:
        """Return all sessions except this one, with the sessions and prepared transactions that block each.

        If there are several prepared transactions, MySQL does not report which of them holds a lock.
        """
        found = {row["id"]: row for row in self._ask(_SESSIONS)}
        blockers = defaultdict[int, set[int]](set)
        for waiter, holder in self._find_waits():
            blockers[waiter].add(holder)
        gids = tuple(each.gid for each in self.list_prepared())
        sessions = list[ClientSession]()
        for number, row in found.items():
            session = self._parse_session(row, blockers[number])
            if DETACHED in blockers[number] and gids:
                known = gids if len(gids) == 1 else ()
                session = replace(session, wait=f"{session.wait} of a prepared transaction", blocked_by_prepared=known)
            sessions.append(session)
        return sessions

    def list_prepared(self) -> list[PreparedTransaction]:
        """Return the prepared XA transactions."""
        found = self._ask("xa recover convert xid")
        gids = (render_xid(row["formatID"], row["gtrid_length"], row["data"]) for row in found)
        return [PreparedTransaction(instance=self._instance, gid=gid) for gid in gids]

    def signal_sessions(self, sessions: Sequence[ClientSession], *, terminate: bool) -> list[ClientSession]:
        """Terminate each session or cancel its statement, and return the sessions that still existed."""
        procedure = "rds_kill" if terminate else "rds_kill_query"
        signalled = list[ClientSession]()
        for session in sessions:
            try:
                self._connection.run(f"call mysql.{procedure}({session.id:d})")
                signalled.append(session)
            except OperationFailed as error:
                if not str(error).startswith(_GONE):
                    raise
        return signalled

    def finish_prepared(self, gid: str, *, commit: bool) -> None:
        """Commit or roll back an XA transaction that `list_prepared` has returned."""
        xid = f"'{gid}'" if PLAIN_XID.fullmatch(gid) else gid
        self._connection.run(f"xa {'commit' if commit else 'rollback'} {xid}")

    def _find_waits(self) -> Iterator[tuple[int, int]]:
        queues = RowQueues([InnodbTransaction(**row) for row in self._ask(_TRANSACTIONS)])
        if sample := queues.choose_sample():
            yield from queues.complete_waits(self._read_waits(";".join(map(ROW_HOLDERS.format, sample))))
        yield from self._read_waits(FLUSH_WAITS)
        yield from find_waits([MetadataLock(**row) for row in self._ask(_METADATA_LOCKS)])

    def _read_waits(self, queries: str) -> list[tuple[int, int]]:
        return [(row["waiter"], row["holder"]) for result in self._connection.run(queries) for row in result.to_json()]

    def _parse_session(self, row: dict[str, Any], blockers: set[int]) -> ClientSession:
        idle_state = IDLE if row["transaction_s"] is None else IDLE_IN_TRANSACTION
        return ClientSession(
            instance=self._instance,
            id=row["id"],
            user=row["user"] or "",
            database=row["db"] or "",
            client=row["client"] or "",
            application=row["application"] or "",
            state=idle_state if row["is_idle"] else ACTIVE,
            wait=row["wait"] or "",
            statement=bytes.fromhex(row["statement"]).decode(errors="replace"),  # it may have binary literals
            state_s=max(row["state_s"] or 0, 0),
            transaction_s=row["transaction_s"],
            blocked_by=tuple(sorted(blockers - {DETACHED})),
            is_internal=not row["is_client"],
            token=row["token"],
        )

    def _ask(self, query: str) -> list[dict[str, Any]]:
        return self._connection.run(query)[0].to_json()
