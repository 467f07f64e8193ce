"""The capacity rises at once, and falls only after minutes. The clients of a port are read from the kernel."""

import socket
from pathlib import Path

import pytest
from borealis_engine.contract.serverless import CapacityRange
from borealis_engine.instance.agent.serverless.capacity import FALL_S, Capacity
from borealis_engine.service.host.connections import list_clients

GIB = 1 << 30


@pytest.mark.parametrize(("cpus", "memory", "wanted"), [(0, 0, 1), (0.5, GIB, 2.5), (0, 6 * GIB, 4), (64, 0, 8)])
def test_the_scarcer_resource_decides_within_the_bounds(cpus, memory, wanted):
    capacity = Capacity(CapacityRange(least=1, most=8))
    capacity.observe(0, cpus=cpus, memory=memory)
    assert capacity.wanted == wanted


def test_it_falls_to_the_highest_load_of_the_last_minutes():
    capacity = Capacity(CapacityRange(least=0.5, most=8))
    seen = []
    for now, cpus in ((0, 1.6), (60, 0.4), (FALL_S - 1, 0), (FALL_S, 0), (FALL_S + 60, 0)):
        capacity.observe(now, cpus=cpus, memory=0)
        seen.append(capacity.wanted)
    assert seen == [8, 8, 8, 2, 0.5]


def test_a_connection_counts_until_the_server_has_closed_it():
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        with socket.create_connection(("127.0.0.1", port), source_address=("127.0.0.9", 0)):
            assert (list_clients(["127.0.0.1"], port), list_clients(["127.0.0.2"], port)) == (["127.0.0.9"], [])
        assert list_clients(["127.0.0.1"], port) == ["127.0.0.9"]
        server.accept()[0].close()
        assert list_clients(["127.0.0.1"], port) == []


def test_a_connection_that_the_kernel_lists_twice_counts_once(monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()):
        heading, _, rows = Path("/proc/net/tcp").read_text().partition("\n")
        monkeypatch.setattr(Path, "read_text", lambda _: f"{heading}\n{rows}{rows}")
        assert list_clients(["127.0.0.1"], server.getsockname()[1]) == ["127.0.0.1"]
