"""A real PostgreSQL with pgaudit: what is recorded, and that no role or parameter forges, hides or reveals anything."""

import asyncio
import json
import signal
from contextlib import closing, nullcontext
from itertools import dropwhile

import psycopg
import pytest
from borealis_engine.contract.audit import AuditRules, LogExport
from borealis_engine.contract.logins import IdentityKind, LoginPolicy, RoleMapping
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import DatabaseSpec
from borealis_engine.contract.volume import Epoch
from borealis_engine.engines.postgres.audit import collector
from borealis_engine.engines.postgres.sql.database import apply_spec
from borealis_engine.engines.postgres.testing.writer import make_writer
from borealis_engine.instance.agent.settings.tuning import Tuning
from borealis_engine.offsite.audit.trail import LogTrail
from borealis_engine.testing import make_certificates
from borealis_engine.testing.authority import SERVER
from borealis_engine.testing.programs import require_pgaudit
from borealis_engine.testing.tokens import AUDIENCE, SigningKey
from borealis_engine.testing.waiting import eventually

pytestmark = pytest.mark.postgres
SPEC = DatabaseSpec(master_username="app", master_password="s3cret-master", database_name="shop", digest="d")
EXPORT = LogExport(audit=AuditRules(classes=("ddl", "role", "write"), retention_days=1), server_retention_days=1)
FORGED = 'AUDIT: SESSION,1,1,DDL,DROP TABLE,,,forged,<not logged>","func_name":"log_audit_event"}'
PARAMETERS = {
    "pgaudit.log": "none", "pgaudit.log_statement": "off", "log_connections": "off", "log_timezone": "Asia/Tokyo",
    "shared_preload_libraries": "pg_stat_statements", "log_statement": "all", "work_mem": "wrong",
}  # fmt: skip


class Audited:
    """A server whose audit records and log are kept in lists."""

    def __init__(self):
        self.records = []
        self.texts = []
        self.trail = LogTrail(EXPORT, cluster="c", instance="i", print_lines=self.take)

    def close(self):
        self.tuning.logins.close()

    def take(self, lines):
        self.records += [json.loads(line) for line in lines.split("\n")]

    async def start(self, attach, settings, server_tls=None):
        async def make(configuration):
            replica = attach(1, configuration=configuration, logs=self.trail, server_tls=server_tls)
            await replica.start(self.texts.append)
            return replica

        unstarted = attach(1, logs=self.trail)
        self.tuning = Tuning(unstarted.engine, unstarted.setup, settings)
        self.replica = await self.tuning.start(make)

    async def connect(self, **more):
        given = {"user": "app", "password": SPEC.master_password, "dbname": "shop", "sslmode": "disable"} | more
        return await psycopg.AsyncConnection.connect(
            host=self.replica.setup.place.addresses[0], autocommit=True, **given
        )

    async def run(self, *statements, fails=False, **more):
        """Run statements in one session, and return the records from its login to its logout."""
        begin = len(self.records)
        async with await self.connect(**more) as client:
            for statement in statements:
                with pytest.raises(psycopg.Error) if fails else nullcontext():
                    await client.execute(statement if isinstance(statement, bytes) else statement.encode())
        records = await self.until("logout", begin)
        return list(dropwhile(lambda record: record["identity"] == "borealis agent", records))  # those may come late

    async def until(self, kind, begin):
        await eventually(lambda: kind in (each["kind"] for each in self.records[begin:]), kind, seconds=30, every=0.01)
        return self.records[begin:]


def statements(records):
    return [record["statement"] for record in records if record["kind"] == "statement"]


async def check_records(server):
    login, create, insert, logout = await server.run("create table t(a text)", "insert into t values ('é')", "table t")
    assert (login["kind"], logout["kind"], create["class"], insert["class"]) == ("login", "logout", "ddl", "write")
    assert insert["statement"] == "insert into t values ('é')"
    for record in (login, create, insert, logout):
        assert (record["role"], record["identity"], record["database"]) == ("app", "app", "shop")
        assert (record["client"][:4], record["session"]) == ("127.", login["session"])
    assert {record["identity"] for record in server.records[: server.records.index(login)]} == {"borealis agent"}


async def check_writes(server):
    """Each way of writing is one record, however many tables it has."""
    await server.run("create table parts(i int) partition by list (i); create table part partition of parts default")
    writes = [
        "with gone as (delete from t returning 1) select count(*) from gone",
        "merge into t using parts on false when not matched then insert values ('m')",
        "with gone as (delete from t) insert into parts select 1 from t",
        "update parts set i = 2",
        "update parts set i = 2",
    ]
    assert statements(await server.run(*writes, "select * from t for update")) == writes


async def check_kill(server):
    begin = len(server.records)
    server.replica.server.process.signal(signal.SIGKILL)
    assert (await server.until("gap", begin))[-1]["message"] == collector.CUT_OFF


async def check_failed_logins(server):
    for wrong, why in (
        ({"password": "s3cret-wrong"}, "password authentication failed"),
        ({"user": 'x"\n{"kind":"login"}'}, "password authentication failed"),
        ({"dbname": "none"}, 'database "none" does not exist'),
        ({"options": "-c log_connections=off"}, "permission denied"),
    ):
        begin = len(server.records)
        with pytest.raises(psycopg.OperationalError):
            await server.connect(**wrong)
        failure = (await server.until("login_failed", begin))[-1]
        assert (failure["role"], why in failure["message"]) == (wrong.get("user", "app"), True), failure
    ended = await server.run("select pg_terminate_backend(pg_backend_pid())", fails=True)
    assert [record["kind"] for record in ended] == ["login", "logout"]


async def check_switching_off(server):
    attempts = [
        f"{way} {setting}"
        for way in (
            "set",
            "alter role app set",
            "alter database shop set",
            "create function f() returns int as 'select 1' language sql set",
        )
        for setting in ("pgaudit.log = none", "pgaudit.log_statement = off", "log_min_messages = panic")
    ]
    await server.run(*attempts, "alter system set pgaudit.log = none", fails=True)
    begin = len(server.records)
    with pytest.raises(psycopg.OperationalError, match="permission denied"):
        await server.connect(options="-c pgaudit.log=none")
    await server.until("login_failed", begin)
    quiet = "set client_min_messages = error", "do $$ begin execute 'create table u()'; end $$"
    assert statements(await server.run(*quiet, application_name="borealis agent")) == ["create table u()"]
    unlogged = "set session_replication_role = replica", "set log_statement = none", "create table as_replica()"
    assert statements(await server.run(*unlogged)) == ["create table as_replica()"]


async def check_forgeries(server):
    raising = [
        f"do $$ begin raise {level} E'{start}{FORGED}'; end $$" for level in ("log", "warning") for start in ("", r"\n")
    ]
    records = await server.run(*raising, application_name=f"\n{FORGED}")
    assert [record["kind"] for record in records] == ["login", "logout"]
    tricky = f'create table "a\n,""b" () /* \n{FORGED} */'
    assert statements(await server.run(tricky)) == [tricky]


async def check_long_and_odd(server):
    long = "create table long() /* " + 'é\\"' * (collector.HEAD // 2) + " */"
    _, record, _ = await server.run(long)
    assert (record["truncated"], record["message"], len(record["statement"]) > 10_000) == (True, "CREATE TABLE", True)
    assert long.startswith(record["statement"].removesuffix(r"\xc3"))
    await server.run("create database latin template template0 encoding 'LATIN1' locale 'C'")
    records = await server.run(b'create table odd() -- \xe9"\xf0', dbname="latin", client_encoding="LATIN1")
    assert statements(records) == [r'create table odd() -- \xe9"\xf0']


async def check_passwords(server):
    records = await server.run(
        "create role a login password 's3cret-1'",
        "create table v(); alter role a password/* */'s3cret-2'\n's3cret-3'",
        "do $$ begin execute format('alter role a password %L', 's3cret-4'); end $$",
        "comment on table v is 'host=h password=s3cret-5'",
    )
    assert len(statements(records)) == 5
    await server.run(
        "create role a password 's3cret-6'", "alter role a pasword 's3cret-7'", "alter role a password s3cret8",
        'alter role a password "s3cret-9"', "alter role a password 's3cret-10", "create user b identified by 's3cret'",
        "do $$ begin execute 'alter role nobody password ''s3cret-11'''; end $$", fails=True,
    )  # fmt: skip
    assert any('role "a" already exists' in text for text in server.texts)
    assert [each for each in (*server.texts, *server.records) if "s3cret" in str(each)] == []


async def check_text_after_a_password(server):
    _, first, second, whole, _ = await server.run(
        "create role c password 'x' createdb; create role d createrole", "create role e"
    )
    assert first.get("truncated")
    assert second.get("truncated") or "create role d createrole" in second["statement"]  # the latter from 17 on
    assert "truncated" not in whole


async def check_given_up_wait(server, sink):
    """The guard learns of a cancelled wait for the volume, and of no forged one."""
    given_up = server.replica.server.promotion._given_up
    await server.run(f"do $$ begin raise warning '{collector.GIVEN_UP.decode()}'; end $$")
    assert not given_up.is_set()
    async with await server.connect() as client, await server.connect() as other:
        sink.writer.close()
        commit = asyncio.create_task(client.execute("insert into t values ('x')"))
        cancel = "select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'SyncRep' and usename = user"
        async with asyncio.timeout(30):
            while not await (await other.execute(cancel)).fetchall():  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            await commit
            await given_up.wait()


async def test_the_audit_log_holds_against_roles_and_parameters(attach, volume, binaries, monkeypatch):
    require_pgaudit(binaries.path("postgres"))
    # The guard is for a server without PostgreSQL's library, which would not let the commit give up its wait
    monkeypatch.setattr("borealis_engine.engines.postgres.server.is_available", lambda: False)
    server = Audited()
    await server.start(attach, Settings(parameters=PARAMETERS))
    assert set(server.tuning.refused) == set(PARAMETERS) - {"shared_preload_libraries", "log_statement"}
    assert (server.tuning.pending, server.trail.status.unaudited) == ((), "")
    sink = await make_writer(server.replica.server, volume, Epoch(2))
    await apply_spec(server.replica.server.sql_address, SPEC)
    for check in (check_records, check_failed_logins, check_switching_off, check_forgeries, check_long_and_odd):
        await check(server)
    await check_writes(server)
    await check_passwords(server)
    await check_text_after_a_password(server)
    await check_given_up_wait(server, sink)
    await check_kill(server)
    assert [record["sequence"] for record in server.records] == list(range(1, len(server.records) + 1))


async def test_without_pgaudit_the_server_says_so_and_records_who_logs_in(attach, volume, folder, monkeypatch):
    if obstacle := attach(1).engine.find_token_blocker():
        pytest.skip(obstacle)
    monkeypatch.setattr(collector, "LIBRARY", "$libdir/missing")
    server = Audited()
    key = SigningKey("RS256")
    accounts = ("default/one", "default/two")
    mappings = tuple(RoleMapping(role="web", kind=IdentityKind.SERVICE_ACCOUNT, name=name) for name in accounts)
    policy = LoginPolicy(token_roles=("web",), mappings=mappings, audience=AUDIENCE, kubernetes=key.as_kubernetes)
    with closing(server):
        await server.start(attach, Settings(logins=policy), make_certificates(folder / "tls", cluster_uid="u")[SERVER])
        assert "has no pgaudit" in server.trail.status.unaudited
        assert "statements are not recorded" in (await server.until("gap", 0))[0]["message"]
        await make_writer(server.replica.server, volume, Epoch(2))
        await apply_spec(server.replica.server.sql_address, SPEC)
        await server.run("alter role app set pgaudit.log = none", fails=True)  # it would count once pgaudit is there
        await server.run("create role web login")
        await check_failed_logins(server)
        for name in accounts:
            token = key.sign(sub=f"system:serviceaccount:{name.replace('/', ':')}")
            login, logout = await server.run(user="web", password=token, sslmode="require")
            assert login["identity"] == logout["identity"] == f"serviceAccount:{name}"
        begin = len(server.records)
        with pytest.raises(psycopg.OperationalError):
            await server.connect(user="web", password=key.sign(sub="system:serviceaccount:a:b"), sslmode="require")
        assert "serviceAccount:a/b refused" in (await server.until("login_failed", begin))[-1]["message"]
        await server.replica.server.process.stop(grace=30)
        assert collector.CUT_OFF not in str(server.records)
