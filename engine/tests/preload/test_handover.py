"""A server with the preloaded library gets the sockets that the agent has accepted, and none while they are held."""

import asyncio
import os
import socket
import struct
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
from borealis_engine.engines.postgres.proxy.supervisor import wake_writer
from borealis_engine.engines.postgres.testing import place
from borealis_engine.instance.agent.serverless.listener import ClientPort
from borealis_engine.instance.preload import LIBRARY
from borealis_engine.instance.sql_engine.setup import InstanceSetup, LocalSettings
from borealis_engine.service.host.path_aliases import name_library
from borealis_engine.testing.waiting import eventually

HOST = "127.0.0.1"
CLIENT = "127.0.0.7"
# Python's own `accept` calls accept4, which neither database server does
SERVER = """
import ctypes, select, socket, sys
listening = socket.create_server(("127.0.0.1", int(sys.argv[1])))
print(flush=True)
while select.select([listening], [], []):
    address, size = ctypes.create_string_buffer(16), ctypes.c_uint(16)
    with socket.socket(fileno=ctypes.CDLL(None).accept(listening.fileno(), address, ctypes.byref(size))) as client:
        client.sendall(socket.inet_ntoa(address.raw[4:8]).encode())
"""


@pytest.fixture
def number() -> int:
    with socket.create_server((HOST, 0)) as probe:
        return probe.getsockname()[1]


@asynccontextmanager
async def serving(number: int, arrivals: list[None], **options: bool) -> AsyncIterator[ClientPort]:
    with place() as folder:
        settings = LocalSettings(name="a", addresses=(HOST,), port=number, sockets=str(folder))
        setup = InstanceSetup(data=folder, run=folder, place=settings, account=None)
        port = ClientPort(setup, (HOST,), lambda: arrivals.append(None), **options)
        listening = asyncio.create_task(port.run())
        env = {**port.environment, "LD_PRELOAD": name_library(LIBRARY)}
        words = (sys.executable, "-c", SERVER, str(number))
        server = await asyncio.create_subprocess_exec(*words, env={**os.environ, **env}, stdout=asyncio.subprocess.PIPE)
        try:
            assert await server.stdout.readline()
            yield port
        finally:
            server.kill()
            await server.communicate()
            listening.cancel()
            await asyncio.gather(listening, return_exceptions=True)


@pytest.mark.parametrize(("serves", "answer"), [(True, CLIENT.encode()), (False, b"")], ids=["served", "turned-away"])
async def test_held_connections_wait_until_they_are_released(number: int, serves: bool, answer: bytes):
    arrivals = []
    async with serving(number, arrivals) as port:
        port.hold()
        streams = [await asyncio.open_connection(HOST, number, local_addr=(CLIENT, 0)) for _ in range(50)]
        await eventually(lambda: arrivals, "no connection arrives")
        assert (len(arrivals), port.idle_since, await port.list_clients()) == (1, 0, [CLIENT] * 50)
        port.release(serves=serves)
        assert [await reader.read() for reader, _ in streams] == [answer] * 50
        for _, writer in streams:
            writer.close()
            await writer.wait_closed()
        await eventually(lambda: port.idle_since, "the port does not become idle")


@pytest.mark.parametrize("resets", [False, True], ids=["closed", "reset"])
async def test_a_probe_is_no_session_where_clients_speak_first(number: int, resets: bool):
    arrivals = []
    async with serving(number, arrivals, client_speaks_first=True) as port:
        with socket.create_connection((HOST, number)) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))
            assert await port.list_clients() == []
        with socket.create_connection((HOST, number), timeout=30, source_address=(CLIENT, 0)) as client:
            client.sendall(b"x")
            assert await asyncio.to_thread(client.recv, 16) == CLIENT.encode()
        assert len(arrivals) == 1


async def test_the_proxy_is_not_taken_for_a_probe(number: int):
    arrivals = []
    async with serving(number, arrivals, client_speaks_first=True) as port:
        port.hold()
        await wake_writer(HOST, number)
        await eventually(lambda: arrivals, "the proxy does not resume the instance")
        port.release()
        await eventually(lambda: port.idle_since, "the port does not become idle")
