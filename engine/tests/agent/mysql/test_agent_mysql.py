"""What only MySQL needs, on one volume: the master user's rights, equal copies, and state that a replica lacks.

The tests run in order. Each leaves a writer and a reader that are equal.
"""

import asyncio
import json
import ssl
from contextlib import aclosing
from dataclasses import dataclass, replace

import pytest
import pytest_asyncio
from borealis_engine.contract import names
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import WRITING, DatabaseSpec, Role
from borealis_engine.engines.mysql import settings
from borealis_engine.engines.mysql.sql.session import Sessions
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import DEADLINE_S, POLL_S, Agent, ask
from borealis_engine.testing.authority import SERVER
from borealis_engine.testing.clones import revise
from borealis_engine.testing.forked import ENV_CONSTANTS
from borealis_engine.testing.waiting import eventually

from ..tables import require_equal

pytestmark = [pytest.mark.engine("mysql"), pytest.mark.asyncio(loop_scope="module")]
MIB = 1 << 20
SPEC = DatabaseSpec(master_username="app", master_password="a password", database_name="app", digest="d")
PARAMETERS = {"borealis_compare_seconds": "1", "time_zone": "Europe/Berlin", "max_conections": "9"}
CONSTANTS = {
    "engines.mysql.log.applier.RETRY_S": 0.5,
    "engines.mysql.log.applier.PATIENCE_S": 1.0,
    "instance.agent.writer.provision.EVERY_S": 0.5,
}
AROUND_THE_VOLUME = (
    "set sql_log_bin = 0", "set global sync_binlog = 0", "set binlog_row_image = 'minimal'", "stop replica",
    "reset binary logs and gtids", "purge binary logs before now()", "install plugin clone soname 'mysql_clone.so'",
    "set gtid_next = 'b04ea115-0000-4000-8000-000000000002:1'", "update mysql.user set Super_priv = 'Y'",
    "delete from mysql.borealis_state", "drop procedure mysql.rds_kill", "grant super on *.* to app",
    "grant borealis_admin@localhost to app", "grant borealis_master@localhost to app", "shutdown",
    "alter user borealis_admin@localhost account lock", "create tablespace other", "select 1 into outfile 'x'",
    "create definer = borealis_admin@localhost procedure p() do 0", "create table m(i int) engine = blackhole",
    "create table m(i int) engine = csv", "create table d(i int) data directory = '/tmp'",
)  # fmt: skip


@dataclass
class Pods:
    writer: Agent
    reader: Agent
    maker: Agent
    variables: dict[str, str]

    async def follows(self):
        end = (await self.writer.status()).durable_lsn
        await self.reader.until(lambda status: status.ready and status.replay_lsn >= end)

    async def require_equal(self):
        await self.follows()  # fails if the reader has ended, which the comparison would leave out
        await require_equal((self.writer, self.reader), SPEC)

    async def tune(self, **parameters):
        assert await self.writer.put(names.SETTINGS, Settings(parameters=PARAMETERS | parameters).to_json()) == 200
        return await self.writer.status()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def shared_pods(shared_folder):
    nodes = StorageNodes(shared_folder, lease_s=6.0)
    nodes.config = replace(nodes.config, replay_target=0.2)
    agents = [Agent(nodes, shared_folder, 0), Agent(nodes, shared_folder, 1)]
    maker = Agent(nodes, shared_folder, 2, program="materializer")
    async with nodes:
        variables = {
            names.ENV_SERVER_TLS_DIR: str(nodes.certificates[SERVER]), ENV_CONSTANTS: json.dumps(CONSTANTS),
            names.ENV_SETTINGS: Settings(parameters=PARAMETERS).to_json(),
        }  # fmt: skip
        try:
            await asyncio.gather(*(agent.start(variables) for agent in agents))
            await agents[0].lead(SPEC)
            yield Pods(*agents, maker, variables)
        finally:
            await asyncio.gather(*(agent.kill() for agent in (*agents, maker)))


@pytest_asyncio.fixture(loop_scope="module")
async def pods(shared_pods):
    await ask(shared_pods.writer, SPEC, "drop table if exists t", "create table t(i int primary key, s longtext)")
    await shared_pods.follows()
    yield shared_pods
    await shared_pods.require_equal()
    assert '"trace"' not in shared_pods.writer.log() + shared_pods.reader.log()


def open_as_agent(agent):
    return Sessions(agent.directory / f"run-{agent.number}" / "mysql" / "sql")


async def as_agent(agent, *statements):
    """Run statements as Borealis's superuser, behind the log's back."""
    async with aclosing(open_as_agent(agent)) as sessions:
        return [await sessions.rows(statement) for statement in statements][-1]


async def until_rows(agent, query, wanted):
    async def has_rows():
        return await ask(agent, SPEC, query) == wanted

    await eventually(has_rows, query, seconds=DEADLINE_S, every=POLL_S)


async def test_clients_get_tls_utf8mb4_and_time_zones(pods):
    tls = ssl.create_default_context(cafile=pods.writer.nodes.certificates[SERVER] / "ca.crt")
    tls.check_hostname = False
    query = """
        select @@collation_database, cast(from_unixtime(3600) as char), variable_value
        from performance_schema.session_status where variable_name = 'Ssl_version'
    """
    for agent in (pods.writer, pods.reader):
        async with await agent.connect(SPEC, ssl=tls) as client:
            found = await (await client.execute(query)).fetchall()
        assert found == [("utf8mb4_0900_ai_ci", "1970-01-01 02:00:00", "TLSv1.3")]
        assert await ask(agent, SPEC, "select left(md5('a'), 4), left(sha1('a'), 4)") == [("0cc1", "86f7")]
        assert "did you mean max_connections" in (await agent.status()).refused["max_conections"]
    with pytest.raises(pods.reader.dialect.read_only_error):
        await ask(pods.reader, SPEC, "insert into t values (1, '')")


async def test_the_master_user_cannot_get_around_the_volume(pods, dialect):
    [(own,)] = await as_agent(
        pods.writer, "select min(id) from performance_schema.processlist where user = 'borealis_admin'"
    )
    async with await pods.writer.connect(SPEC) as client:
        for statement in (*AROUND_THE_VOLUME, f"kill {own}", f"call mysql.rds_kill({own})"):
            with pytest.raises(dialect.error, match=r"denied|disabled|not owner|no client|secure-file-priv|privilege"):
                await client.execute(statement)
    with pytest.raises(dialect.error, match="Access denied"):
        await pods.writer.connect(replace(SPEC, master_username=names.SUPERUSER, master_password=""))


async def test_the_master_user_manages_others_and_is_restored(pods, dialect):
    web = replace(SPEC, master_username="web", master_password="its own")
    await ask(pods.writer, SPEC, "create user web identified by 'its own'", "grant select, update on *.* to web")
    async with await pods.writer.connect(web) as client:
        with pytest.raises(dialect.error, match="denied"):
            await client.execute("update mysql.user set Super_priv = 'Y'")
        [(session,)] = await (await client.execute(dialect.session)).fetchall()
        await ask(pods.writer, SPEC, f"call mysql.rds_kill({session})")
        with pytest.raises(dialect.connection_error):
            await client.execute("select 1")
    await ask(pods.writer, SPEC, "drop user app")
    await pods.writer.until(lambda _: "in effect again" in pods.writer.log())
    async with asyncio.timeout(DEADLINE_S):
        while not await as_agent(pods.writer, "select 1 from mysql.user where user = 'app' and account_locked = 'N'"):  # noqa: ASYNC110
            await asyncio.sleep(POLL_S)
    await ask(pods.writer, SPEC, "insert into t values (1, '')")


async def test_parameters_are_tried_and_a_transaction_beyond_the_limit_is_refused(pods, dialect):
    wrong = {"innodb_io_capacity": "much", "sync_binlog": "0"}
    status = await pods.tune(
        max_binlog_cache_size="24M", back_log="77", collation_server="utf8mb4_bin", temptable_max_mmap="1G", **wrong
    )
    assert (set(status.refused), status.pending_restart) == ({*wrong, "max_conections"}, ("back_log",))
    assert await ask(pods.writer, SPEC, "select @@temptable_max_mmap") == [(0,)]
    in_force = "select @@max_binlog_cache_size, @@global.collation_server"
    assert await ask(pods.writer, SPEC, in_force) == [(24 * MIB, "utf8mb4_bin")]
    await ask(pods.writer, SPEC, f"insert into t values (1, repeat('x', {20 * MIB}))")  # more than one packet
    with pytest.raises(dialect.error, match="max_binlog_cache_size"):
        await ask(pods.writer, SPEC, f"insert into t select i, repeat('x', {MIB}) from {dialect.series(2, 40)}")
    assert (await pods.tune()).pending_restart == ()
    assert await ask(pods.writer, SPEC, in_force) == [(2 << 30, "utf8mb4_0900_ai_ci")]


async def test_a_refused_value_keeps_the_last_accepted_one(pods):
    good = PARAMETERS | {"innodb_io_capacity": "321", "time_zone": "+02:00"}
    await pods.tune(**good)
    wrong = {"innodb_io_capacity": "much", "time_zone": "Mars/Olympus"}
    assert await pods.writer.put(names.SETTINGS, Settings(parameters=good | wrong, fallbacks=good).to_json()) == 200
    refused = (await pods.writer.status()).refused
    assert [refused[name].endswith(f"(it remains {good[name]})") for name in wrong] == [True, True]
    assert await as_agent(pods.writer, "select @@innodb_io_capacity, @@global.time_zone") == [(321, "+02:00")]
    await pods.tune()


async def test_parameters_mean_the_same_on_a_running_server_and_at_a_start(pods):
    rounded = {"max_allowed_packet": "100000000", "max_user_connections": "2"}
    status = await pods.tune(time_zone="Mars/Olympus", **rounded, authentication_policy="none_such")
    assert set(status.refused) == {"time_zone", "authentication_policy", "max_conections"}
    assert "--authentication-policy" in status.refused["authentication_policy"]  # found by the trial, and not by SET
    in_force = await as_agent(pods.writer, "select @@global.time_zone, @@global.max_allowed_packet")
    assert in_force == [("SYSTEM", 99999744)]
    async with aclosing(open_as_agent(pods.writer)) as sessions:
        await sessions.reserve(3)
    await pods.tune()


async def test_a_reader_applies_a_transaction_above_its_own_limit(pods, dialect):
    lower = Settings(parameters=PARAMETERS | {"max_binlog_cache_size": "1M"})
    assert await pods.reader.put(names.SETTINGS, lower.to_json()) == 200
    await ask(pods.writer, SPEC, f"insert into t select i, repeat('x', 100000) from {dialect.series(1, 30)}")
    await pods.follows()
    assert await ask(pods.reader, SPEC, "select @@max_binlog_cache_size > 1 << 40") == [(1,)]
    assert await pods.reader.put(names.SETTINGS, Settings(parameters=PARAMETERS).to_json()) == 200


async def test_other_rows_are_noticed_and_a_transaction_that_fails_is_never_skipped(pods):
    writer = pods.writer
    reader = pods.reader
    await ask(writer, SPEC, "insert into t values (1, 'one'), (2, 'two')")
    await pods.follows()
    assert (await reader.until(lambda status: status.compared_at > 0)).differing == ()
    behind_its_back = ("set global super_read_only = off", "{}", "set global super_read_only = on")
    await as_agent(reader, *(each.format("delete from app.t where i = 2") for each in behind_its_back))
    await reader.until(lambda status: status.differing == ("app.t",))
    await ask(writer, SPEC, "update t set s = 'secret' where i = 2", "insert into t values (3, 'three')")
    status = await reader.until(lambda status: bool(status.replay_error) and not status.ready)
    assert "fails with error 1032" in status.replay_error
    assert "borealis_instance_replay_stopped 1.0" in (await reader.probe("/metrics"))[1]
    assert await ask(reader, SPEC, "select i from t") == [(1,)]
    await as_agent(reader, *(each.format("insert into app.t values (2, 'two')") for each in behind_its_back))
    await reader.until(lambda status: status.ready and not status.replay_error and not status.differing)


@pytest.mark.parametrize(
    ("holds", "needs"),
    [("select * from t for share", "update t set s = 'new'"), ("select * from t", "alter table t add n int")],
    ids=["row", "table"],
)
async def test_a_client_that_blocks_replay_is_ended_and_no_other(pods, dialect, holds, needs):
    await ask(pods.writer, SPEC, "insert into t values (1, 'old')")
    await pods.follows()
    async with await pods.reader.connect(SPEC) as blocker, await pods.reader.connect(SPEC) as other:
        await blocker.execute("begin")
        await blocker.execute(holds)
        await ask(pods.writer, SPEC, needs)
        await pods.follows()
        await other.execute("select 1")
        with pytest.raises(dialect.connection_error):
            await blocker.execute("select 1")


async def test_the_writer_slows_down_for_a_slow_reader_and_no_longer(pods):
    async with await pods.writer.connect(SPEC) as client, asyncio.timeout(DEADLINE_S):
        for delay_us, said in ((200_000, "commits are slowed down"), (0, "no longer slowed down")):
            await as_agent(pods.reader, f"set global binlog_group_commit_sync_delay = {delay_us}")
            while said not in pods.writer.log():
                await client.execute("replace into t values (1, concat(uuid(), repeat('x', 4000)))")
                await asyncio.sleep(POLL_S / 2)


async def test_tables_that_lack_pages_are_renamed_and_all_survives_images_and_a_failover(pods, dialect):
    writer = pods.writer
    reader = pods.reader
    maker = pods.maker
    hasty = {names.ENV_HASTY_IMAGES: "true", names.ENV_COMPARE_IMAGES: "true"}
    await pods.tune(borealis_compare_seconds="0")  # a comparison would fetch all pages
    await revise(writer.nodes, writer, reader, copy_on_write=True)  # and so would the background
    await maker.start(hasty)
    for name, form in (("a", ""), ("b", "row_format = compressed"), ("c", "compression = 'zlib'")):
        rows = f"select i, repeat(sha2(concat(i, '{name}'), 256), 8) from {dialect.series(1, 4000)}"
        await ask(writer, SPEC, f"create table {name}(i int primary key, s text) {form}", f"insert into {name} {rows}")
    await ask(writer, SPEC, *dialect.prepare("p", "insert into t values (9, 'prepared')"))
    for name, state in (("runs", "enable"), ("rests", "disable")):
        await ask(writer, SPEC, f"create event {name} on schedule every 1 day {state} do do 0")
    await until_rows(writer, "select name from mysql.borealis_events", [("runs",)])
    await maker.make_image(writer, SPEC)
    for agent, variables in ((maker, hasty), (reader, pods.variables)):
        await agent.kill()
        await agent.start(variables)
    assert (await reader.ready(Role.READER)).missing_pages > 0
    await ask(
        writer, SPEC, "rename table a to was_a, b to a", "create table b like c", "update c set s = '' where i < 9"
    )
    await maker.make_image(writer, SPEC)
    await maker.kill()
    await pods.require_equal()

    async with await reader.connect(SPEC) as blocker:
        await blocker.execute("flush tables with read lock")
        await writer.kill()
        await reader.take_over()
    pods.writer = reader
    pods.reader = writer
    await writer.start(pods.variables)  # from the image with the renamed files
    await ask(reader, SPEC, dialect.finish_prepared("p", "commit"))
    events = "select event_name, definer from information_schema.events where status = 'ENABLED'"
    await until_rows(reader, events, [("runs", "app@%")])
    await pods.follows()
    assert await ask(writer, SPEC, "select i from t") == [(9,)]
    assert "differs" not in maker.log()


async def test_a_transaction_that_would_fill_the_volume_is_cancelled_before_its_commit(pods, dialect):
    writer = pods.writer
    nodes = pods.writer.nodes
    epoch = (await writer.status()).epoch
    for number in range(6):
        await nodes.hold(number, (await nodes.status(number)).bytes_used + 200 * MIB)
    with pytest.raises((dialect.cancelled_error, dialect.connection_error)):
        await ask(writer, SPEC, f"insert into t select i, repeat('x', 100000) from {dialect.series(1, 9000)}")
    for number in range(6):
        await nodes.hold(number, (await nodes.status(number)).bytes_used + 64 * MIB)
    await writer.until(lambda status: "enlarge" in status.full)
    await until_rows(writer, "select @@read_only", [(1,)])
    with pytest.raises(dialect.read_only_error):
        await ask(writer, SPEC, "insert into t values (1, '')")
    for number in range(6):
        await nodes.hold(number, 8192 * MIB)
    assert (await writer.until(lambda status: not status.full)).epoch == epoch
    await ask(writer, SPEC, "insert into t values (1, '')")


async def test_a_server_whose_commits_do_not_wait_never_lets_a_user_write(shared_pods):
    writer = shared_pods.writer
    reader = shared_pods.reader
    await reader.kill()
    await reader.start(
        {
            ENV_CONSTANTS: json.dumps(
                {"engines.mysql.settings.REPLICATION": {**settings.REPLICATION, "sync_binlog": "0"}}
            )
        }
    )
    await reader.ready(Role.READER)
    assert await writer.post(names.RESIGN) == 202
    await writer.until(lambda status: status.role is not Role.WRITER)
    assert await reader.post(names.PROMOTE) == 202
    status = await reader.until(lambda status: WRITING in status.faults or status.role is Role.WRITER)
    assert "without waiting for the volume" in status.faults[WRITING]
