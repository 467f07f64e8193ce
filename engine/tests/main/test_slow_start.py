"""A program passes its liveness probe for as long as its start advances, and fails it when the start hangs."""

import json
import os
import signal
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from unittest import mock

import pytest
from borealis_engine.contract import names
from borealis_engine.main import programs
from borealis_engine.service.host.testing import allocate_address
from borealis_engine.storage.disk.lock import DiskLock
from borealis_engine.storage.server.node import StorageNode
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.forked import ENV_CONSTANTS, Program
from borealis_engine.testing.waiting import eventually_sync

STARTING = (200, b"starting\n")


def probe(address, path="/healthz"):
    with closing(HTTPConnection(address, names.PROBE_PORT, timeout=10)) as connection:
        try:
            connection.request("GET", path)
            with connection.getresponse() as reply:
                return reply.status, reply.read()
        except ConnectionError:
            return None


def await_answer(address, answer, path="/healthz"):
    eventually_sync(lambda: probe(address, path) == answer, lambda: f"it answers {probe(address, path)}", seconds=30)


@contextmanager
def started(function, environment, folder):
    program = Program(f"{__file__}:{function}", environment=environment, output=folder / "log")
    try:
        yield program
    finally:
        program.kill()
        program.join()


def hang_and_then_work():
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR1})

    def import_slowly():
        signal.sigwait({signal.SIGUSR1})
        while True:
            pass

    with mock.patch.object(programs, "program_imports", import_slowly):
        getattr(programs, os.environ["ENTRY"])()


@pytest.mark.parametrize("entry", [name for name in vars(programs) if name.startswith("run_")])
def test_a_program_is_live_while_its_imports_advance(entry, tmp_path):
    address = allocate_address()
    constants = json.dumps({"service.early_probes.STALL_S": 0.1})
    environment = {"ENTRY": entry, names.ENV_POD_IP: address, ENV_CONSTANTS: constants}
    with started("hang_and_then_work", environment, tmp_path) as program:
        await_answer(address, (503, b"starting\n"))
        program.send_signal(signal.SIGUSR1)
        await_answer(address, STARTING)
        assert probe(address, "/readyz")[0] == 503


def open_disk_slowly():
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR1})

    def open_disk(*arguments):
        signal.sigwait({signal.SIGUSR1})
        return StorageNode(*arguments)

    with mock.patch("borealis_engine.main.storage.StorageNode", open_disk):
        programs.run_storage()


def test_a_storage_node_is_live_while_it_opens_a_disk_that_it_had_to_wait_for(tmp_path):
    nodes = StorageNodes(tmp_path)
    address = allocate_address()
    data = tmp_path / "disk"
    environment = nodes.environment(names.ROLE_STORAGE, pod="slow", ip=address, zone="zone-a", data=data)
    environment |= {names.ENV_MEMBER_ID: nodes.config.members[0].id, names.ENV_FORMAT: "true"}
    lock = DiskLock(data)
    lock.acquire("its predecessor")
    with started("open_disk_slowly", environment, tmp_path) as program:
        await_answer(address, (200, b"ok\n"))
        lock.release()
        await_answer(address, STARTING)
        program.send_signal(signal.SIGUSR1)
        await_answer(address, (200, b"ok\n"), "/readyz")
