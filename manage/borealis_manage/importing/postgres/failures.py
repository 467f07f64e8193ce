"""Finds on which table, and why, the logical replication subscription of an import has failed.

PostgreSQL reports the reason only in the server log. If `borealis import` cannot read that log, it reproduces the error
by copying the affected tables itself, in a transaction that it rolls back. No message quotes a row.
"""

import itertools
import re
import time
from contextlib import suppress
from typing import Final

import psycopg

from borealis_manage.importing.importer import name_some
from borealis_manage.importing.postgres.job import Import
from borealis_manage.importing.postgres.record import ImportPlan
from borealis_manage.importing.postgres.servers import Session, column, explain

TRIAL_S: Final = 60.0  # limits the trial copy of all tables together
RELEASE_S: Final = 10.0  # how long the worker may take to release its slot
_MESSAGE: Final = re.compile(r"^(ERROR|FATAL|LOG|WARNING):  (?:[0-9A-Z]{5}: )?", re.MULTILINE)
_WORKER_ENDED: Final = re.compile(r'background worker "logical replication (\w+ )?worker" .* exit code 1')
_TABLE: Final = re.compile(r'COPY (.+?), line \d+|replication target relation "(.+?)" (?:column|in transaction)')
_COPYING: Final = """
    select srrelid::regclass::text from pg_subscription_rel join pg_subscription s on s.oid = srsubid
    where subname = %s and srsubstate in ('d', 'f') order by 1
"""
# A Relation message has the table's OID after its type (Logical Replication Message Formats)
_PENDING: Final = """
    select distinct ('x' || encode(substr(data, 2, 4), 'hex'))::bit(32)::bigint::oid::regclass::text
    from pg_logical_slot_peek_binary_changes(%s, null, 1, 'proto_version', '1', 'publication_names', %s)
    where get_byte(data, 0) = ascii('R')
"""
_CONFLICTS: Final = """
    select substr(key, 7) from pg_stat_subscription_stats s, jsonb_each(to_jsonb(s))
    where subname = %s and key ~ '^confl_.*(exists|unique)' and value <> '0'
"""
_COLUMNS: Final = """
    select string_agg(quote_ident(attname), ', ') from pg_attribute
    where attrelid = %s::regclass and attnum > 0 and not attisdropped and attgenerated = ''
"""


def find_failure(job: Import, source: Session, target: Session, plan: ImportPlan) -> str:
    """Describe on which table the subscription failed, and why. The subscription must be disabled."""
    job.show("the replication has stopped; looking for the reason")
    table, reason = parse_log(job.read_log(), plan.name)
    tables = [table] if table else column(target, _COPYING, plan.name) or _find_pending(source, plan.name)
    deadline = time.monotonic() + TRIAL_S
    for each in () if reason else tables:
        if refusal := _try_rows(source, target, each, deadline):
            return f"table {each}: {refusal}"
    if not reason:
        kinds = column(target, _CONFLICTS, plan.name)
        conflicts = "".join(f"conflict {kind} with a row of the cluster; " for kind in kinds)
        reason = f"{conflicts}the writer's log has the error, and --cluster lets this command read it"
    return f"table {name_some(tables)}: {reason}" if tables else reason


def parse_log(log: str, subscription: str) -> tuple[str, str]:
    """Find the last fatal error of a subscription's worker in a server log, and return its table and its message.

    Either is "" if the log does not contain it.
    """
    _, *parts = _MESSAGE.split(log)
    messages = list(zip(parts[::2], parts[1::2], strict=True))
    for (severity, text), (_, following) in reversed(list(itertools.pairwise(messages))):
        ended = following.startswith(f'subscription "{subscription}" has been') or _WORKER_ENDED.match(following)
        if severity in ("ERROR", "FATAL") and ended and "due to administrator command" not in text:
            table = _TABLE.search(text)
            return (table[1] or table[2]) if table else "", re.sub(r" at character \d+$", "", text.partition("\n")[0])
    return "", ""


def _find_pending(source: Session, name: str) -> list[str]:
    """Return the tables changed by the oldest source transaction that the subscriber has not confirmed."""
    deadline = time.monotonic() + RELEASE_S
    while time.monotonic() < deadline:
        with suppress(psycopg.errors.ObjectInUse):
            return sorted(column(source, _PENDING, name, name))
        time.sleep(0.1)
    return []


def _try_rows(source: Session, target: Session, table: str, deadline: float) -> str:
    """Try to copy a table, and roll back. Return the target's error, or "" if none occurs before the deadline."""
    (columns,) = column(target, _COLUMNS, table)
    (owner,) = column(target, "select relowner::regrole::text from pg_class where oid = %s::regclass", table)
    try:
        with target.transaction(force_rollback=True):
            target.execute(f"truncate only {table} cascade; set local role {owner}")
            # The target reports an error when its copy ends, so that one ends first
            with source.cursor().copy(f"copy {table} ({columns}) to stdout") as rows:
                with target.cursor().copy(f"copy {table} ({columns}) from stdin") as copy:
                    while time.monotonic() < deadline and (row := rows.read()):
                        copy.write(row)
                if time.monotonic() >= deadline:
                    raise TimeoutError  # which cancels the source's copy
    except TimeoutError, psycopg.errors.ForeignKeyViolation:  # workers check no foreign keys
        return ""
    except psycopg.Error as error:
        if source.broken or target.broken:
            raise
        return explain(error)
    return ""
