"""An import ends complete, or with the object and the reason. PostgreSQL 18, and a master user who is no superuser."""

import os
import re
from dataclasses import dataclass

import psycopg
import pytest
from borealis_engine.contract.names import ENV_PG_BIN, SUPERUSER
from borealis_engine.engines.postgres.binaries import find_binaries
from borealis_engine.testing.programs import find_programs
from borealis_manage.cli.imports import ENV_FROM, ENV_TO
from borealis_manage.cli.main import app
from typer.testing import CliRunner

from tests.stock_postgres import (
    PASSWORD,
    ROLES,
    SHOP,
    ask,
    make_database,
    stock_server,
    write_load,
)

pytestmark = [pytest.mark.postgres, pytest.mark.slow, pytest.mark.long]
MASTER = (
    f"create role master login createdb createrole password '{PASSWORD}' in role pg_monitor, pg_create_subscription"
)
MORE_ROLES = 'create role lead; create role analyst; create role "team:a:b"; create role "[/x]"'
UNQUALIFIED = r"""
    create function digits(text) returns text immutable language sql as $$select regexp_replace($1, '\D', '', 'g')$$;
    create function valid_phone(text) returns bool language plpgsql as 'begin return length(digits($1)) > 3; end';
    create function tidy(text) returns text immutable language sql as 'select digits($1)'
"""
HINDRANCES = f"""
    set role shop; {UNQUALIFIED};
    create domain phone as text check (valid_phone(value));
    create table people (id int primary key, phone text check (valid_phone(phone)), other phone,
        tidied text generated always as (tidy(phone)) stored);
    comment on constraint people_phone_check on people is 'kept';
    create table keyless (phone phone check (valid_phone(phone)));
    insert into people values (1, '12-34', '5678'); insert into keyless values ('1234');
    create function twice(int) returns int language sql as 'select 2 * $1'; create index on people (twice(id));
    revoke execute on function digits from public, shop; grant execute on function digits to clerk;
    create table orders (id int primary key); insert into orders values (1);
    create table lines (id int primary key references orders); insert into lines values (1);
    create table items (id int primary key references orders) partition by range (id);
    create table items1 partition of items default; insert into items values (1);
    create table journal (id int primary key); insert into journal values (1); revoke all on journal from shop;
    create table offers (id int primary key, until timestamptz check (until >= now()));
    insert into offers values (1, now())
"""
GRANTS = """
    create extension pgcrypto; revoke execute on function gen_salt(text) from public;
    revoke execute on function pg_sleep_for from public;
    create table t (id int primary key, n int); alter table t owner to shop; select lo_from_bytea(7, 'a');
    grant select, update (n) on t to lead with grant option; grant select on large object 7 to lead with grant option;
    set role lead; grant select, update (n) on t to analyst; grant select on large object 7 to analyst; reset role;
    grant select on t to "team:a:b"; grant execute on function pg_stat_reset to "[/x]", "team:a:b"
"""
RIGHTS = """
    select unnest(relacl)::text from pg_class where relname = 't'
    union select unnest(attacl)::text from pg_attribute where attrelid = 't'::regclass
    union select 'object ' || unnest(lomacl)::text from pg_largeobject_metadata order by 1
"""
CONSTRAINTS = """
    select conrelid::regclass::text, conname, convalidated or conname ^@ 'offers', obj_description(oid, 'pg_constraint')
    from pg_constraint where contype <> 'n' and connamespace::regnamespace::text !~ '^(pg_|borealis_|information_)'
    order by 1, 2
"""
LEFT_OVER = """
    select proname from pg_proc where oid >= 16384 and proconfig is not null
    union select nspname from pg_namespace where nspacl::text ~ 'borealis_import_'
    union select setconfig::text from pg_db_role_setting s join pg_database d on d.oid = setdatabase
    where datname = current_database() and setrole = 'master'::regrole
"""
REFUSE = """
    create function refuse(int) returns bool immutable language plpgsql as
        'begin if $1 = 13 and current_setting(''port'') <> ''{port}'' then raise ''unlucky''; end if; return true; end';
    create domain lucky as int check (refuse(value))
"""


@dataclass(frozen=True)
class Pair:
    source: str
    target: str  # as its superuser

    def run(self, *words, status=0):
        env = {ENV_FROM: self.source, ENV_TO: self.target.replace(f"{SUPERUSER}:", "master:")}
        done = CliRunner().invoke(app, ["import", *words], env=env, catch_exceptions=False)
        assert done.exit_code == status, done.output
        assert PASSWORD not in done.output
        return done.output

    def cut_over(self):
        return self.run("cutover", "--ignore-sessions")

    def refuse_13(self):
        """Make a domain whose value 13 only the source accepts."""
        ask(self.source, REFUSE.format(port=ask(self.source, "show port")[0][0]))

    def both(self, query):
        found = ask(self.target, query)
        assert found == ask(self.source, query)
        return found


@pytest.fixture(scope="module")
def servers():
    env = {ENV_PG_BIN: str(find_programs("postgresql-18"))}
    binaries = find_binaries(env)
    with (
        pytest.MonkeyPatch.context() as patch,
        stock_server(binaries, f"{ROLES}; {MORE_ROLES}") as old,
        stock_server(binaries, MASTER, superuser=SUPERUSER) as new,
    ):
        patch.setenv(ENV_PG_BIN, env[ENV_PG_BIN])
        yield old, new


@pytest.fixture
def pair(servers):
    return Pair(make_database(servers[0]), make_database(servers[1], owner="master"))


def test_an_older_source_under_load_is_rehearsed_and_arrives_whole(servers):
    with stock_server(find_binaries({"PATH": os.environ["PATH"]})) as old:
        source = make_database(old, SHOP.replace("create extension pg_stat_statements;", ""))
        pair = Pair(source, make_database(servers[1], owner="master"))
        with write_load(source):
            said = pair.run()
        assert "the cut-over was rehearsed" in said
        assert "not imported exactly" not in said
        assert ask(pair.target, "select from keyless union all select from pg_largeobject_metadata") == []
        pair.cut_over()
        assert len(pair.both(CONSTRAINTS)) > 10


def test_nothing_that_is_made_before_the_rows_hinders_them(pair):
    ask(pair.source, HINDRANCES)
    pair.run()
    assert ask(pair.target, "select conname from pg_constraint where contype = 'f'") == [("lines_id_fkey",)]
    ask(pair.source, "truncate orders cascade; insert into orders values (2); insert into items values (2)")
    ask(pair.source, "insert into people values (2, '1-2-3-4', '4321'); insert into journal values (2)")
    said = pair.cut_over()
    assert re.findall("NOT VALID.*check (.*) on", said) == ["offers_until_check"]
    assert len(pair.both("table people order by id")) == 2
    assert pair.both("table items") == [(2,)]
    assert ("people", "people_phone_check", True, "kept") in pair.both(CONSTRAINTS)
    pair.both("select relacl::text from pg_class where relname = 'journal'")
    assert ask(pair.target, LEFT_OVER) == []


def test_no_timeout_of_the_database_ends_a_worker(pair):
    # The source's sender waits for the slow target, because the rows do not fit into the connection's buffers
    ask(
        pair.source,
        """
        create function slow(int) returns bool language plpgsql as
            'begin if $1 = 1 and current_user = ''shop'' then perform pg_sleep(1.5); end if; return true; end';
        create domain id as int check (slow(value)); create table t (id id primary key, filler text);
        insert into t select i, repeat('x', 100000) from generate_series(1, 300) i;
        alter table t owner to shop""",
    )
    timeouts = ("transaction_timeout", "statement_timeout", "idle_in_transaction_session_timeout")
    for name in timeouts:
        ask(pair.source, f"alter database {pair.source.rpartition('/')[2]} set {name} = '1s'")
    assert "errors so far" not in pair.run()
    pair.cut_over()
    assert pair.both("select count(*) from t") == [(300,)]
    for name in timeouts:
        assert ask(pair.target.replace(f"{SUPERUSER}:", "master:"), f"show {name}") == [("1s",)]


def test_a_lasting_error_of_a_worker_ends_the_commands_with_table_and_reason(pair):
    pair.refuse_13()
    ask(pair.source, "create table a (id int primary key); create table t (id lucky primary key)")
    ask(pair.source, "insert into t values (13)")
    assert "table public.t: unlucky" in pair.run(status=1)
    assert "table public.t: unlucky" in pair.run("status", status=1)
    [(enabled, errors)] = ask(
        pair.target,
        """
        select subenabled, sync_error_count from pg_subscription s join pg_stat_subscription_stats on subid = s.oid
        where subdbid = (select oid from pg_database where datname = current_database())""",
    )
    assert not enabled
    assert errors <= 6, "each error has cost the source a slot"
    ask(pair.source, "update t set id = 12")
    pair.run()

    ask(pair.target, "insert into a values (1)")
    ask(pair.source, "insert into a values (1)")
    assert "table public.a: conflict insert_exists" in pair.run("status", status=1)
    assert "table public.a: conflict insert_exists" in pair.run("cutover", "--ignore-sessions", status=1)
    ask(pair.target, "delete from a")
    pair.cut_over()
    assert pair.both("table a union table t order by 1") == [(1,), (12,)]


def test_a_writer_that_cannot_log_in_is_no_progress_and_gets_the_new_password(pair):
    ask(pair.source, f"create role mover superuser login password '{PASSWORD}'; create table t (id int primary key)")
    mover = Pair(pair.source.replace("postgres:", "mover:"), pair.target)
    mover.run()
    ask(pair.source, "alter role mover password 'another'")
    ask(pair.source, "select pg_terminate_backend(pid, 10000) from pg_stat_activity where usename = 'mover'")
    mover = Pair(mover.source.replace(PASSWORD, "another"), pair.target)
    assert 'password authentication failed for user "mover"' in mover.run("status", status=1)
    mover.run()
    assert "keep the password that they had when the import began: mover" in mover.cut_over()


def test_rights_arrive_exactly_or_are_listed(pair):
    ask(pair.source, GRANTS)
    said = pair.run()
    assert sorted(re.findall("not imported exactly: (.*) is only on the source", said)) == [
        'GRANT EXECUTE ON function pg_catalog.pg_stat_reset() TO "[/x]"',
        'GRANT EXECUTE ON function pg_catalog.pg_stat_reset() TO "team:a:b"',
        "REVOKE EXECUTE ON function pg_catalog.pg_sleep_for(interval) FROM PUBLIC",
        "REVOKE EXECUTE ON function public.gen_salt(text) FROM PUBLIC",
    ]
    assert said.count("not imported exactly") == 4
    pair.cut_over()
    assert {("analyst=r/lead",), ("analyst=w/lead",), ('"team:a:b"=r/shop',)} < set(pair.both(RIGHTS))


def test_the_cutover_compares_schema_rights_and_roles(pair):
    ask(pair.source, "create table t (id int primary key, n int not null default 1); grant select on t to lead")
    pair.run()
    ask(pair.target, "revoke select on t from lead; alter table t alter n drop not null; create index extra on t (n)")
    ask(pair.source, "create role newcomer in role analyst; alter role clerk nologin")
    for command in (["status"], [], ["cutover", "--ignore-sessions", "--no-verify"]):
        said = pair.run(*command, status=1)
        assert re.findall("are not the same: (.*): make them", said)[0].split(", ") == [
            "GRANT SELECT ON table public.t TO lead is only on the source",
            "column public.t.n differs",
            "index public.extra is only in the cluster",
            "membership of newcomer in analyst is only on the source",
            "role newcomer is only on the source",
        ]
    ask(pair.source, "drop role newcomer; alter role clerk login")
    ask(pair.target, "grant select on t to lead; alter table t alter n set not null")
    assert "accepted: index public.extra is only in the cluster" in pair.run("--accept-differences")
    pair.cut_over()


@pytest.mark.parametrize("way", [[], ["--dump"]], ids=["replication", "dump"])
def test_what_would_fail_in_the_cutover_fails_before_the_applications_stop(pair, way):
    pair.refuse_13()
    ask(
        pair.source,
        """
        create table t (id int primary key); create table keyless (id lucky, parent int references t);
        create materialized view ratio as select 1 / (count(*) - 1) from t; insert into t values (1);
        set session_replication_role = replica; insert into keyless values (13, 2)""",
    )
    key = ["--leave-out", "FK CONSTRAINT public keyless keyless_parent_fkey"]
    view = ["--leave-out", "MATERIALIZED VIEW public ratio"]
    said = pair.run(*way, status=1)
    assert re.search("the cut-over would fail: .*" + ("unlucky" if way else "keyless_parent_fkey"), said)
    assert "unlucky, in `COPY public.keyless" in pair.run(*key, status=1)
    assert "rehearses the cut-over" in pair.run("status")
    ask(pair.source, "update keyless set id = 12")
    assert "division by zero, in `REFRESH MATERIALIZED VIEW public.ratio`" in pair.run(status=1)
    assert "began without --leave-out" in pair.run(*view, status=1)
    ask(pair.source, "insert into t values (3)")
    assert "not imported: FK CONSTRAINT public keyless" in pair.run()
    pair.cut_over()
    assert ask(pair.target, "select * from keyless, ratio") == [(12, 2, 1)]


def test_an_import_that_release_0_1_began_is_completed(pair):
    ask(pair.source, "create table t (id int primary key); create table u (id int primary key references t)")
    pair.run("--no-wait")
    with psycopg.connect(pair.target) as target:  # it made foreign keys at once, and knew less of the plan
        target.execute("alter table u add foreign key (id) references t")
        target.execute("update borealis_import.phases set plan = plan - '{roles, master_settings, accepted}'::text[]")
    assert "is complete" in pair.cut_over()
