"""Invariants that must always hold on every PostgreSQL instance. Each query returns the violations, or fails."""

from collections.abc import Mapping
from typing import Final, LiteralString

import psycopg
from borealis_engine.contract.names import SUPERUSER

EXTENSIONS: Final = ("amcheck", "pg_prewarm", "pg_visibility")
CHECKS: Final[Mapping[str, LiteralString]] = {
    "balances": """
        select format('accounts %s, tellers %s, branches %s, history %s', a, t, b, h) from (select
          (select sum(abalance) from pgbench_accounts) a, (select sum(tbalance) from pgbench_tellers) t,
          (select sum(bbalance) from pgbench_branches) b, (select coalesce(sum(delta), 0) from pgbench_history) h
        ) sums where a <> t or t <> b or b <> h
    """,
    "mirrored tables": """
        select format('row %s differs', coalesce(l.id, r.id)) from soak_left l full join soak_right r using (id)
        where (l.number, l.filler) is distinct from (r.number, r.filler) limit 5
    """,
    "checksums": """
        with forks as materialized (
          select oid, fork from pg_class, unnest(array['main', 'fsm', 'vm', 'init']) fork
          where relkind in ('r', 'i', 't', 'm', 'S') and pg_relation_size(oid, fork) > 0
        ) select oid::regclass from forks where pg_prewarm(oid::regclass, 'buffer', fork) < 0
    """,  # a page that comes into a buffer has its checksum verified
    "B-trees": """
        with trees as materialized (
          select c.oid from pg_index i join pg_class c on c.oid = i.indexrelid join pg_am a on a.oid = c.relam
          where amname = 'btree' and relpersistence = 'p' and indisvalid and indisready
        ) select oid::regclass from trees where bt_index_check(oid, heapallindexed => true) is null
    """,
    "heaps": """
        select format('%s block %s: %s', c.oid::regclass, h.blkno, h.msg) from pg_class c, verify_heapam(c.oid) h
        where c.relkind in ('r', 't', 'm') and c.relpersistence = 'p' limit 5
    """,
    "visibility maps": """
        select format('%s %s', c.oid::regclass, v.t_ctid) from pg_class c,
          lateral (select * from pg_check_visible(c.oid) union all select * from pg_check_frozen(c.oid)) v
        where c.relkind in ('r', 't', 'm') and c.relpersistence = 'p' limit 5
    """,
}
_DATABASES: Final = "select datname from pg_database where datallowconn"
_CATALOGS: Final = "select count(*) from pg_class, lateral (select count(*) from pg_attribute where attrelid = oid) a"


def find_faults(sockets: str, database: str) -> list[str]:
    """Run the consistency checks on the instance whose unix sockets are in `sockets`, and return a line per failure.

    `database` must contain the soak test's tables and the checking extensions, such as amcheck. Raise
    psycopg.OperationalError if the server exits during the checks.
    """
    with connect(sockets, database) as connection:
        found = [f"{name}: {text}" for name, query in CHECKS.items() for text in _ask(connection, query)]
        others = [str(name) for (name,) in connection.execute(_DATABASES).fetchall()]
    for name in others:
        with connect(sockets, name) as connection:
            found += [f"catalogs of {name}: {text}" for text in _ask(connection, _CATALOGS) if not text.isdigit()]
    return found


def connect(sockets: str, database: str) -> psycopg.Connection[tuple[object, ...]]:
    """Connect to an instance as the superuser, with search_path set to `public` so that the test tables are found."""
    path = "-c search_path=public"
    return psycopg.connect(
        host=sockets, user=SUPERUSER, dbname=database, options=path, autocommit=True, connect_timeout=10
    )


def _ask(connection: psycopg.Connection[tuple[object, ...]], query: LiteralString) -> list[str]:
    """Return the first column of a query, or the error that PostgreSQL reports."""
    try:
        return [str(row[0]) for row in connection.execute(query).fetchall()]
    except psycopg.Error as error:
        if connection.closed:
            raise
        return [str(error).strip()]
