"""AWS's wrappers of drivers find the new writer by SQL, and keep the application's connection object."""

import os
import subprocess
import sys
from contextlib import contextmanager
from dataclasses import dataclass
from urllib.parse import quote, unquote, urlsplit

import pytest
from borealis_engine.engines.postgres.testing import place
from borealis_local.local_cluster import LocalCluster

from tests.guests import FOLDER, LIBRARIES, render_java

pytestmark = [pytest.mark.cluster, pytest.mark.slow]
PATTERN = "?.default.svc"


@dataclass(frozen=True, slots=True, kw_only=True)
class Dialect:
    """What differs between the SQL engines."""

    engine: str  # also the subprotocol of a JDBC URL
    name: str  # the value of `wrapperDialect`
    where: str  # selects the session's instance, and whether it is a reader
    status: str  # selects each instance, and whether it is the writer


POSTGRESQL = Dialect(
    engine="postgresql",
    name="aurora-pg",
    where="select aurora_db_instance_identifier() || ' ' || pg_is_in_recovery()",
    status="select server_id || ' ' || (session_id = 'MASTER_SESSION_ID') from aurora_replica_status()",
)
MYSQL = Dialect(
    engine="mysql",
    name="aurora-mysql",
    where="select concat(@@aurora_server_id, if(@@innodb_read_only, ' true', ' false'))",
    status="select concat(server_id, if(session_id = 'MASTER_SESSION_ID', ' true', ' false')) "
    "from information_schema.replica_host_status",
)


@contextmanager
def run_shop(dialect):
    with place() as scratch:
        running = LocalCluster(state=scratch / "state", scratch=scratch, name="shop")
        try:
            running.borealis("local", "up", "--empty")
            running.borealis("create", "shop", f"--engine={dialect.engine}", "--readers=1", "--database=app")
            yield running
        finally:
            running.borealis("local", "down", "--purge")


@pytest.fixture(scope="module")
def shop(binaries):
    with run_shop(POSTGRESQL) as running:
        running.until(
            lambda: running.ask("select to_regproc('aurora_replica_status')") != [None], "there is no function"
        )
        yield running


def await_topology(shop, dialect):
    """Wait until writer and reader name each other. Return the Services of both."""
    shop.until(lambda: shop.settled() and shop.healthy(1), "the cluster has not settled")
    writer = shop.status()["writer"].rpartition("-")[0]
    [reader] = {each["name"] for each in shop.status()["instanceEndpoints"]} - {writer}
    wanted = sorted([f"{writer} true", f"{reader} false"])
    status = dialect.status
    shop.until(lambda: shop.ask(status) == shop.ask(status, reader=True) == wanted, "the instances disagree")
    return writer, reader


def write_hosts(shop, file):
    services = shop.client().items("/api/v1/namespaces/default/services")
    file.write_text("".join(f"{s['spec']['clusterIP']} {s['metadata']['name']}.default.svc\n" for s in services))


def check_failovers(shop, dialect, language, hosts):
    """Kill the writer twice. Each time, the wrapper must report a failover and continue on the former reader."""
    java = render_java("Wrapped", f"-Djdk.net.hosts.file={hosts}", "-Daws.jdbc.config.host.cache.enabled=false")
    writer, reader = await_topology(shop, dialect)
    login = urlsplit(shop.uri())
    write_hosts(shop, hosts)
    options = f"wrapperDialect={dialect.name}&clusterInstanceHostPattern={quote(PATTERN)}"
    command, succeeded = {
        "java": (
            [*java, f"jdbc:aws-wrapper:{dialect.engine}://shop.default.svc/app?{options}", login.username],
            "08S02",
        ),
        "python": (
            [
                sys.executable,
                FOLDER / "wrapped.py",
                f"host=shop.default.svc dbname=app user={login.username}",
                PATTERN,
                hosts,
            ],
            "FailoverSuccessError",
        ),
    }[language]
    nowhere = {"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b", "AWS_ENDPOINT_URL": "http://127.0.0.1:1"}
    env = {**os.environ, **nowhere, "PYTHONPATH": str(LIBRARIES / "python"), "PGPASSWORD": unquote(login.password)}
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=env) as guest:

        def ask():
            guest.stdin.write(f"{dialect.where}\n")
            guest.stdin.flush()
            return guest.stdout.readline().strip()

        try:
            for _ in range(2):
                assert ask() == f"{writer} false"
                shop.kill_server(shop.status()["writer"])
                while (answer := ask()) == f"{writer} false":
                    pass  # a session outlives its postmaster for a moment
                assert [answer, ask()] == [succeeded, f"{reader} false"]
                writer, reader = await_topology(shop, dialect)
        finally:
            guest.kill()


@pytest.mark.mysql
def test_the_jdbc_wrapper_fails_over_on_mysql(mysql_binaries, tmp_path):
    with run_shop(MYSQL) as running:
        check_failovers(running, MYSQL, "java", tmp_path / "hosts")


@pytest.mark.parametrize("language", ["java", "python"])
def test_a_wrapper_fails_over(shop, language, tmp_path):
    check_failovers(shop, POSTGRESQL, language, tmp_path / "hosts")
