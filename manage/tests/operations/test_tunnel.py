"""The tunnel to the writer, against an API server whose pods say their name and then echo."""

import asyncio
import base64
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest
import urllib3
from aiohttp import web
from borealis_manage.errors import CommandError
from borealis_manage.kube import tunnel
from borealis_manage.kube.client import ApiClient
from borealis_manage.operations import access
from borealis_manage.operations.trust import find_trust
from kubernetes.client import Configuration

CLUSTER = {"metadata": {"name": "shop", "namespace": "staging"}, "spec": {}}
PORT = (5432).to_bytes(2, "little")
SERVICE = "127.0.0.9"


class Kubernetes:
    def __init__(self):
        self.writer = "one"
        self.readers = {}
        self.selector = "role=reader"
        self.more = {}

    async def pods(self, request):
        assert request.query["labelSelector"] == self.selector
        states = {name: {"conditions": [{"type": "Ready", "status": ready}]} for name, ready in self.readers.items()}
        return web.json_response({"items": [{"metadata": {"name": name}, "status": states[name]} for name in states]})

    async def get(self, request):
        secret = {key: base64.b64encode(b"x").decode() for key in ("username", "password")}
        status = {"writer": self.writer, "selector": "role=reader", **self.more}
        return web.json_response({"status": status, "data": secret, **CLUSTER, "spec": {"clusterIP": SERVICE}})

    async def forward(self, request):
        pod = request.match_info["pod"]
        if pod == "forbidden" or request.headers["Authorization"] != "Bearer token":
            raise web.HTTPForbidden
        assert request.query["ports"] == "5432"
        stream = web.WebSocketResponse(protocols=["v4.channel.k8s.io"])
        await stream.prepare(request)
        for message in (b"\0" + PORT, b"\1" + PORT):
            await stream.send_bytes(message)
        await stream.ping()
        await stream.send_bytes(b"\1connection refused" if pod == "down" else b"\0" + pod.encode())
        async for message in stream:
            await stream.send_bytes(message.data)
            if message.data == b"\0bye":
                request.transport.close()
        return stream


@pytest.fixture
def kubernetes():
    return Kubernetes()


@pytest.fixture
def client(kubernetes, monkeypatch):
    monkeypatch.setattr(tunnel, "WATCH_S", 0.05)
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    application = web.Application()
    loop = asyncio.new_event_loop()
    application.router.add_get("/api/v1/namespaces/staging/pods/{pod}/portforward", kubernetes.forward)
    application.router.add_get("/api/v1/namespaces/staging/pods", kubernetes.pods)
    application.router.add_get("/{other:.*}", kubernetes.get)
    runner = web.AppRunner(application, shutdown_timeout=1)
    loop.run_until_complete(runner.setup())
    loop.run_until_complete(web.TCPSite(runner, "127.0.0.1", 0).start())
    serving = threading.Thread(target=loop.run_forever)
    serving.start()
    yield ApiClient(
        place="context test",
        server=f"http://127.0.0.1:{runner.addresses[0][1]}",
        local=False,
        namespace="staging",
        open_pool=urllib3.PoolManager,
        credentials=lambda: {"Authorization": "Bearer token"},
        configuration=Configuration(),
    )
    asyncio.run_coroutine_threadsafe(runner.cleanup(), loop).result()
    loop.call_soon_threadsafe(loop.stop)
    serving.join()
    loop.close()


def dial(login):
    assert login.host == "127.0.0.1"
    return socket.create_connection((login.host, login.port), timeout=20)


def read(connection, size=-1):
    with connection.makefile("rb") as stream:
        return stream.read(size)


def test_bytes_pass_both_ways_to_the_last_one(client):
    data = bytes(range(256)) * 8192
    with access.reach(client, CLUSTER) as login, dial(login) as connection, ThreadPoolExecutor(1) as thread:
        reading = thread.submit(read, connection, 3 + len(data))
        connection.sendall(data)
        assert reading.result() == b"one" + data
        connection.sendall(b"bye")
        assert read(connection) == b"bye"


def test_a_failover_ends_the_connections_to_the_old_writer_and_new_ones_reach_the_next(client, kubernetes):
    with access.reach(client, CLUSTER) as login, dial(login) as old:
        assert read(old, 3) == b"one"
        kubernetes.writer = "two"
        with dial(login) as new:
            assert read(new, 3) == b"two"
            assert read(old) == b""
            new.sendall(b"bye")
            assert read(new) == b"bye"


@pytest.mark.parametrize(
    ("writer", "reason"),
    [("", "shop has no writer"), ("forbidden", "in namespace staging.*pods/portforward"), ("down", "refused")],
)
def test_an_error_of_the_command_says_what_is_wrong_with_the_tunnel(client, kubernetes, writer, reason):
    def command():
        with access.reach(client, CLUSTER) as login, dial(login) as connection:
            assert read(connection) == b""
            raise CommandError("cannot connect")

    kubernetes.writer = writer
    with pytest.raises(CommandError, match=f"cannot connect\n.*{reason}"):
        command()


def test_local_mode_and_pods_use_the_service(client, monkeypatch):
    with access.reach(replace(client, local=True), CLUSTER) as login:
        assert login.host == SERVICE
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    with access.reach(client, CLUSTER) as login:
        assert login.host == SERVICE


def test_the_reader_tunnel_leads_to_a_ready_reader_or_else_to_the_writer(client, kubernetes):
    kubernetes.readers = {"ill": "False", "two": "True"}
    with access.reach(client, CLUSTER, reader=True) as login, dial(login) as old:
        assert read(old, 3) == b"two"
        kubernetes.readers = {"ill": "False"}
        assert read(old) == b""
        with dial(login) as new:
            assert read(new, 3) == b"one"


def test_the_reader_tunnel_leaves_out_a_reader_that_lags(client, kubernetes):
    kubernetes.readers = {"lag": "True", "two": "True"}
    kubernetes.more = {"laggingReaders": [{"pod": "lag"}]}
    with access.reach(client, CLUSTER, reader=True) as login, dial(login) as connection:
        assert read(connection, 3) == b"two"


@pytest.mark.parametrize(
    ("field", "entry", "members"), [("customEndpoints", {"members": ["a", "b"]}, "a,b"), ("instanceEndpoints", {}, "a")]
)
def test_the_writer_stands_in_for_no_other_endpoint(client, kubernetes, field, entry, members):
    kubernetes.more = {field: [{"name": "a", "endpoint": "a.svc", **entry}]}
    reasons = []
    kubernetes.selector = f"borealis.dev/cluster=shop,borealis.dev/instance in ({members})"
    kubernetes.readers = {"ill": "False", "two": "True"}
    with access.reach(client, CLUSTER, endpoint="a.svc", complain=reasons.append) as login:
        with dial(login) as connection:
            assert read(connection, 3) == b"two"
        kubernetes.readers = {}
        with dial(login) as connection:
            assert read(connection) == b""
    assert "a.svc leads to no instance" in reasons[0]


def test_a_port_that_is_taken_is_named(client):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        with (
            pytest.raises(CommandError, match=f"cannot listen on 127.0.0.1:{port}"),
            access.reach(client, CLUSTER, port=port),
        ):
            pass
    with access.reach(client, CLUSTER, port=port) as login:
        assert login.port == port


def test_without_the_clusters_ca_there_is_no_connection(client, tmp_path):
    with pytest.raises(CommandError, match=r"shop-server-ca has no ca\.crt"):
        find_trust(client, CLUSTER, tmp_path / "ca.crt", reader=False)


def test_a_caller_may_learn_at_once_why_a_connection_cannot_begin(client, kubernetes):
    kubernetes.writer = "forbidden"
    reasons = []
    with access.reach(client, CLUSTER, complain=reasons.append) as login, dial(login) as connection:
        assert read(connection) == b""
    assert ["pods/portforward" in reason for reason in reasons] == [True]
