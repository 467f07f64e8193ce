"""The logical replication of an import: publication and slot on the source, subscription on the target.

Invariant: the source discards a change only after the target's storage nodes have it. By default, a subscription
confirms changes once they are on the writer's local disk, which is lost in a failover. With `synchronous_commit = on`,
it waits for the storage nodes first.
"""

import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

import psycopg
from psycopg import sql
from psycopg.conninfo import make_conninfo

from borealis_manage.errors import CommandError, InvalidState, OperationFailed, Unavailable
from borealis_manage.importing.importer import DUMP, INSIDE, RESTART, SCHEMA, name_some
from borealis_manage.importing.postgres.record import ImportPlan
from borealis_manage.importing.postgres.servers import Session, column, explain, major_of, render
from borealis_manage.importing.postgres.survey import RELATIONS
from borealis_manage.phrases import Phrase

_ADD_DUMP: Final = ("add ", DUMP, ", which copies all rows during the cut-over")
POLL_S: Final = 0.25
RELEASE_S: Final = 75.0  # a source notices a lost subscriber after wal_sender_timeout, by default a minute
_NEEDS: Final = {  # one slot and sender for the changes, and two for the first copy of tables
    "name the primary in --from, not a standby": "not pg_is_in_recovery()",
    "set wal_level = logical (RDS: rds.logical_replication = 1)": "current_setting('wal_level') = 'logical'",
    "raise max_replication_slots so that 3 are free": """
        current_setting('max_replication_slots')::int - count(*) >= 3 from pg_replication_slots""",
    "raise max_wal_senders so that 3 are free": """
        current_setting('max_wal_senders')::int - count(*) >= 3 from pg_stat_replication""",
    "give the user REPLICATION (RDS: the role rds_replication)": """
        rolsuper or rolreplication or pg_has_role(to_regrole('rds_replication'), 'member')
        from pg_roles where rolname = current_user""",
    "grant the user CREATE on the database": "has_database_privilege(current_database(), 'create')",
}
_MAY_SUBSCRIBE: Final = """
    select current_setting('is_superuser')::bool or pg_has_role(to_regrole('pg_create_subscription'), 'usage')
"""
# The server logs a statement that fails, so the password is a parameter, and the handler drops the error's context.
# The context of a warning quotes a statement of EXECUTE, but not one of an SQL function.
_SUBSCRIBE: Final = """
    do $$ begin
        execute format('create function borealis_import.subscribe() returns void language sql as %L', format(
            current_setting('borealis_import.statement'),
            current_setting('borealis_import.name'), current_setting('borealis_import.source')));
        perform borealis_import.subscribe();
        drop function borealis_import.subscribe();
        perform from pg_subscription_rel join pg_subscription s on s.oid = srsubid
        where subname = current_setting('borealis_import.name');
        if not found then raise exception 'it finds another database there than that of --from'; end if;
    exception when others or query_canceled then raise exception '%', sqlerrm;
    end $$
"""
_CREATE: Final = """
    create subscription %1$I connection %2$L publication %1$I
    with (synchronous_commit = on, streaming = off, create_slot = false, enabled = false, disable_on_error = true)
"""
_RECONNECT: Final = "alter subscription %1$I connection %2$L"
_FOR_SENDERS: Final = {  # these replace the settings of the source's database and user, each from its version on
    "row_security=off": 13,
    "lc_monetary=C": 13,
    "statement_timeout=0": 13,
    "lock_timeout=0": 13,
    "idle_in_transaction_session_timeout=0": 13,
    "idle_session_timeout=0": 14,
    "transaction_timeout=0": 17,
}
# ReplicationSlotNameForTablesync, tablesync.c
_COPY_SLOTS: Final = """
    select '^pg_' || oid || '_sync_[0-9]+_' || system_identifier || '$'
    from pg_subscription, pg_control_system() where subname = %s
"""
_SLOTS: Final = """
    select slot_name from pg_replication_slots where database = current_database() and (slot_name = %s
        or slot_name ~ (select obj_description(oid, 'pg_publication') from pg_publication where pubname = %s))
"""
_SLOT: Final = """
    select active, confirmed_flush_lsn - '0/0', pg_size_pretty(pg_current_wal_lsn() - confirmed_flush_lsn),
        pg_size_pretty(pg_current_wal_lsn() - restart_lsn)
    from pg_replication_slots where slot_name = %s and wal_status <> 'lost'
"""
_UNFINISHED: Final = "select 1 from pg_replication_slots where slot_name = %s and confirmed_flush_lsn is null"
_PUBLISHED: Final = """
    select count(*) from pg_publication_rel join pg_publication p on p.oid = prpubid where pubname = %s
"""
_SUBSCRIPTION: Final = """
    select subenabled, subdisableonerr, apply_error_count,
        coalesce(to_jsonb(t) -> 'sync_error_count', to_jsonb(t) -> 'sync_table_error_count')::int8, -- renamed in 19
        (select count(*) from pg_subscription_rel where srsubid = subid and srsubstate = 'r'),
        pg_size_pretty(pg_database_size(current_database()))
    from pg_stat_subscription_stats t join pg_subscription s on s.oid = subid where t.subname = %s
"""
_WORKERS: Final = "select pid, relid from pg_stat_subscription where subname = %s and pid is not null"
_BLOCKERS: Final = "select distinct unnest(pg_blocking_pids(pid)) from unnest(%s::int[]) pid order by 1"
_SENDERS: Final = "select pid from pg_stat_replication where application_name ~ %s"
_UNCOPIED: Final = """
    select 1 from pg_subscription_rel join pg_subscription s on s.oid = srsubid
    where subname = %s and srsubstate in ('i', 'd') limit 1
"""
_CATCHING_UP: Final = """
    select srrelid::regclass::text, concat_ws('_', 'pg', srsubid, 'sync', srrelid, system_identifier)
    from pg_subscription_rel join pg_subscription s on s.oid = srsubid, pg_control_system()
    where subname = %s and srsubstate = 'f' order by 1
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Stall:
    """A condition that blocks the replication, but may resolve by itself."""

    what: str
    remedy: Phrase
    limit_s: float  # a stall that lasts longer is an error


_MORE_WORKERS: Final = "see the writer's log, and max_logical_replication_workers in spec.parameters"
NOT_CONNECTED: Final = Stall(what="not connected", remedy=_MORE_WORKERS, limit_s=30)


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicationState:
    """The progress and error counts of the import's subscription."""

    ready: int  # tables that have their first copy
    copied: bool  # whether all tables have it
    confirmed: int  # the LSN of the source up to which the target has committed
    enabled: bool
    stops_at_error: bool
    apply_errors: int  # counted since the target's writer started
    copy_errors: int
    stall: Stall | None
    summary: str

    @property
    def errors(self) -> int:
        """The total number of errors in the apply and copy workers."""
        return self.apply_errors + self.copy_errors


def require_publisher(source: Session, tables: list[str]) -> None:
    """Check that the source can publish the tables. Raise CommandError listing every unmet requirement."""
    if remedies := list(_find_remedies(source, tables)):
        raise InvalidState(
            "the source does not allow logical replication",
            remedy=(f"{'; '.join(remedies)}. Or ", *_ADD_DUMP),
            reason="SourceUnfit",
        )


def _find_remedies(source: Session, tables: list[str]) -> Iterator[str]:
    yield from (remedy for remedy, test in _NEEDS.items() if column(source, f"select {test}") != [True])
    query = f"select distinct relowner::regrole::text from {RELATIONS} where not pg_has_role(relowner, 'usage')"
    if owners := column(source, f"{query} and name = any(%s)", tables):
        yield f"grant the user the roles that own the tables ({name_some(owners)})"


def require_subscriber(target: Session) -> None:
    """Raise CommandError unless the target's user may create a subscription."""
    if column(target, _MAY_SUBSCRIBE) != [True]:
        raise InvalidState(
            "only the master user of a cluster with spec.engineVersion 16 or newer can subscribe",
            field="spec.engineVersion",
            remedy=("import into such a cluster, or ", *_ADD_DUMP),
        )


def prepare(source: Session, target: Session, plan: ImportPlan, inside: Mapping[str, str]) -> None:
    """Create the publication, the disabled subscription and the slot, unless they exist.

    The slot is created last, so that no slot is left retaining WAL if the target cannot connect to the source. `inside`
    overrides parameters of that connection.
    """
    if not column(source, "select 1 from pg_publication where pubname = %s", plan.name):
        tables = ", ".join(f"only {table}" for table in plan.replicated)
        source.execute(render("create publication {} for table ", plan.name) + tables)
    if not column(target, _COPY_SLOTS, plan.name):
        try:
            _connect(source, target, _CREATE, plan.name, inside)
        except CommandError:
            source.execute(render("drop publication {}", plan.name))
            raise
    # This lets `abort --slot` find all slots of the import without the target
    (pattern,) = column(target, _COPY_SLOTS, plan.name)
    source.execute(render("comment on publication {} is ", plan.name) + sql.quote(pattern))
    if not column(source, _SLOTS, plan.name, plan.name):
        with source.transaction():
            source.execute("set local lock_timeout = 0")  # it waits for open transactions, and blocks none
            source.execute("select pg_create_logical_replication_slot(%s, 'pgoutput')", (plan.name,))
    if column(source, _UNFINISHED, plan.name):
        raise InvalidState(
            f"the source still creates the slot {plan.name} for an earlier command",
            remedy="end the source's long transactions or wait for them, and run this again",
            reason="Busy",
        )


def repair_connection(source: Session, target: Session, name: str, inside: Mapping[str, str]) -> None:
    """Update the subscription's address and password if it cannot connect with its stored ones."""
    idle = column(source, "select 1 from pg_replication_slots where slot_name = %s and not active", name)
    if idle and probe(target, name):
        _connect(source, target, _RECONNECT, name, inside)


def probe(target: Session, name: str) -> str:
    """Test an enabled subscription's connection to the source. Return the error, or "" if there is none.

    The test is ALTER SUBSCRIPTION ... REFRESH PUBLICATION. It connects in the same way as the replication workers, and
    has no effect as long as the publication's tables are unchanged.
    """
    if column(target, "select subenabled from pg_subscription where subname = %s", name) != [True]:
        return ""
    target.execute("set statement_timeout = '20s'")
    try:
        target.execute(render("alter subscription {} refresh publication", name))
    except psycopg.errors.QueryCanceled:
        return "it does not answer"
    except psycopg.errors.ConnectionFailure as error:
        return explain(error)
    finally:
        target.execute("set statement_timeout = 0")
    return ""


def _connect(source: Session, target: Session, statement: str, name: str, inside: Mapping[str, str]) -> None:
    """Run a subscription statement that makes the target connect to the source. Raise Unavailable if it cannot.

    `statement` is a template with placeholders for the subscription's `name` and the source's connection string.
    `inside` overrides parameters of that connection string.
    """
    info = source.info
    options = " ".join(f"-c {setting}" for setting, since in _FOR_SENDERS.items() if since <= major_of(source))
    parameters = {key: value for key, value in info.get_parameters().items() if key in ("sslmode", "channel_binding")}
    parameters |= {"host": info.host, "port": str(info.port), "dbname": info.dbname, "user": info.user}
    parameters |= {"password": info.password, "options": options, **inside}
    try:
        with target.transaction():
            target.execute("set local statement_timeout = '60s'")  # the server ignores connect_timeout
            for key, value in (("statement", statement), ("name", name), ("source", make_conninfo("", **parameters))):
                target.execute("select set_config(%s, %s, true)", (f"borealis_import.{key}", value))
            target.execute(_SUBSCRIBE)
    except psycopg.errors.RaiseException as error:
        raise Unavailable(
            f"the writer cannot subscribe to {parameters['host']}:{parameters['port']} ({explain(error)})",
            remedy=(
                "the source must let it in by password; give ",
                INSIDE,
                " if the source has another address for pods",
            ),
            reason="SourceUnreachable",
        ) from None


def read_state(source: Session, target: Session, plan: ImportPlan) -> ReplicationState:
    """Return the subscription's progress. Raise CommandError if it can never catch up."""
    slot = source.execute(_SLOT, (plan.name,)).fetchone()
    copy = target.execute(_SUBSCRIPTION, (plan.name,)).fetchone()
    if slot is None or copy is None:
        what = "source has lost the slot" if slot is None else "target has lost the subscription"
        raise OperationFailed(f"the {what} {plan.name}, so changes are missing", remedy=RESTART, reason="CannotFollow")
    if column(source, _PUBLISHED, plan.name) != [len(plan.replicated)]:
        raise OperationFailed(
            "a replicated table was dropped or replaced on the source", remedy=RESTART, reason="CannotFollow"
        )
    active, confirmed, behind, kept = slot
    enabled, stops_at_error, apply_errors, copy_errors, ready, size = copy
    errors = apply_errors + copy_errors
    stall = _find_stall(source, target, plan.name, enabled=enabled, connected=active)
    summary = f"tables {ready}/{len(plan.replicated)}, {size}; {behind} behind; the source retains {kept} of WAL"
    summary += f"; {stall.what}" if stall else ""
    summary += f"; errors so far: {errors}" if errors else ""
    return ReplicationState(
        ready=ready,
        copied=ready == len(plan.replicated),
        confirmed=int(confirmed),
        enabled=enabled,
        stops_at_error=stops_at_error,
        apply_errors=apply_errors,
        copy_errors=copy_errors,
        stall=stall,
        summary=summary,
    )


def _find_stall(source: Session, target: Session, name: str, *, enabled: bool, connected: bool) -> Stall | None:
    if not enabled:  # a worker that disables the subscription counts its error a moment later
        remedy = (
            "enable it only if you or an error in a writer's log have disabled it; "
            "after a backtrack or a restore changes are missing: ",
            *RESTART,
        )
        return Stall(what=f"the subscription {name} is disabled", remedy=remedy, limit_s=3)
    if not connected:
        return NOT_CONNECTED
    workers: dict[int, int | None] = dict(target.execute(_WORKERS, (name,)).fetchall())
    senders = column(source, _SENDERS, *column(target, _COPY_SLOTS, name))
    for session, pids, whose in ((target, list(workers), "cluster"), (source, senders, "source")):
        if blockers := column(session, _BLOCKERS, pids):
            what = f"a worker waits for process {blockers[0]} of the {whose}"
            return Stall(what=what, remedy="end its transaction, and run this again", limit_s=600)
    catching_up = target.execute(_CATCHING_UP, (name,)).fetchall()
    slots = column(source, _SLOTS, name, name)
    if lost := [table for table, slot in catching_up if slot not in slots]:
        return Stall(what=f"the source has lost the slot for the first copy of {lost[0]}", remedy=RESTART, limit_s=30)
    if not any(workers.values()) and column(target, _UNCOPIED, name):  # no worker starts during a long transaction
        return Stall(what="no table is being copied", remedy=_MORE_WORKERS, limit_s=600)
    return None


def mark_log(source: Session) -> int:
    """Write a marker message to the source's WAL, and return its LSN as a target for catching up.

    That LSN is after every transaction that has committed so far, including asynchronous commits.
    """
    return int(column(source, "select pg_logical_emit_message(true, 'borealis_import', '') - '0/0'")[0])


def unsubscribe(target: Session, name: str) -> None:
    """Drop the subscription if it exists, without connecting to the source."""
    if column(target, _COPY_SLOTS, name):
        target.execute(render("alter subscription {} disable", name))
        target.execute(render("alter subscription {} set (slot_name = none)", name))
        target.execute(render("drop subscription {}", name))


def unpublish(source: Session, name: str) -> None:
    """Drop the slots and the publication of an import. Raise CommandError if a subscriber keeps using them."""
    deadline = time.monotonic() + RELEASE_S
    while slots := column(source, _SLOTS, name, name):
        if time.monotonic() > deadline:
            raise InvalidState(
                f"the slot {slots[0]} is still in use", remedy="stop its subscriber, and run this again", reason="Busy"
            )
        with suppress(psycopg.errors.ObjectInUse, psycopg.errors.UndefinedObject):
            source.execute("select pg_drop_replication_slot(%s)", (slots[0],))
        time.sleep(POLL_S)
    source.execute(render("drop publication if exists {}", name))


def find_imports(source: Session) -> list[str]:
    """Return the names of the imports that have a slot or a publication in this database."""
    slots = "select slot_name from pg_replication_slots where database = current_database()"
    names = column(source, f"{slots} union select pubname from pg_publication")
    return sorted(name for name in names if name.startswith(f"{SCHEMA}_"))
