"""The plugin in two plain servers, a source and its replica, which all tests here share."""

import asyncio
import os
import shutil
import ssl
import subprocess
import tempfile
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack, asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path

import pymysql
import pytest
import pytest_asyncio
from borealis_engine.contract.audit import AuditRules, LogEvent, LogExport, RecordKind
from borealis_engine.contract.logins import IdentityKind
from borealis_engine.engines.mysql.binaries import MysqlBinaries
from borealis_engine.engines.mysql.plugin.host import ClusterTerms, PluginHost, answer_token_checks
from borealis_engine.engines.mysql.sql.session import Sessions
from borealis_engine.instance.logins.attempts import Identity, LoginAttempt, Refusal
from borealis_engine.instance.sql_engine.setup import Admission, InstanceSetup, LocalSettings
from borealis_engine.service.host.errors import ServerDied
from borealis_engine.service.host.path_aliases import alias_descriptors, name_socket_folder
from borealis_engine.service.host.testing import allocate_port
from borealis_engine.testing.waiting import eventually
from pymysql.constants import CLIENT, COMMAND

pytestmark = [pytest.mark.mysql, pytest.mark.asyncio(loop_scope="module")]
PATIENCE_S = 60
TOKEN = "t" * 1500
ANN = Identity(kind=IdentityKind.OIDC_USER, name="ann")
AUDIT = AuditRules(classes=("ddl", "role", "read", "write", "function"), roles=("watched", "web"), retention_days=1)
PLAIN = (
    "--no-defaults", "--user=root", "--character-set-server=utf8mb4", "--innodb-flush-method=nosync", "--mysqlx=OFF",
    "--secure-file-priv=NULL",
    "--innodb-doublewrite=OFF", "--innodb-use-native-aio=OFF", "--innodb-redo-log-capacity=8M", "--sync-binlog=0",
    "--innodb-flush-log-at-trx-commit=0", "--innodb-buffer-pool-size=16M", "--skip-name-resolve",
)  # fmt: skip
TRIGGER = "create trigger `{0}` after delete on `{0}` for each row do 0"  # the agent cannot reorder such a table
ACCOUNTS = """
create user borealis_admin@localhost; grant all on *.* to borealis_admin@localhost with grant option;
create user app identified by 'pw', watched identified by 'pw'; grant all on *.* to app, watched with grant option;
"""


@dataclass
class Sink:
    """Keeps the events that `LogTrail` would record."""

    export: LogExport
    events: list[LogEvent] = field(default_factory=list)
    identities: dict[str, str] = field(default_factory=dict)

    def add(self, events):
        covers = self.export.audit.covers
        self.events += [each for each in events if not each.statement_class or covers(each.statement_class, each.role)]

    def take_identity(self, ticket):
        return self.identities.pop(ticket, "")


@dataclass
class Server:
    host: PluginHost
    sessions: Sessions
    sink: Sink
    port: int
    earlier_pods: list[str]  # that the cluster is taken to have

    def connect(self, user="app", password="pw", *, tls=True, **options):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        return pymysql.connect(
            host="127.0.0.1", port=self.port, user=user, password=password, autocommit=True, read_timeout=PATIENCE_S,
            **({"ssl": context} if tls else {"ssl_disabled": True}), **options,
        )  # fmt: skip

    async def run(self, *statements, **login):
        """Run statements in a new session. Return for each its rows, or its error."""

        def work():
            with self.connect(**login) as connection:
                return [attempt(connection, statement) for statement in statements]

        return await asyncio.to_thread(work)

    async def refusal(self, **login):
        with pytest.raises(pymysql.MySQLError) as caught:
            await self.run(**login)
        return caught.value.args

    async def events_until(self, begin, last: Callable[[LogEvent], bool]):
        await eventually(lambda: any(map(last, self.sink.events[begin:])), seconds=PATIENCE_S)
        return self.sink.events[begin:]

    async def mark(self):
        """Return the number of events, once all earlier sessions have ended."""

        def count(kind):
            return sum(each.kind is kind for each in self.sink.events)

        begin = len(self.sink.events)
        await self.run(database="mysql")
        await self.events_until(begin, lambda each: each.kind is RecordKind.LOGOUT and each.database == "mysql")
        await eventually(lambda: count(RecordKind.LOGIN) == count(RecordKind.LOGOUT), seconds=PATIENCE_S)
        return len(self.sink.events)


def attempt(connection, statement):
    try:
        with connection.cursor() as cursor:
            cursor.execute(statement)
            return list(cursor.fetchall())
    except pymysql.MySQLError as error:
        return error


@asynccontextmanager
async def serving(binaries: MysqlBinaries, data: Path, number: int, **more) -> AsyncIterator[Server]:
    folder = name_socket_folder(data.with_name(f"run, {number}"))  # only an alias can name it
    port = allocate_port()
    sink = Sink(LogExport(audit=AUDIT))
    sessions = Sessions(folder / "sql")
    place = LocalSettings(name="test", addresses=("127.0.0.1",), port=port, sockets=str(folder))
    host = PluginHost(
        binaries, InstanceSetup(data=data, run=folder, place=place, account=None, logs=sink), folder, sessions
    )
    options = {
        **host.install(), "datadir": data, "socket": sessions.socket, "port": port, "bind_address": "127.0.0.1",
        "server_id": number, "gtid_mode": "ON", "enforce_gtid_consistency": "ON", "log_error": data / "errors.err",
        **more,
    }  # fmt: skip

    async def is_up():
        assert process.returncode is None, (data / "errors.err").read_text()
        try:
            return await sessions.rows("select 1")
        except ServerDied:
            return False

    earlier_pods = []
    async with host.serve(ClusterTerms(adjusts_appliers=lambda: not earlier_pods)):
        process = await asyncio.create_subprocess_exec(
            binaries.path("mysqld"), *PLAIN, *(f"--{name}={value}" for name, value in options.items()),
            env={**os.environ, **host.environment}, pass_fds=alias_descriptors(),
        )  # fmt: skip
        try:
            await eventually(is_up, seconds=PATIENCE_S)
            await host.require_loaded()
            yield Server(host, sessions, sink, port, earlier_pods)
        finally:
            await sessions.aclose()
            if process.returncode is None:
                process.kill()
            await process.wait()


@pytest.fixture(scope="module")
def directories(mysql_binaries):
    with tempfile.TemporaryDirectory() as name:
        source, replica, script = (Path(name, each) for each in ("source", "replica", "first.sql"))
        script.write_text(ACCOUNTS.replace("; ", ";\n"))
        first = ["--initialize-insecure", f"--datadir={source}", f"--init-file={script}"]
        subprocess.run([mysql_binaries.path("mysqld"), *PLAIN, *first], check=True, capture_output=True, timeout=300)
        (source / "auto.cnf").unlink()
        shutil.copytree(source, replica)
        yield source, replica


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def source(mysql_binaries, directories):
    async with serving(mysql_binaries, directories[0], 1) as server:
        yield server


@pytest_asyncio.fixture(loop_scope="module")
async def database(source, request):
    """Return a new database with three tables. `bare` has no key, and `vacant` neither a key nor rows."""
    name = request.node.name.removeprefix("test_")[:60]
    done = await source.run(
        f"create database `{name}`", f"use `{name}`",
        "create table keyed (k int primary key, v int, ts timestamp null)",
        "insert into keyed (k, v) values (1, null), (2, 7)", "create table bare select v from keyed",
        "create table vacant like bare", TRIGGER.format("bare"), TRIGGER.format("vacant"),
    )  # fmt: skip
    assert not any(done)
    return name


def refused(outcome, words=""):
    return isinstance(outcome, pymysql.NotSupportedError) and "Borealis" in outcome.args[1] and words in outcome.args[1]


async def test_mysqld_shuts_down_without_an_error(mysql_binaries, directories):
    data = shutil.copytree(directories[1], directories[1].with_name("stopped"), ignore=shutil.ignore_patterns("*.err"))
    log = data / "errors.err"
    async with serving(mysql_binaries, data, 3, skip_replica_start="ON") as server:
        await server.run("shutdown")
        await eventually(lambda: "MySQL Server - end" in log.read_text(), log.read_text, seconds=PATIENCE_S)
    assert "[ERROR]" not in log.read_text()


# --- refusals ---------------------------------------------------------------------------------------------------------

NUMBERING = "alter table bare add id int auto_increment primary key"


async def test_each_cause_is_refused(source, database):
    causes = {
        NUMBERING: "no primary key",
        "alter table bare modify v int auto_increment unique": "no primary key",
        "alter table counted modify k int, add id serial": "counter of the column k",
        "alter table keyed add c int default (connection_id())": "CONNECTION_ID()",
        "alter table keyed add c date as (date(ts)) stored": "time zone",
        "alter table counted modify d timestamp": "a present column or check",
        "alter table checked modify d timestamp": "a present column or check",
        "create table c (ts timestamp, CHECK (hour(ts) > 7))": "time zone",
        "create table c (v int, c blob as (aes_encrypt(v, 'key')) Stored)": "AES_ENCRYPT()",
        "create event e on schedule every connection_id() day do select 1": "schedule",
        "set @a = 1, @@session.DIV_precision_increment = 9": "CAST",
        "set default_week_format = 3": "WEEK(day, 3)",
        "select /*+ SET_VAR(div_precision_increment = 0) */ * from keyed": "CAST",
    }
    done = await source.run(
        "create table counted (k int auto_increment key, d datetime, c char(9) as (date_format(d, '%Y')) stored)",
        "create table checked (d datetime check (concat('it''s', d) <> ''))", "insert into counted () values ()",
        *causes, "set insert_id = 5", "alter table keyed add id serial", "select * from bare", database=database,
    )  # fmt: skip
    assert [
        (each, outcome) for each, outcome in zip(causes, done[3:], strict=False) if not refused(outcome, causes[each])
    ] == []
    assert refused(done[-2], "insert_id")
    assert done[-1] == [(None,), (7,)]


async def test_no_disguise_helps(source, database):
    plain = [
        f"ALTER /* x */ TABLE `{database}` . `bare` -- y\n ADD COLUMN (`id` INT /*!80000AUTO_INCREMENT*/ KEY)",
        "/*!50000 alter table bare add id int */ /*!99999 ' */ auto_increment key /*!99999 ' */",
        f"prepare s from '{NUMBERING}'", "execute s",
        f"create procedure p() begin set password for watched = 'pw'; {NUMBERING}; end", "call p()",
        "create procedure q() set @a = 1, div_precision_increment = 9", "call q()",
        "set sql_mode = 'NO_BACKSLASH_ESCAPES,ANSI_QUOTES'",
        r"""alter table "bare" add id int comment '\' auto_increment key""",
    ]  # fmt: skip
    done = await source.run(*plain, database=database)
    assert [refused(each) for each in done] == [True, True, *[False, True] * 4], done
    await source.run("create table `表` select * from bare", TRIGGER.format("表"), database=database)
    in_sjis = "alter table `表` add id int comment '表' auto_increment key".encode(
        "sjis"
    )  # its second byte is a backslash
    assert refused((await source.run("set names sjis", in_sjis, database=database))[1], "no primary key")

    def send_several():
        with source.connect(database=database, client_flag=CLIENT.MULTI_STATEMENTS) as connection:
            connection.query(f"select 1; {NUMBERING}; select 2")
            connection.next_result()

    with pytest.raises(pymysql.NotSupportedError, match="no primary key"):
        await asyncio.to_thread(send_several)


async def test_a_statement_that_was_prepared_by_the_protocol_is_refused_when_it_runs(source, database):
    def prepare_and_execute():
        with source.connect(database=database) as connection:
            connection._execute_command(COMMAND.COM_STMT_PREPARE, NUMBERING)
            number = connection._read_packet().get_all_data()[1:5]
            connection._execute_command(COMMAND.COM_STMT_EXECUTE, number + b"\0\1\0\0\0")
            connection._read_packet()

    with pytest.raises(pymysql.NotSupportedError, match="no primary key"):
        await asyncio.to_thread(prepare_and_execute)


async def test_only_the_statements_of_a_dump_do_nothing(source):
    first, second = (f"{digit * 8}-1111-1111-1111-111111111111" for digit in "1a")
    off = "SET @@SESSION.SQL_LOG_BIN= 0"
    on = "SET @@SESSION.SQL_LOG_BIN = @MYSQLDUMP_TEMP_LOG_BIN"
    purged = [f"SET @@GLOBAL.GTID_PURGED={plus}'{first}:1-5,\n{second}:tag:7';" for plus in ("/*!80000 '+'*/ ", "")]
    await source.run("create user loader identified by 'pw'")
    done = await source.run(off, "show warnings", *purged, "select @@sql_log_bin, @@gtid_purged", on, user="loader")
    assert "rewritten to 'DO 0'" in done.pop(1)[0][2]
    assert done == [[], [], [], [(1, "")], []]
    others = ["set sql_log_bin = 0", f"{off}, @a = 1", f"{off}; do 1", f"{purged[0]} do 1", f"{off}0"]
    done = await source.run(*others, user="loader", client_flag=CLIENT.MULTI_STATEMENTS)
    assert [each.args[0] for each in done] == [1227] * len(others)


async def test_the_agent_never_reads_a_view(source, database):
    done = await source.run(
        "create function f() returns int deterministic sql security invoker "
        "begin insert into vacant values (1); return 1; end",
        "create sql security invoker view seen as select v from bare where f()", NUMBERING.replace("bare", "seen"),
        "select * from vacant", database=database,
    )  # fmt: skip
    assert (done[2].args[0], done[3]) == (1347, [])  # mysqld's own: it is no table


async def test_a_scheduled_event_is_refused_too(source, database):
    begin = await source.mark()
    await source.run(f"create event e on schedule at now() do {NUMBERING}", database=database)
    events = await source.events_until(begin, lambda each: each.message == "ALTER TABLE failed with error 1235")
    failed = next(each for each in events if "failed" in each.message)
    assert (failed.role, failed.identity, failed.database) == ("app", "event scheduler", database)


async def test_harmless_statements_run(source, database):
    done = await source.run(
        "alter table keyed modify v bigint auto_increment unique", "alter table keyed change v w int auto_increment",
        "alter table vacant add id int auto_increment primary key", "alter table bare auto_increment = 5",
        r"alter table bare add c int comment 'it\'s auto_increment' /*!99999 auto_increment */ # serial",
        "alter table keyed add gone int as (ts is null) stored, add at datetime(6) default (now(6))",
        "alter table keyed add later timestamp null, add check (later > ts)",
        "create temporary table t select * from bare", "alter table t add id serial",
        "set div_precision_increment = default, block_encryption_mode = 'aes-256-cbc', @default_week_format = 3",
        "lock tables keyed write", "alter table keyed modify w bigint auto_increment", database=database,
    )  # fmt: skip
    assert done == [[]] * len(done)


async def test_an_empty_table_stays_empty_until_it_is_altered(source, database):
    alter = "alter table vacant add id int auto_increment primary key"
    waits = "select 1 from performance_schema.metadata_locks where lock_type = %s and lock_status = 'PENDING'"
    with await asyncio.to_thread(source.connect, database=database) as other:
        for statement in ("begin", "insert into vacant values (1)"):
            await asyncio.to_thread(other.query, statement)
        altering = asyncio.create_task(source.run(alter, database=database))
        await eventually(lambda: source.sessions.rows(waits, ("SHARED_READ_ONLY",)), seconds=PATIENCE_S)
        await asyncio.to_thread(other.commit)  # after the agent has first seen the table empty
        assert refused((await altering)[0], "no primary key")
    failed = await source.run(
        "delete from vacant", f"{alter}, add v int", "insert into vacant values (1)", database=database
    )
    assert (failed[1].args[0], failed[2]) == (1060, [])  # the lock ends with a statement that never asks for the table


async def test_no_row_arrives_between_the_answer_and_the_statement(source, database):
    waits = "select 1 from performance_schema.metadata_locks where object_type = %s and lock_status = 'PENDING'"
    async with source.sessions.open() as session:
        await session.rows("lock instance for backup")  # it delays DDL before that asks for its table
        altering = asyncio.create_task(source.run(NUMBERING.replace("bare", "vacant"), database=database))
        await eventually(lambda: source.sessions.rows(waits, ("BACKUP LOCK",)), seconds=PATIENCE_S)
        inserting = asyncio.create_task(source.run("insert into vacant (v, id) values (1, 5)", database=database))
        await eventually(lambda: source.sessions.rows(waits, ("TABLE",)), seconds=PATIENCE_S)
        await session.rows("unlock instance")
    assert (await altering, await inserting) == ([[]], [[]])


async def test_without_the_agent_no_vetted_statement_runs(source, database):
    address = source.sessions.socket.with_name("ddl")
    away = address.rename(address.with_name("away"))
    try:
        done = await source.run("alter table keyed add c int", "select count(*) from keyed", database=database)
    finally:
        away.rename(address)
    assert refused(done[0], "has not answered")
    assert done[1] == [(2,)]


# --- logins -----------------------------------------------------------------------------------------------------------


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def admission(source):
    async def check(ticket, role, token):
        if token != TOKEN:
            return LoginAttempt(role=role, refusal=Refusal.EXPIRED, message="get a new one")
        source.sink.identities[ticket] = str(ANN)
        return LoginAttempt(role=role, identity=ANN)

    async def answer(reader, writer):
        await answer_token_checks(reader, writer, check)
        writer.close()

    by_token = "identified with AWSAuthenticationPlugin as 'RDS'"
    assert not any(await source.run(f"create user web {by_token}, unmapped {by_token}, mapped identified by 'pw'"))
    async with await asyncio.start_server(answer, "127.0.0.1", 0) as checker:
        admission = Admission(token_roles=("mapped", "web"), check_port=checker.sockets[0].getsockname()[1])
        source.host.admit(admission)
        yield admission


async def test_a_token_lets_in_and_its_identity_is_recorded(source, admission):
    begin = await source.mark()
    assert await source.run("select current_user()", user="web", password=TOKEN) == [[("web@%",)]]
    events = await source.events_until(begin, lambda each: each.kind is RecordKind.LOGOUT)
    assert [each.kind for each in events] == ["login", "statement", "logout"]
    assert {(each.role, each.identity, each.client, each.session) for each in events} == {
        ("web", str(ANN), "127.0.0.1", events[0].session)
    }


async def test_who_is_kept_out(source, admission):
    plaintext = list[int]()
    begin = await source.mark()
    source.host.admit(replace(admission, on_plaintext=plaintext.append))
    assert (await source.refusal(user="web", password="stale"))[0] == 1045
    assert (await source.refusal(user="unmapped", password=TOKEN))[0] == 1045
    assert await source.refusal(user="mapped") == await source.refusal(user="mapped", password="wrong")
    assert (await source.refusal(user="web", password=TOKEN, tls=False))[0] == 3159
    source.host.admit(replace(admission, check_port=0, on_plaintext=plaintext.append))
    assert (await source.refusal(user="web", password=TOKEN))[0] == 1045
    source.host.admit(Admission(on_plaintext=plaintext.append))
    assert await source.run(user="mapped") == []
    events = await source.events_until(begin, lambda each: each.kind is RecordKind.LOGOUT)
    source.host.admit(admission)
    assert [(each.role, each.message) for each in events if each.kind is RecordKind.LOGIN_FAILED] == [
        ("web", "access denied (error 1045): token refused (expired): get a new one"),
        ("unmapped", "access denied (error 1045): no entry of spec.iam.roleMappings names this role"),
        ("mapped", "access denied (error 1045): this role takes only tokens"),
        ("mapped", "access denied (error 1045)"),
        ("web", "TLS is required (error 3159)"),
        ("web", "access denied (error 1045): tokens cannot be checked on this instance"),
    ]
    assert plaintext == [1]


async def test_each_barred_role_has_a_remedy_that_works(source, admission):
    await source.run("create user closed@'10.%' identified by 'pw' account lock")
    barred = await source.host.find_barred_roles(["web", "closed", "missing"])
    assert set(barred) == {"closed", "missing"}
    assert not any(await source.run(*barred.values()))
    assert await source.host.find_barred_roles(["web", "closed", "missing"]) == {}


# --- audit ------------------------------------------------------------------------------------------------------------


async def test_statements_are_recorded_by_class_and_role(source, database):
    begin = await source.mark()
    await source.run("select * from keyed", "create procedure p() delete from vacant", database=database)
    await source.sessions.rows(f"select * from `{database}`.keyed")
    await source.sessions.rows(f"drop table `{database}`.bare")
    await source.run(
        "show tables", "set @a = 'select'", "set @a = (select 1)", "insert into vacant table vacant limit 0",
        "call p()", "prepare s from 'select 2'", "execute s", "drop table nothing",
        "create user u identified by 'hush'",
        "create procedure q() alter user u identified by 'hush'", "call q()",
        f"do '{'é' * 140_000}', (select 1)",
        user="watched", database=database,
    )  # fmt: skip
    events = await source.events_until(begin, lambda each: (each.kind, each.role) == (RecordKind.LOGOUT, "watched"))
    statements = [each for each in events if each.kind is RecordKind.STATEMENT]
    assert [(each.identity, each.statement_class, each.message) for each in statements[:2]] == [
        ("app", "ddl", "CREATE PROCEDURE"), ("borealis agent", "ddl", "DROP TABLE"),
    ]  # fmt: skip
    assert [f"{each.statement_class} {each.message}" for each in statements[2:]] == [
        "read SET", "write INSERT", "read INSERT", "function CALL", "write DELETE", "read SELECT", "ddl DROP TABLE",
        "ddl DROP TABLE failed with error 1051", "role CREATE USER", "ddl CREATE PROCEDURE", "function CALL",
        "role ALTER USER", "function DO", "read DO",
    ]  # fmt: skip
    assert {(each.role, each.identity, each.database) for each in statements[2:]} == {("watched", "watched", database)}
    assert (statements[6].statement, statements[-1].truncated, statements[-3].truncated) == (
        "delete from vacant",
        True,
        False,
    )
    assert "hush" not in repr(events)


async def test_each_series_records_the_grant_of_a_role(source, database):
    begin = await source.mark()
    await source.run("create role r, s", "grant r to s", "revoke r from s", user="watched", database=database)
    events = await source.events_until(begin, lambda each: (each.kind, each.role) == (RecordKind.LOGOUT, "watched"))
    recorded = [each.message for each in events if each.statement_class == "role"]
    assert recorded == ["CREATE ROLE", "GRANT ROLE", "REVOKE ROLE"]


async def test_a_replica_applies_all_that_was_allowed_and_records_none_of_it(
    source, admission, mysql_binaries, directories
):
    async with source.sessions.open(logged=True) as session:  # the agent is not vetted, and the applier is not either
        for statement in (
            "create database own",
            "create table own.bare select 1 v",
            NUMBERING.replace("bare", "own.bare"),
        ):
            await session.rows(statement)
    [(done,)] = await source.sessions.rows("select @@gtid_executed")
    schemas = await source.sessions.rows("select table_schema from information_schema.tables where table_name = 'bare'")
    tables = [f"`{name}`.{table}" for (name,) in schemas for table in ("keyed", "bare", "vacant")]
    checksum = f"checksum table {', '.join(tables)}"
    with ExitStack() as stack:
        async with serving(mysql_binaries, directories[1], 2) as replica:
            await replica.sessions.rows(
                "change replication source to source_host = '127.0.0.1', source_port = %s, source_user = 'app', "
                "source_password = 'pw', source_ssl = 1, source_auto_position = 1, require_row_format = 1",
                (source.port,),
            )  # fmt: skip
            await replica.sessions.rows("start replica")
            assert await replica.sessions.rows("select wait_for_executed_gtid_set(%s, %s)", (done, PATIENCE_S)) == [
                (0,)
            ]
            assert await replica.sessions.rows(checksum) == await source.sessions.rows(checksum)
            await replica.sessions.rows("install plugin mysql_no_login soname 'mysql_no_login.so'")
            stack.callback((await asyncio.to_thread(replica.connect)).close)
        assert [(each.kind, each.message) for each in replica.sink.events] == [
            ("login", "connection authorized by password, with TLS"), ("logout", "MySQL has ended"),
        ]  # fmt: skip
