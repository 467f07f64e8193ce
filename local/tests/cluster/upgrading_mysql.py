"""What the tests of MySQL's major upgrade share: a cluster with an application, and consumers of its binlog."""

import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from borealis_engine.contract.names import ENV_MYSQL_BIN
from borealis_engine.testing.programs import find_programs
from borealis_local.local_cluster import LocalCluster
from borealis_local.soak.startup import start_cluster
from borealis_manage.mysql_uri import parse_mysql_uri

from tests.stock_mysql import FILL, SHOP, ask

from ..tour.servers import prepare_next_mysql

UPGRADE = ("upgrade", "shop", "--to", "9.7")
UNDO = ("upgrade", "shop", "--undo")
APPLICATION = """
    create table notes (note varchar(20) primary key); insert into notes values ('before');
    create table articles (id int auto_increment primary key, body text, tags json, digest char(32),
        fulltext (body), key ((cast(tags as unsigned array))));
    create trigger digesting before insert on articles for each row set new.digest = md5(new.body);
    insert into articles (body, tags) values ('northern lights', '[1, 2]'), ('southern cross', '[3]');
    alter table articles add library int default 5;
    create view digests as select id, sha1(body) digest, library from articles;
    create table gone (id int primary key); create view invalid as select * from gone; drop table gone;
    create table years (year int primary key) partition by hash (year) partitions 2; insert into years values (1), (2);
    alter table years add n int default 3, algorithm = instant;
    create table ticks (id int primary key, n int); insert into ticks values (1, 0);
    create event ticking on schedule every 1 second do update ticks set n = n + 1;
    create event resting on schedule every 1 second disable do delete from notes;
    create role reading; grant select on app.digests to reading;
    create user web identified by 'of-8.4' default role reading
"""
TABLES = "kinds, keyless, `or``ders`, parents, children, journal, old, articles, years"
CONTENT = (
    *(f"select * from {table} order by 1, 2" for table in (*TABLES.split(", "), "digests")),
    "select * from a_totals",
    "select id from articles where match (body) against ('lights')",
    "select id from articles where 3 member of (tags)",
    "select user, host, priv from mysql.global_grants where host = '%' order by 1, 2, 3",
    "select user, user_attributes from mysql.user where user in ('borealis', 'web') order by 1",
)


def with_both_series() -> dict[str, str]:
    """Return the environment of a local mode that has MySQL 8.4 and 9.7."""
    prepare_next_mysql()
    folders = os.pathsep.join(str(find_programs(name)) for name in ("mysql", "mysql-9.7"))
    return {ENV_MYSQL_BIN: folders}


@contextmanager
def run_application(scratch: Path, spec: Mapping[str, object]) -> Iterator[LocalCluster]:
    """Run an encrypted cluster of MySQL 8.4 with an application's schema, in a local mode that also has 9.7."""
    local = LocalCluster(state=scratch / "state", scratch=scratch, name="shop", env=with_both_series())
    try:
        start_cluster(local, {"engine": "mysql", "engineVersion": "8.4", "databaseName": "app", **spec}, encrypted=True)
        schema = SHOP.replace("definer = root@localhost", "").replace("engine = MyISAM row_format = fixed", "")
        for statements in (schema, f"set @id = 1; {FILL}", APPLICATION):
            ask(local.uri(), statements)
        yield local
    finally:
        local.borealis("local", "down", "--purge")


def read_series(local: LocalCluster, cluster: str = "", *, reader: bool = False) -> str:
    return local.ask("select substring_index(version(), '.', 2)", cluster, reader=reader)[0]


def read_content(local: LocalCluster, cluster: str = "", *, reader: bool = False) -> dict[str, list[tuple]]:
    uri = local.uri(cluster, reader=reader)
    return {query: ask(uri, query) for query in CONTENT}


def check_application(local: LocalCluster) -> None:
    """Check the indexes, and use the stored programs and an account. No row of CONTENT changes."""
    uri = local.uri()
    assert {row[3] for row in ask(uri, f"check table {TABLES}")} == {"OK"}
    digest = "begin; insert into articles (body) values ('a'); select digest from articles where body = 'a'"
    assert ask(uri, digest) == [("0cc175b9c0f1b6a831c399e269772661",)]
    assert ask(uri, "begin; call note(); select what from journal order by id desc limit 1") == [("noted",)]
    assert ask(uri, "begin; delete from parents; select count(*) from children") == [("0",)]
    with replace(parse_mysql_uri(uri), user="web", password="of-8.4").connect(seconds=30) as session:
        assert session.query("select * from digests") == 2
    ticks = local.ask("select n from ticks")
    local.until(lambda: local.ask("select n from ticks") > ticks, "the enabled event does not run")
    assert "before" in local.ask("select note from notes"), "the disabled event has run"
