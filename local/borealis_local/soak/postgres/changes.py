"""The PostgreSQL statements of a soak test: seeded random changes to tables, indexes and databases.

Invariant: every transaction changes the tables `soak_left` and `soak_right` identically, so they can be compared at any
moment. The two are vacuumed, rewritten, emptied and indexed differently, so a missing or stale page shows up as a
difference between them.
"""

from collections.abc import Iterator, Mapping
from typing import Final, LiteralString

import psycopg

from borealis_local.soak.changes import Changes

SETUP: Final[LiteralString] = """
    create table if not exists soak_left (id bigserial primary key, number int not null, filler text not null);
    create table if not exists soak_right (id bigint primary key, number int not null, filler text not null);
    create unlogged table if not exists soak_unlogged (number int, filler text, id bigserial);
"""
_INSERT: Final[LiteralString] = """
    with new as (
      insert into soak_left (number, filler)
      select n, (select string_agg(md5(random()::text || part), '') from generate_series(0, n % 150) part)
      from generate_series(1, 150) n returning *
    ) insert into soak_right select * from new;
"""  # the long ones are stored out of line
_UPDATE: Final[LiteralString] = """
    with new as (
      update soak_left set number = number + 1, filler = reverse(filler) where id % 13 = number % 13 returning *
    ) update soak_right old set number = new.number, filler = new.filler from new where old.id = new.id;
"""
_DELETE: Final[LiteralString] = """
    with old as (delete from soak_left where id % 7 = (select count(*) from soak_left) % 7 returning id)
    delete from soak_right using old where soak_right.id = old.id;
"""
_BULK: Final[LiteralString] = """
    drop table if exists soak_bulk;
    create table soak_bulk as select repeat('x', 1900) from generate_series(1, 20000);
"""  # 40 MB of log, so that images are due
# What PostgreSQL changes besides heap and B-trees: subtransactions, MultiXacts, two-phase files, forks, whole files.
CHANGES: Final[Mapping[str, int]] = {
    _INSERT: 8,
    _UPDATE: 8,
    _DELETE: 3,
    "truncate soak_left; insert into soak_left select * from soak_right": 2,
    "begin;" + f"savepoint s; {_UPDATE}" * 3 + "rollback to s; commit": 2,
    "begin; select count(*) from (select from soak_left for share) s; savepoint s;" + _UPDATE + "commit": 2,
    "begin;" + _INSERT + "prepare transaction 'soak'": 2,
    "insert into soak_unlogged select n, repeat('x', n) from generate_series(1, 500) n": 2,
    "vacuum soak_left": 3,
    "vacuum (freeze, analyze) soak_right": 2,
    "vacuum full soak_left": 1,
    "cluster soak_right using soak_right_pkey": 1,
    "reindex table soak_right": 1,
    "create index if not exists soak_filler on soak_left (number, md5(filler))": 2,
    "drop index if exists soak_filler": 1,
    "drop table if exists soak_copy; create table soak_copy as table soak_left": 2,
    _BULK: 3,
    "drop database if exists soak_files": 1,
    "create database soak_files strategy file_copy": 1,
}
# Classes of SQLSTATEs that a failover may cause: connections, read-only, rollbacks, resources, locks, shutdowns.
_HARMLESS: Final = ("08", "25", "40", "53", "55", "57")
# A prepared transaction or a database already exists, or is gone, because an earlier outcome was unknown
_KNOWN: Final = ("42710", "42P04", "42704")


class PostgresChanges(Changes):
    """A thread that runs random data and schema changes on PostgreSQL."""

    def __init__(self, url: str, seed: int) -> None:
        super().__init__(url, seed, CHANGES)

    def _apply(self, changes: Iterator[str]) -> None:
        with psycopg.connect(self._url, autocommit=True, connect_timeout=5) as connection:
            connection.execute("set lock_timeout = '10s'")
            for change in changes:
                if connection.execute("select from pg_prepared_xacts where gid = 'soak'").fetchone() is not None:
                    connection.execute("commit prepared 'soak'")
                connection.execute(change.encode())

    def _judge(self, error: Exception) -> tuple[str, bool]:
        state = getattr(error, "sqlstate", None) or "08000"
        return state, state.startswith(_HARMLESS) or state in _KNOWN
