"""A real PgBouncer under its supervisor, in front of two real agents. All tests share them."""

import asyncio
import itertools
import shutil
import signal
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

import psycopg
import pytest
import pytest_asyncio
from borealis_engine.contract import names, proxy
from borealis_engine.contract.proxy import PROXY_ROLE
from borealis_engine.engines.postgres.sql.proxy_role import LOOKUP
from borealis_engine.service.host.process import end_all_in
from borealis_engine.service.host.signals import signal_all
from borealis_engine.testing import make_certificates
from borealis_engine.testing.authority import HOST, SERVER
from borealis_engine.testing.openssl import ED25519, make_chain
from borealis_engine.testing.programs import find_programs
from borealis_engine.testing.waiting import eventually
from psycopg.rows import TupleRow

from .proxied import DEADLINE_S, SPEC, ProxiedCluster, Writes, ask, connect, run_proxied, serve_in_turn

pytestmark = [
    pytest.mark.postgres,
    pytest.mark.engine("postgresql"),
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.long,
]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(shared_folder: Path) -> AsyncIterator[ProxiedCluster]:
    find_programs("pgbouncer")
    async with run_proxied(shared_folder) as cluster:
        yield cluster


async def test_a_role_reaches_every_database_by_its_password(cluster: ProxiedCluster) -> None:
    address = cluster.pod.address
    await ask(address, "create role app login password 'p'", "create database other")
    found = await ask(address, "select current_user, current_database()", user="app", password="p", dbname="other")
    assert found == [("app", "other")]
    await ask(address, "alter role app password 'q'")
    with pytest.raises(psycopg.OperationalError, match="authentication failed"):
        await ask(address, "select", user="app", password="p")
    assert await ask(address, "select 1", user="app", password="q") == [(1,)]


async def test_the_proxy_outlives_the_termination_of_its_own_sessions(cluster: ProxiedCluster) -> None:
    """Its role is no superuser, so pg_signal_backend reaches it."""
    address = cluster.pod.address
    end = f"select bool_and(pg_terminate_backend(pid, 5000)) from pg_stat_activity where usename = '{PROXY_ROLE}'"
    await ask(address, "create role later login password 'p'")
    later = partial(ask, address, user="later", password="p")
    async with Writes(address).running():
        for size in ("5MB", "6MB"):
            assert await later("select 1") == [(1,)]
            assert await ask(address, end) == [(True,)]
            await ask(address, f"alter role later set work_mem = '{size}'")  # the proxy's watch is disconnected now
            renewed = f"select 1 where current_setting('work_mem') = '{size}'"
            await eventually(partial(later, renewed), "the pool is not renewed", every=0.2)


async def test_odd_names_pass_and_those_that_are_no_utf8_end_nothing(cluster: ProxiedCluster) -> None:
    pod = cluster.pod
    odd = "Zoë O'Neil@shop.example"
    await ask(pod.address, f'create role "{odd}" login password \'ü "\'', f'create database "{odd}"')
    found = await ask(pod.address, "select current_user, current_database()", user=odd, password='ü "', dbname=odd)
    assert found == [(odd, odd)]
    login = "\0\3\0\0user\0Ma ster\0database\0café\0\0".encode("latin-1")
    answer, client = await asyncio.open_connection(pod.address, 5432)
    client.write((4 + len(login)).to_bytes(4) + login)
    assert await asyncio.wait_for(answer.read(1), DEADLINE_S) == b"R"  # it asks for the password, and has made a pool
    client.close()
    assert not (await pod.pause(1.0)).open  # it has listed the pools
    assert (await pod.call("POST", proxy.RESUME))[0] == 200
    assert await ask(pod.address, "select 1") == [(1,)]


@pytest.mark.parametrize("change", ["nologin", "valid until '2001-01-01'"])
async def test_a_barred_role_is_refused_although_its_pool_is_open(cluster: ProxiedCluster, change: str) -> None:
    address = cluster.pod.address
    role = change.split(maxsplit=1)[0] + "_role"
    await ask(address, f"create role {role} login password 'p'")
    assert await ask(address, "select 1", user=role, password="p") == [(1,)]
    await ask(address, f"alter role {role} {change}")
    with pytest.raises(psycopg.OperationalError, match="authentication failed"):
        await ask(address, "select", user=role, password="p")


async def test_own_roles_token_roles_and_the_console_are_closed(cluster: ProxiedCluster) -> None:
    await ask(cluster.pod.address, "create role by_token login password 'pr0xy'")
    for user, database in (
        (PROXY_ROLE, "app"), (PROXY_ROLE, "pgbouncer"), ("by_token", "app"), (names.SUPERUSER, "app"),
    ):  # fmt: skip
        with pytest.raises(psycopg.OperationalError, match=r"login rejected|no such user"):
            await ask(cluster.pod.address, "select", user=user, password=SPEC.proxy_password, dbname=database)


async def test_the_lookup_answers_only_the_proxy(cluster: ProxiedCluster) -> None:
    writer = cluster.writer
    lookup = f"select login from {LOOKUP}('Ma ster')"
    own = {"user": PROXY_ROLE, "password": SPEC.proxy_password, "dbname": "postgres"}
    assert await ask(writer.address, lookup, **own) == [("Ma ster",)]
    assert await ask(writer.address, lookup, dbname="postgres") == []
    if await ask(writer.address, "select current_setting('server_version_num')::int >= 160000") == [(True,)]:
        return  # CREATEROLE gives no right to the proxy's role
    assert await ask(writer.address, f"grant {PROXY_ROLE} to session_user", f"set role {PROXY_ROLE}", lookup,
                     dbname="postgres") == []  # fmt: skip
    await ask(writer.address, f"alter role {PROXY_ROLE} password 'mine'")
    async with await connect(writer.address, **{**own, "password": "mine"}) as session:
        assert await (await session.execute(lookup.encode())).fetchall() == []
        assert await writer.apply(replace(SPEC, digest="repaired")) == 200
        with pytest.raises(psycopg.OperationalError):
            await session.execute(lookup.encode())
    assert await ask(cluster.pod.address, "select 1") == [(1,)]


async def test_role_and_function_go_with_the_proxy(cluster: ProxiedCluster) -> None:
    left = f"select to_regrole('{PROXY_ROLE}'), to_regproc('{LOOKUP}')"
    assert await cluster.writer.apply(replace(SPEC, proxy_password="", digest="none")) == 200
    assert await ask(cluster.writer.address, left, dbname="postgres") == [(None, None)]
    assert await cluster.writer.apply(SPEC) == 200

    async def answer() -> list[TupleRow]:
        try:
            return await ask(cluster.pod.address, "select 1")
        except psycopg.OperationalError as error:
            if "server_login_retry" not in str(error):  # PgBouncer repeats the error of a login without its role
                raise
            return []

    assert await eventually(answer, seconds=10, every=0.05) == [(1,)]


async def test_tls_on_both_sides_and_a_renewed_certificate(cluster: ProxiedCluster, tmp_path: Path) -> None:
    pod = cluster.pod
    encrypted = "select ssl from pg_stat_ssl where pid = pg_backend_pid()"
    renewed = make_certificates(tmp_path, cluster_uid="renewed")[SERVER]
    async with await connect(pod.address, host=HOST, sslmode="verify-full", sslrootcert=f"{pod.shown}/ca.crt") as old:
        before = await pod.until(lambda status: True)
        shutil.copytree(renewed, pod.shown, dirs_exist_ok=True)
        await pod.until(lambda status: status.certificates != before.certificates)
        verified = {"host": HOST, "sslmode": "verify-full", "sslrootcert": f"{renewed}/ca.crt"}
        assert await ask(pod.address, encrypted, **verified) == [(True,)]
        assert await (await old.execute("select 1")).fetchall() == [(1,)]
    assert await ask(pod.address, encrypted, sslmode="disable") == [(True,)]
    await pod.configure(replace(pod.settings, tls_required=True))
    with pytest.raises(psycopg.OperationalError, match="SSL required"):
        await ask(pod.address, "select", sslmode="disable")
    await pod.configure(replace(pod.settings, authorities=(renewed / "ca.crt").read_text()))  # not the writer's
    await pod.until(lambda status: "certificate verify failed" in status.fault)
    await pod.configure(pod.settings)
    await pod.until(lambda status: not status.fault)


@asynccontextmanager
async def showing(cluster: ProxiedCluster, chain: Path) -> AsyncIterator[None]:
    """Have the instances show another certificate during the block."""
    mounted = cluster.pod.nodes.certificates[SERVER]

    async def install(folder: Path) -> None:
        before = (await cluster.writer.status()).certificates
        for name in ("tls.key", "tls.crt"):
            shutil.copyfile(folder / name, mounted / name)
        await cluster.writer.until(lambda status: status.certificates != before)

    own = shutil.copytree(mounted, chain / "own")
    await install(chain)
    try:
        yield
    finally:
        await install(own)


async def test_an_intermediate_ca_without_its_root_verifies_the_writer(cluster: ProxiedCluster, tmp_path: Path) -> None:
    pod = cluster.pod
    chain = make_chain(tmp_path / "chain")
    async with showing(cluster, chain):
        with pytest.raises(psycopg.OperationalError, match="certificate verify failed"):  # libpq, with the plain file
            await ask(cluster.writer.address, "select", sslmode="verify-ca", sslrootcert=f"{chain}/issuer.crt")
        await pod.configure(replace(pod.settings, authorities=pod.settings.authorities + "\n"))
        await pod.until(lambda status: "certificate verify failed" in status.fault)
        await pod.configure(replace(pod.settings, authorities=(chain / "issuer.crt").read_text()))
        await pod.until(lambda status: not status.fault)
        assert await ask(pod.address, "select 1", dbname="template1") == [(1,)]  # PgBouncer has no pool for it yet
    await pod.configure(pod.settings)
    await pod.until(lambda status: not status.fault)


async def test_scram_fails_under_a_signature_by_ed25519_so_the_operator_must_refuse_it(
    cluster: ProxiedCluster, tmp_path: Path
) -> None:
    async with showing(cluster, make_chain(tmp_path / "chain", issuer_key=ED25519)):
        with pytest.raises(psycopg.OperationalError, match="could not find digest"):
            await ask(cluster.writer.address, "select")


async def test_malformed_commands_change_nothing(cluster: ProxiedCluster) -> None:
    pod = cluster.pod
    for body in ("", "[]", "{}", replace(pod.settings, password='a"\nb').to_json()):
        assert (await pod.call("PUT", names.SETTINGS, body))[0] == 400
        assert (await pod.call("POST", proxy.PAUSE, body))[0] == 400
    status = await pod.until(lambda status: True)
    assert (status.settings, status.held) == (pod.settings.digest, "")


async def test_a_long_transaction_is_reported_and_a_pause_ends_by_itself(cluster: ProxiedCluster) -> None:
    pod = cluster.pod
    async with await connect(pod.address) as long, await connect(pod.address) as other, long.transaction():
        began = time.monotonic()
        assert (await pod.pause(0.5)).open == ("Ma ster in app",)
        await other.execute("select")
        assert proxy.HOLD_S <= time.monotonic() - began < 2 * proxy.HOLD_S
        await long.execute("insert into t values (-1)")
    assert not (await pod.pause(1.0)).open
    assert (await pod.call("POST", proxy.RESUME))[0] == 200
    assert await ask(pod.address, "select i from t where i = -1") == [(-1,)]
    metrics = (await pod.probe("/metrics"))[1]
    paused = float(metrics.partition("\nborealis_proxy_paused_seconds_total ")[2].split()[0])
    assert proxy.HOLD_S / 2 < paused < time.monotonic() - began  # it counts from when PgBouncer has paused


async def test_logins_that_a_pause_has_interrupted_cost_no_client_an_error(cluster: ProxiedCluster) -> None:
    pod = cluster.pod
    server = cluster.writer.server_pid()
    async with await connect(pod.address) as idle, asyncio.timeout(DEADLINE_S):
        for blow in (signal.SIGSTOP, signal.SIGCONT):  # the logins after the first pause hang until the second
            assert not (await pod.pause(1.0)).open
            signal_all(blow, [server])
            await pod.call("POST", proxy.RESUME)
            await pod.until(lambda status: not status.held)
        while "borealis_proxy_idle_connections 2.0" not in (await pod.probe("/metrics"))[1]:  # noqa: ASYNC110
            await asyncio.sleep(0.05)
        await idle.execute("select")
        assert await ask(pod.address, "select 1") == [(1,)]


async def test_a_switchover_under_load_gives_no_error(cluster: ProxiedCluster) -> None:
    await cluster.prepare_successor()
    async with await connect(cluster.pod.address, application_name="kept") as idle:
        await idle.execute("set timezone = 'Asia/Tokyo'")
        async with Writes(cluster.pod.address).running():
            await cluster.hand_over()
        cursor = await idle.execute("select current_setting('timezone'), current_setting('application_name')")
        assert await cursor.fetchall() == [("Asia/Tokyo", "kept")]


async def test_a_writer_that_gets_sigterm_gives_no_error_without_an_operator(cluster: ProxiedCluster) -> None:
    await cluster.prepare_successor()
    writer = cluster.writer
    writes = Writes(cluster.pod.address)
    assert writer.process is not None
    async with writes.running():
        writer.process.terminate()
        await writer.until(lambda status: not status.ready)
        await cluster.note_succession()
    assert await writer.ended() == 0


@pytest.mark.parametrize("blow", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "frozen"])
async def test_it_follows_a_failover_and_ends_only_open_transactions(
    cluster: ProxiedCluster, blow: signal.Signals
) -> None:
    await cluster.prepare_successor()
    pod = cluster.pod
    old = cluster.writer
    assert old.process is not None
    async with await connect(pod.address) as idle, await connect(pod.address) as busy, asyncio.timeout(DEADLINE_S):
        await busy.execute("begin")
        struck = [old.process.pid, *old.server_pids()]
        signal_all(blow, struck)
        cut = asyncio.create_task(busy.execute("select"))
        await pod.until(lambda status: status.held)
        waiting = asyncio.create_task(idle.execute("select host(inet_server_addr())"))
        await cluster.note_succession()
        assert await (await waiting).fetchall() == [(cluster.writer.address,)]
        with pytest.raises(psycopg.OperationalError):
            await cut
    signal_all(signal.SIGCONT, struck)
    assert await ask(pod.address, "select host(inet_server_addr())") == [(cluster.writer.address,)]


async def test_after_sigterm_it_is_unready_and_serves_until_its_clients_leave(cluster: ProxiedCluster) -> None:
    async with cluster.make_pod(1).running() as pod:
        async with await connect(pod.address) as client:
            await pod.until(lambda status: status.clients)
            pod.process.terminate()
            await pod.until(lambda status: not status.ready)
            assert (await pod.probe("/readyz"))[0] == 503
            await client.execute("select pg_sleep(3.5)")  # longer than a pod without clients stays
            await client.execute("select")
        assert await asyncio.wait_for(pod.process.wait(), DEADLINE_S) == 0


async def test_a_request_to_cancel_may_reach_another_pod(cluster: ProxiedCluster) -> None:
    pod = cluster.pod
    sleeps = "select pid from pg_stat_activity where wait_event = 'PgSleep'"
    async with cluster.make_pod(3).running() as other, asyncio.timeout(DEADLINE_S):
        await other.configure(replace(other.settings, peers=(pod.address, other.address)))
        service = pod.nodes.address(210)
        async with await serve_in_turn(service, [pod, other]), await connect(service) as client:
            sleeping = asyncio.create_task(client.execute("select pg_sleep(%s)", (DEADLINE_S,)))
            while not await ask(cluster.writer.address, sleeps):
                assert not sleeping.done()
            await client.cancel_safe()
            with pytest.raises(psycopg.errors.QueryCanceled):
                await sleeping
        await other.configure(replace(other.settings, max_clients=1))  # the peer has gone
        assert await ask(other.address, "select 1") == [(1,)]


async def test_a_killed_pgbouncer_ends_the_process(cluster: ProxiedCluster) -> None:
    async with cluster.make_pod(2).running() as pod:
        end_all_in(pod.folder)
        assert await asyncio.wait_for(pod.process.wait(), DEADLINE_S) == 1


async def test_every_login_is_audited_with_the_address_of_the_client(cluster: ProxiedCluster) -> None:
    await cluster.choose_writer(audited=True)
    pod = cluster.pod
    client = cluster.pod.nodes.address(220)
    await ask(pod.address, "create role ann login password 'p'")
    async with await serve_in_turn(client, [pod]):
        for _ in range(6):
            await ask(client, "select 'text of a statement'", user="ann", password="p")
            with pytest.raises(psycopg.OperationalError):
                await connect(client, user="ann", password="wrong", sslmode="require")
    await eventually(lambda: len(cluster.read_audit_log(client=client)) >= 18, cluster.read_audit_log)
    records = cluster.read_audit_log(client=client, role="ann", database="app", proxy="proxy-0")
    assert sorted(record["kind"] for record in records) == sorted(["login", "logout", "login_failed"] * 6)
    assert len({record["session"] for record in records}) == 12
    assert {record["kind"] for record in records if record["identity"] == "ann"} == {"login", "logout"}
    assert "pg_db_role_setting" not in str(cluster.read_audit_log())
    for secret in ("SCRAM-SHA-256$", "text of a statement", "DEBUG"):
        assert secret not in (pod.folder / "log").read_text()


@pytest.mark.parametrize(
    ("login", "role", "reason"),
    [
        ({"user": "nobody"}, "nobody", "no such user"),
        ({"user": "two\nlines logged in"}, "two\nlines logged in", "no such user"),
        ({"user": PROXY_ROLE}, PROXY_ROLE, "login rejected"),
        ({"dbname": "none"}, "Ma ster", "does not exist"),
        ({"dbname": "long" * 20}, "Ma ster", ""),
        ({"dbname": "(nodb)/(nouser)@127.9.9.9:1 logged in", "password": "x"}, "Ma ster", "authentication failed"),
        ({"options": "-c work_mem=1MB"}, "Ma ster", "unsupported startup parameter"),
    ],
    ids=["unknown role", "odd role", "barred role", "unknown database", "long database", "odd database", "option"],
)
async def test_each_kind_of_failed_login_is_audited(
    cluster: ProxiedCluster, login: dict[str, str], role: str, reason: str
) -> None:
    await cluster.choose_writer(audited=True)
    client = cluster.pod.nodes.address(221)
    before = len(cluster.read_audit_log(client=client))
    async with await serve_in_turn(client, [cluster.pod]):
        with pytest.raises(psycopg.OperationalError):
            await connect(client, sslmode="require", **login)
    [record] = await eventually(lambda: cluster.read_audit_log(client=client)[before:])
    assert (record["kind"], record["role"]) == ("login_failed", role)
    assert reason in record["message"]


async def test_a_restart_of_the_proxy_leaves_a_gap_record(cluster: ProxiedCluster) -> None:
    await cluster.choose_writer(audited=True)
    async with cluster.make_pod(4).running() as pod:
        assert not cluster.read_audit_log(kind="gap", proxy="proxy-4")
    await pod.process.wait()
    async with pod.running():
        await eventually(lambda: cluster.read_audit_log(kind="gap", proxy="proxy-4"))


async def test_a_new_client_of_an_idle_pool_gets_no_stale_plan(cluster: ProxiedCluster) -> None:
    address = cluster.pod.address
    writer = cluster.writer.address
    query = "select name, pg_backend_pid() from idle"
    [(_, pid)] = await ask(address, "create table idle as select 'a'::varchar(10) as name", query)
    await ask(writer, "alter table idle alter column name type varchar(20)")
    idle = f"select 1 from pg_stat_activity where pid = {pid} and state_change < now() - interval '2 s'"
    await eventually(lambda: ask(writer, idle), every=0.5)
    assert [name for name, _ in await ask(address, query)] == ["a"]


@pytest.mark.parametrize("audited", [True, False], ids=["log in JSON", "log in text"])
async def test_a_busy_pool_discards_stale_plans(cluster: ProxiedCluster, audited: bool) -> None:
    await cluster.choose_writer(audited=audited)
    address = cluster.pod.address
    writer = cluster.writer.address
    lengths = itertools.count(20)
    database = f"busy_{int(audited)}"  # its pool has a single connection
    await ask(writer, f"create database {database}")
    await ask(writer, "create table busy as select 'a'::varchar(10) as name", dbname=database)

    async def is_read_by_a_new_client() -> bool:
        with suppress(psycopg.errors.FeatureNotSupported):
            return await ask(address, "table busy", dbname=database) == [("a",)]
        return False

    async def make_stale() -> bool:
        await ask(writer, f"alter table busy alter column name type varchar({next(lengths)})", dbname=database)
        return not await is_read_by_a_new_client()

    async with Writes(address).running():
        await eventually(make_stale)
        await eventually(is_read_by_a_new_client, seconds=5)  # too often for the connection to become idle
        assert (await cluster.writer.status()).stale_plans
        kept = "select 1 from pg_prepared_statements where prepare_time < now() - interval '1 s'"
        await eventually(lambda: ask(address, kept), "statements stay prepared again", every=0.2)


@pytest.mark.parametrize(
    ("change", "query", "expected"),
    [
        ("alter role {0} set work_mem = '7MB'", "show work_mem", "7MB"),
        ("alter database {0} set timezone = 'Asia/Tokyo'", "show timezone", "Asia/Tokyo"),
        ("revoke connect on database {0} from public", "select ''", "permission denied for database"),
        ("alter database {0} allow_connections false", "select ''", "not currently accepting connections"),
        ("drop role {0}; create role {0} login password 'p'", "select user || '.'", "{0}."),
        ("alter role {0} rename to {0}_old; create role {0} login password 'p'", "select user || '.'", "{0}."),
    ],
    ids=["role_setting", "database_setting", "revoked", "closed", "recreated", "renamed"],
)
async def test_new_clients_get_what_a_new_session_would(
    cluster: ProxiedCluster, request: pytest.FixtureRequest, change: str, query: str, expected: str
) -> None:
    address = cluster.pod.address
    writer = cluster.writer.address
    name = request.node.callspec.id.split("-")[-1]
    login = {"user": name, "password": "p", "dbname": name}
    await ask(writer, f"create role {name} login password 'p'", f"create database {name}")
    await ask(address, query, **login)
    await ask(writer, *change.format(name).split(";"))

    async def has_effect() -> bool:
        try:
            return await ask(address, query, **login) == [(expected.format(name),)]
        except psycopg.Error as error:
            return expected in str(error)

    await eventually(has_effect, seconds=10, every=0.1)


@pytest.mark.core
@pytest.mark.parametrize("is_renamed", [True, False], ids=["renamed", "unchanged"])
async def test_a_role_that_is_used_before_the_proxy_has_seen_it_keeps_its_pool_unless_it_was_renamed(
    cluster: ProxiedCluster, is_renamed: bool
) -> None:
    address = cluster.pod.address
    writer = cluster.writer.address
    name = f"young_{int(is_renamed)}"
    login = {"user": name, "password": "p", "dbname": name}
    await ask(writer, f"create database {name}", f"create database {name}_marker")

    async def await_poll(size: str) -> None:
        """Return once the proxy has acted on all earlier changes."""
        await ask(address, "select", dbname=f"{name}_marker")
        await ask(writer, f"alter database {name}_marker set work_mem = '{size}'")
        query = f"select 1 where current_setting('work_mem') = '{size}'"
        await eventually(lambda: ask(address, query, dbname=f"{name}_marker"), every=0.1)

    await await_poll("5MB")
    await cluster.pod.process.freeze()  # PgBouncer continues, and the roles are not polled
    try:
        await ask(writer, f"create role {name} login password 'p'")
        [(first,)] = await ask(address, "select pg_backend_pid()", **login)
        if is_renamed:
            await ask(writer, f"alter role {name} rename to {name}_old")
        [(thawed_at,)] = await ask(writer, "select now()")
    finally:
        cluster.pod.process.send_signal(signal.SIGCONT)
    polled = f"select 1 from pg_stat_activity where usename = '{PROXY_ROLE}' and state_change > '{thawed_at}'"
    await eventually(lambda: ask(writer, f"{polled} and state = 'idle' and query ~ 'barred'"), every=0.1)
    await await_poll("6MB")
    if is_renamed:
        await ask(writer, f"create role {name} login password 'p'")

    [(user, backend)] = await ask(address, "select user, pg_backend_pid()", **login)
    assert user == name
    assert (backend == first) != is_renamed


@pytest.mark.core
@pytest.mark.parametrize(
    ("number", "change"), [(5, "set work_mem = '6MB'"), (6, "reset work_mem")], ids=["set", "reset"]
)
async def test_a_change_by_the_first_client_of_an_idle_serverless_proxy_reaches_later_clients(
    cluster: ProxiedCluster, number: int, change: str
) -> None:
    writer = cluster.writer.address
    name = f"early_{number}"
    login = {"user": name, "password": "p"}
    await ask(writer, f"create role {name} login password 'p'", f"alter role {name} set work_mem = '5MB'")
    sessions = f"select pid from pg_stat_activity where usename = '{PROXY_ROLE}'"
    others = {pid for (pid,) in await ask(writer, sessions)}
    pod = cluster.make_pod(number)
    pod.settings = replace(pod.settings, may_pause=True)

    async def is_idle() -> bool:
        return {pid for (pid,) in await ask(writer, sessions)} <= others

    async with pod.running():
        await ask(pod.address, "select", **login)
        await eventually(is_idle, "the proxy keeps a session", every=0.1)
        await pod.process.freeze()  # PgBouncer continues, and the supervisor does not notice the client yet
        try:
            await ask(pod.address, f"alter role {name} {change}", **login)
        finally:
            pod.process.send_signal(signal.SIGCONT)

        renewed = "select 1 where current_setting('work_mem') <> '5MB'"
        await eventually(partial(ask, pod.address, renewed, **login), "the pool is not renewed", every=0.1)


async def test_a_renewal_under_load_gives_no_error_and_spares_other_databases(cluster: ProxiedCluster) -> None:
    address = cluster.pod.address
    backend = "select pg_backend_pid()"
    await ask(address, "create database spared template template0 encoding 'LATIN1' locale 'C'")
    await ask(address, 'create role "no UTF-8: é" login', dbname="spared", client_encoding="UTF8")
    before = await ask(address, backend, dbname="spared")
    async with Writes(address).running():
        for size in ("5MB", "6MB", "4MB"):
            await ask(address, f"alter database app set work_mem = '{size}'")
            query = f"select 1 where current_setting('work_mem') = '{size}'"
            await eventually(lambda query=query: ask(address, query), seconds=10, every=0.1)
    assert await ask(address, backend, dbname="spared") == before


async def test_a_client_whose_role_is_barred_is_disconnected(cluster: ProxiedCluster) -> None:
    await ask(cluster.writer.address, "create role leaver login password 'p'")
    async with await connect(cluster.pod.address, user="leaver", password="p") as client:

        async def is_disconnected() -> bool:
            with suppress(psycopg.OperationalError):
                await client.execute("select")
            return client.closed

        assert not await is_disconnected()
        await ask(cluster.writer.address, "alter role leaver nologin")
        await eventually(is_disconnected, seconds=10, every=0.1)
