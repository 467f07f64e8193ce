"""mTLS, the control server and the probe server: who may do what, and when a stream speaks."""

import asyncio
import json
import logging
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest
from borealis_engine.contract import names
from borealis_engine.contract.status import StorageStatus
from borealis_engine.contract.switchover import HOST_PATTERNS
from borealis_engine.contract.volume import VolumeConfig
from borealis_engine.service.accept_limiter import AcceptLimiter, Drop
from borealis_engine.service.http import _Log
from borealis_engine.testing.authority import SERVER
from borealis_engine.testing.control_pod import DEADLINE_S, SIX, ControlPod
from borealis_engine.testing.in_process import CLUSTER
from borealis_engine.volume.transport.errors import PeerRejected, TlsInvalid
from borealis_engine.volume.transport.tls import load_tls


@pytest.mark.parametrize("role", [names.ROLE_STORAGE, names.ROLE_INSTANCE, names.ROLE_OPERATOR])
async def test_any_role_of_the_cluster_reads_the_status(pod: ControlPod, role: str) -> None:
    status, text = await pod.call("GET", names.STATUS, role)
    assert (status, StorageStatus.from_json(text)) == (200, pod.status())


@pytest.mark.parametrize(("method", "path"), [("POST", names.PROMOTE), ("PUT", names.VOLUME)])
@pytest.mark.parametrize("role", [names.ROLE_STORAGE, names.ROLE_INSTANCE])
async def test_only_the_operator_commands(pod: ControlPod, method: str, path: str, role: str) -> None:
    status, _ = await pod.call(method, path, role, body="{}")
    assert (status, pod.commanded) == (403, [])


async def test_only_an_instance_may_ask_for_host_patterns(pod: ControlPod) -> None:
    roles = (names.ROLE_INSTANCE, names.ROLE_STORAGE, SERVER)
    assert [(await pod.call("GET", HOST_PATTERNS, role))[0] for role in roles] == [404, 403, 403]


async def test_a_command_gets_the_body_and_gives_its_reply(pod: ControlPod) -> None:
    status, text = await pod.call("POST", names.PROMOTE, names.ROLE_OPERATOR, body='{"a":1}')
    assert (status, json.loads(text), pod.commanded) == (202, {"accepted": True}, [b'{"a":1}'])


@pytest.mark.parametrize(("method", "path"), [("GET", names.STATUS), ("POST", names.PROMOTE), ("PUT", names.VOLUME)])
async def test_the_certificate_for_postgresql_s_clients_opens_nothing(pod: ControlPod, method: str, path: str) -> None:
    """It is of the cluster's CA, and whoever reads the Secret of the server has it; but it bears no role."""
    status, text = await pod.call(method, path, SERVER, body="{}")
    assert (status, pod.commanded) == (403, [])
    assert "no role" in text


async def test_another_cluster_is_nobody(pod: ControlPod) -> None:
    with pytest.raises((aiohttp.ClientError, ConnectionError)):
        await pod.call("GET", names.STATUS, names.ROLE_OPERATOR, uid="uid-2")


async def test_a_peer_is_its_cluster_and_its_role(pod: ControlPod) -> None:
    tls = load_tls(pod.folders[names.ROLE_OPERATOR], cluster_uid=CLUSTER)
    _, writer = await asyncio.open_connection(pod.host, names.CONTROL_PORT, ssl=tls.client, server_hostname="")
    peer = writer.get_extra_info("ssl_object")
    assert tls.require(peer, names.ROLE_STORAGE, names.ROLE_INSTANCE) == names.ROLE_STORAGE
    with pytest.raises(PeerRejected, match="may not speak"):
        tls.require(peer, names.ROLE_OPERATOR)
    with pytest.raises(PeerRejected, match="not one of this cluster"):
        replace(tls, cluster_uid="uid-2").require(peer, names.ROLE_STORAGE)
    writer.close()


async def test_missing_certificates_are_named(tmp_path: Path) -> None:
    with pytest.raises(TlsInvalid, match=r"ca.crt is missing"):
        load_tls(tmp_path, cluster_uid=CLUSTER)


async def test_without_a_certificate_nothing_is_answered(pod: ControlPod) -> None:
    url = f"https://{pod.host}:{names.CONTROL_PORT}{names.STATUS}"
    async with aiohttp.ClientSession() as session:
        with pytest.raises((aiohttp.ClientError, ConnectionError)):
            await session.get(url, ssl=False)


async def test_what_is_no_request_is_counted_and_leaves_no_byte_in_the_log(
    pod: ControlPod, caplog: pytest.LogCaptureFixture
) -> None:
    before = len(pod.drops)
    for nonsense in (b"GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n" + b"GET / secret\r\n\r\n", b"secret" * 10_000):
        for _ in range(3):
            async with asyncio.timeout(DEADLINE_S):
                reader, writer = await asyncio.open_connection(pod.host, names.PROBE_PORT)
                writer.write(nonsense + b"\r\n\r\n")
                with suppress(ConnectionError):  # it may be closed while more is on its way
                    await reader.read()
                writer.close()
    assert pod.drops[before:] == [Drop.REJECTED] * 6
    (line,) = [record for record in caplog.records if record.levelno >= logging.INFO]
    assert (line.exc_info, "the data is not an HTTP request" in line.message) == (None, True)
    assert "secret" not in caplog.text


def test_a_client_that_hangs_up_before_the_answer_is_no_error(caplog: pytest.LogCaptureFixture) -> None:
    limiter = AcceptLimiter(lambda sock, accepted: None, patience_s=1.0, dropped=lambda reason: None)
    log = _Log(limiter)
    log.error("Error handling request", exc_info=aiohttp.ClientConnectionResetError("closing transport"))
    assert not caplog.records
    log.error("Error handling request", exc_info=KeyError("ours"))
    assert len(caplog.records) == 1


async def test_the_higher_configuration_is_kept(pod: ControlPod) -> None:
    newer = replace(pod.config, revision=3)
    assert (await pod.call("PUT", names.VOLUME, names.ROLE_OPERATOR, body=newer.to_json()))[0] == 200
    older = replace(pod.config, revision=2)
    status, text = await pod.call("PUT", names.VOLUME, names.ROLE_OPERATOR, body=older.to_json())
    assert (status, VolumeConfig.from_json(text)) == (409, newer)
    assert (await pod.call("PUT", names.VOLUME, names.ROLE_OPERATOR, body="[]"))[0] == 400
    five = replace(newer, revision=9, members=SIX[:5])
    status, text = await pod.call("PUT", names.VOLUME, names.ROLE_OPERATOR, body=five.to_json())
    assert (status, "members has 5 entries" in text) == (400, True)


async def test_the_operator_can_read_the_configuration_in_force(pod: ControlPod) -> None:
    status, text = await pod.call("GET", names.VOLUME, names.ROLE_OPERATOR)
    assert (status, text) == (200, pod.config.to_json())
    assert (await pod.call("GET", names.VOLUME, names.ROLE_INSTANCE))[0] == 403


async def test_events_come_at_once_on_change_and_at_least_each_heartbeat(pod: ControlPod) -> None:
    url = f"https://{pod.host}:{names.CONTROL_PORT}{names.EVENTS}"
    loop = asyncio.get_running_loop()
    context = load_tls(pod.folders[names.ROLE_OPERATOR], cluster_uid=CLUSTER).client
    async with aiohttp.ClientSession() as session, session.get(url, ssl=context) as reply:
        await asyncio.wait_for(reply.content.readline(), DEADLINE_S)
        began = loop.time()
        await asyncio.wait_for(reply.content.readline(), DEADLINE_S)
        assert loop.time() - began < 3 * names.EVENTS_HEARTBEAT_S
        for message in ("one", "two"):
            pod.message = message
            pod.changes.changed()
            line = await asyncio.wait_for(reply.content.readline(), DEADLINE_S)
            assert StorageStatus.from_json(line).message == message


async def test_probes_say_what_is_asked_and_nothing_else(pod: ControlPod) -> None:
    base = f"http://{pod.host}:{names.PROBE_PORT}"

    async def get(path: str) -> int:
        async with aiohttp.ClientSession() as session, session.get(base + path) as reply:
            return reply.status

    assert [await get("/healthz"), await get("/readyz"), await get("/metrics")] == [200, 503, 200]
    pod.ready = True
    assert [await get("/readyz"), await get(names.STATUS)] == [200, 404]


async def exchange(pod: ControlPod, *pieces: bytes) -> bytes:
    """Send each piece to the probes' port once the server has seen the one before, and return the whole answer."""
    async with asyncio.timeout(DEADLINE_S):
        reader, writer = await asyncio.open_connection(pod.host, names.PROBE_PORT)
        for piece in pieces:
            await pod.call("GET", names.STATUS, names.ROLE_OPERATOR)  # takes many turns of the server's event loop
            writer.write(piece)
        answer = await reader.read()
        writer.close()
    return answer


@pytest.mark.parametrize("path", ["/metrics", "/unknown"])
async def test_a_scrape_with_keep_alive_is_not_counted_as_a_dropped_connection(pod: ControlPod, path: str) -> None:
    drops = len(pod.drops)
    answer = await exchange(pod, f"GET {path} HTTP/1.1\r\nHost: pod\r\n\r\n".encode())
    assert len(pod.drops) == drops
    assert b"Connection: close\r\n" in answer


@pytest.mark.parametrize(("path", "ready"), [("/healthz", False), ("/readyz", False), ("/readyz", True)])
async def test_a_kubelet_s_probe_bypasses_aiohttp_and_gets_the_same_answer(
    pod: ControlPod, path: str, ready: bool
) -> None:
    pod.ready, drops = ready, len(pod.drops)
    headers = "Host: [fd00::1]:7402\r\nUser-Agent: kube-probe/1.33\r\nAccept: */*\r\nConnection: close\r\n"
    request = f"GET {path} HTTP/1.1\r\n{headers}\r\n".encode()
    quick = await exchange(pod, request)
    usual = await exchange(pod, request[:-2], request[-2:])
    assert (b"aiohttp" in quick, b"aiohttp" in usual) == (False, True)
    assert quick.split(b"\r\n") == [
        line for line in usual.split(b"\r\n") if not line.startswith((b"Date:", b"Server:"))
    ]
    assert len(pod.drops) == drops


async def test_another_request_that_asks_to_close_reaches_its_route(pod: ControlPod) -> None:
    answer = await exchange(pod, b"GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
    assert b"version=0.0.4" in answer
