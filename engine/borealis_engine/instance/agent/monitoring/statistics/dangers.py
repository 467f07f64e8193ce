"""Compares statistics with their thresholds, and builds warnings that name the responsible session or slot. Pure.

Numbers are rounded, because each new message is a write to the Kubernetes API.
"""

from collections.abc import Sequence
from typing import Final

from borealis_engine.contract.dangers import CulpritKind, Danger, DangerReason
from borealis_engine.contract.monitoring import Thresholds
from borealis_engine.contract.statistics import STOP_AGE, ServerFigures
from borealis_engine.contract.text import escape_line
from borealis_engine.instance.agent.monitoring.statistics.lock_queues import LockQueue
from borealis_engine.instance.sql_engine.statistics import ClientGroup, Culprit, LimitUse, SequenceUse

IMMINENT_AGE: Final = 1_800_000_000  # vacuum's failsafe has begun at 1.6 billion, and has not helped
HELD_AGE: Final = 100_000_000  # an xmin of this age is reported however briefly it has been held
SUSPECT_S: Final = 300.0  # a younger transaction is not blamed for wraparound or the history list
EXHAUSTED_PERCENT: Final = 98
LOCK_TABLE_RATIO: Final = 0.8  # advisory locks are refused from 0.9 on (postgres/preload/advisory_locks.c)
PAGE_TABLE_RATIO: Final = 0.25  # of the memory, of which the buffers take another quarter
MOST: Final = 3  # dangers of one kind
LONGEST: Final = 600  # characters of a message
_TITLES: Final = {
    CulpritKind.SESSION: "session {}",
    CulpritKind.PREPARED: "prepared transaction {}",
    CulpritKind.SLOT: "replication slot {}",
    CulpritKind.READER: "a transaction on a reader",
    CulpritKind.USER: "user {}",
    CulpritKind.PROCESS: "the server's {}",
    CulpritKind.REPLAY: "replay, which holds the exclusive locks of the writer's open transactions",
}


def judge_age(figures: ServerFigures, limits: Thresholds) -> DangerReason | None:
    """Return the severity of the transaction ID wraparound risk, or None if it is below the warning threshold."""
    age = _find_age(figures)
    if age >= STOP_AGE:
        return DangerReason.WRAPAROUND_STOP
    if age < limits.transaction_id_age:
        return None
    return DangerReason.WRAPAROUND_IMMINENT if age >= IMMINENT_AGE else DangerReason.WRAPAROUND_NEAR


def has_older_multixacts(figures: ServerFigures) -> bool:
    """Return whether multixact IDs are closer to wraparound than transaction IDs."""
    return (figures.multixact_age or 0) > (figures.transaction_id_age or 0)


def judge_connections(figures: ServerFigures, limits: Thresholds) -> DangerReason | None:
    """Return whether connection slots are running low or exhausted; None if usage is below the warning threshold."""
    percent = 100 * figures.connections / max(figures.connection_limit, 1)
    if percent < limits.connections_percent:
        return None
    return DangerReason.CONNECTIONS_EXHAUSTED if percent >= EXHAUSTED_PERCENT else DangerReason.CONNECTIONS_NEAR_LIMIT


def list_old(holders: Sequence[Culprit], seconds: float) -> list[Culprit]:
    """Return the transactions and slots that have held back vacuum for at least `seconds`.

    The oldest of `holders` also qualifies if its XID age has reached HELD_AGE. The others are not judged by XID age,
    because their snapshots merely inherit the xmin of the oldest one.
    """
    old = [
        each for each in holders if (each.seconds or 0) >= seconds or (each is holders[0] and each.xid_age >= HELD_AGE)
    ]
    return old[:MOST]


def choose_suspect(holders: Sequence[Culprit], limits: Thresholds) -> Culprit | None:
    """Return the transaction or slot that explains why vacuum or purge is behind; None if all are recent."""
    candidates = [each for each in holders if each.kind is not CulpritKind.SLOT or each.xid_age >= HELD_AGE]
    return next(iter(list_old(candidates, min(SUSPECT_S, limits.transaction_s))), None)


def describe_wraparound(reason: DangerReason, figures: ServerFigures, database: str, holder: Culprit | None) -> Danger:
    """Build the wraparound warning: how many IDs are left, and what holds back vacuum."""
    counter = "multixact IDs" if has_older_multixacts(figures) else "transaction IDs"
    if reason is DangerReason.WRAPAROUND_STOP:
        state = f"writes fail, because database {database} has run out of {counter}"
    else:
        left = _round_count(STOP_AGE - _find_age(figures))
        state = f"writes stop in {left} {counter}, unless database {database} is vacuumed"
    cause = f"{_name(holder)} holds vacuum back" if holder else "no old transaction or slot holds vacuum back"
    return _blame(reason, f"{state}; {cause}", holder)


def describe_connections(reason: DangerReason, figures: ServerFigures, group: ClientGroup | None) -> Danger:
    """Build the warning about connection usage. Blame the largest client group only if at least half of it is idle."""
    state = f"{figures.connections} of {figures.connection_limit} connections are in use"
    if group is None:
        return _blame(reason, state, None)
    cause = f"{_name(group.culprit)} has {group.sessions}, of which {group.idle} are idle"
    return _blame(reason, f"{state}; {cause}", group.culprit if 2 * group.idle >= group.sessions else None)


def describe_page_tables(ratio: float) -> Danger:
    """Build the warning about page tables, which can exhaust the memory long before `max_connections` is reached."""
    message = f"the page tables of the sessions take {int(100 * ratio)} % of the memory"
    return _blame(DangerReason.PAGE_TABLES_LARGE, message, None)


def describe_limit_uses(uses: Sequence[LimitUse], limits: Thresholds) -> list[Danger]:
    """Build warnings for the few roles and databases that are closest to their own connection limits."""
    found = []
    for use in sorted(uses, key=lambda each: (each.limit / each.connections, each.name))[:MOST]:
        if 100 * use.connections >= limits.connections_percent * use.limit:
            reason = DangerReason.ROLE_NEAR_LIMIT if use.is_role else DangerReason.DATABASE_NEAR_LIMIT
            subject = f"{'role' if use.is_role else 'database'} {use.name}"
            effect = ", so further ones are refused" if use.connections >= use.limit else ""
            found.append(
                _blame(reason, f"{subject} uses {use.connections} of its {use.limit} connections{effect}", None)
            )
    return found


def describe_lock_waits(queue: LockQueue) -> Danger:
    """Build the warning about lock waits: how many sessions wait, and which one blocks them."""
    blocker = queue.blocker
    count = f"about {queue.waiters}" if queue.is_estimate else str(queue.waiters)
    waiters = f"{count} session waits" if queue.waiters == 1 else f"{count} sessions wait"
    state = f"{waiters} for locks; the longest wait has lasted {_round_time(queue.longest_wait_s)}"
    return _blame(DangerReason.SESSIONS_BLOCKED, f"{state}, behind {_name(blocker)}" if blocker else state, blocker)


def describe_blocker(blocker: Culprit, seconds: float) -> Danger:
    """Build the warning about a blocker behind which the waiters time out, or are cancelled."""
    message = f"for {_round_time(seconds)}, sessions have been giving up their waits for locks behind {_name(blocker)}"
    return _blame(DangerReason.SESSIONS_BLOCKED, message, blocker)


def describe_timeouts(timeouts: int, samples: int) -> Danger:
    """Build the warning about timeouts that no single blocker explains."""
    message = f"{_round_count(timeouts)} statements have timed out or were cancelled in the last {samples} samples"
    return _blame(DangerReason.STATEMENTS_TIME_OUT, message, None)


def describe_lock_table(ratio: float, holder: Culprit | None) -> Danger:
    """Build the warning about the lock table: how full it is, and what holds the most locks."""
    message = f"the lock table is {min(int(100 * ratio), 100)} % full"
    if holder is not None:
        message += f"; {_name(holder)} holds the most locks"
    return _blame(DangerReason.LOCK_TABLE_NEARLY_FULL, message, holder)


def describe_temp_files(used: int, session: Culprit | None) -> Danger:
    """Build the warning about temporary files: their size, and the session with the largest ones."""
    size = f"{used / (1 << 30):.1f} GiB" if used >= 1 << 30 else f"{used >> 20} MiB"
    message = f"temporary files take {size}"
    if session is not None:
        message += f"; {_name(session)} {'has' if session.is_certain else 'probably has'} the largest"
    return _blame(DangerReason.TEMP_FILES_LARGE, message, session)


def describe_history_list(length: int, holder: Culprit | None) -> Danger:
    """Build the warning about InnoDB's history list: its length, and what holds back purge."""
    cause = f"{_name(holder)} holds purge back" if holder else "no client has an old transaction"
    message = f"the history list has {_round_count(length)} transactions; {cause}"
    return _blame(DangerReason.HISTORY_LIST_LONG, message, holder)


def describe_holder(holder: Culprit) -> Danger:
    """Build the warning about an old transaction or a stalled slot that retains dead rows or WAL."""
    is_slot = holder.kind is CulpritKind.SLOT
    message = f"{_name(holder)} prevents the removal of {'WAL and dead rows' if is_slot else 'dead rows'}"
    if holder.xid_age > 1:
        message += f", and is {_round_count(holder.xid_age)} transactions behind"
    return _blame(DangerReason.SLOT_STALLED if is_slot else DangerReason.OLD_TRANSACTION, message, holder)


def describe_sequences(fullest: Sequence[SequenceUse], limits: Thresholds) -> list[Danger]:
    """Build warnings for the few sequences that are closest to exhaustion, if they exceed the threshold."""
    messages = (
        f"{each.name} in database {each.database} has used {int(100 * each.ratio)} % of its values, which end at "
        f"{each.end:,}" + (f" in the referencing column {each.referrer}" if each.referrer else "")
        for each in fullest[:MOST]
        if 100 * each.ratio >= limits.sequence_percent
    )
    return [_blame(DangerReason.SEQUENCE_NEAR_END, message, None) for message in messages]


def describe_query_error(name: str, error: str) -> Danger:
    """Build the warning about a user-defined metric query that fails."""
    return _blame(DangerReason.METRIC_QUERY_FAILS, f"query {name} fails: {error}", None)


def _blame(reason: DangerReason, message: str, culprit: Culprit | None) -> Danger:
    message = escape_line(message[:LONGEST])[:LONGEST]
    if culprit is None or not culprit.is_certain:
        return Danger(reason=reason, message=message)
    return Danger(reason=reason, message=message, culprit_kind=culprit.kind, culprit=escape_line(culprit.name))


def _name(culprit: Culprit) -> str:
    fields = ("user", "database", "application", "client")
    details = [f"{field} {value}" for field in fields if (value := getattr(culprit, field))]
    if culprit.state:
        details.append(culprit.state)
    if culprit.seconds is not None:
        what = "no progress" if culprit.kind is CulpritKind.SLOT else "transaction open"
        details.append(f"{what} for {_round_time(culprit.seconds)}")
    title = _TITLES[culprit.kind].format(culprit.name).rstrip()
    return f"{title} ({', '.join(details)})" if details else title


def _find_age(figures: ServerFigures) -> int:
    return max(figures.transaction_id_age or 0, figures.multixact_age or 0)


def _round_count(count: int) -> str:
    """Return a number with two significant digits."""
    return f"{round(count, 2 - len(str(count))):,}"


def _round_time(seconds: float) -> str:
    for unit, length in (("days", 86400), ("h", 3600), ("min", 60)):
        if seconds >= 2 * length:
            return f"{int(seconds // length)} {unit}"
    return f"{int(seconds)} s"
