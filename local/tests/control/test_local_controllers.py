"""Garbage collection, deletion of namespaces, and services, over an Api in memory."""

import asyncio
import contextlib
import socket
from typing import Any

import pytest
from borealis_local.control.cleanup import Cleanup
from borealis_local.control.garbage import GarbageCollector
from borealis_local.control.proxy import Address, ServicePort, service_endpoints
from borealis_local.server.api import CONTROL
from borealis_local.testing import MemoryApi

LOOP = "127.0.0.1"


def owner_of(obj: dict[str, Any], **more: Any) -> dict[str, Any]:
    reference = {
        "apiVersion": "v1",
        "kind": obj["kind"],
        "name": obj["metadata"]["name"],
        "uid": obj["metadata"]["uid"],
    }
    return {"ownerReferences": [{**reference, **more}]}


async def settle(api: MemoryApi) -> None:
    for _ in range(4):
        await GarbageCollector(api).sync()
        await Cleanup(api).sync()


async def test_what_is_owned_goes_in_chains() -> None:
    api = MemoryApi()
    first = api.make("ConfigMap", "first")
    second = api.make("ConfigMap", "second", metadata=owner_of(first))
    api.make("ConfigMap", "third", metadata=owner_of(second))
    api.make("ConfigMap", "other")
    await settle(api)
    assert api.find("ConfigMap", "third") is not None
    api.remove("ConfigMap", "first")
    await settle(api)
    assert api.find("ConfigMap", "second") is None
    assert api.find("ConfigMap", "third") is None
    assert api.find("ConfigMap", "other") is not None


async def test_one_of_two_owners_keeps_it() -> None:
    api = MemoryApi()
    one = api.make("ConfigMap", "one")
    two = api.make("ConfigMap", "two")
    both = owner_of(one)["ownerReferences"] + owner_of(two)["ownerReferences"]
    api.make("ConfigMap", "kept", metadata={"ownerReferences": both})
    api.remove("ConfigMap", "one")
    await settle(api)
    kept = api.find("ConfigMap", "kept")
    assert kept is not None
    assert [o["name"] for o in kept["metadata"]["ownerReferences"]] == ["two"]


async def test_orphans_are_let_go() -> None:
    api = MemoryApi()
    owner = api.make("ConfigMap", "owner")
    api.make("ConfigMap", "orphan", metadata=owner_of(owner))
    api.remove("ConfigMap", "owner", propagation="Orphan")
    await settle(api)
    orphan = api.find("ConfigMap", "orphan")
    assert api.find("ConfigMap", "owner") is None
    assert orphan is not None
    assert not orphan["metadata"].get("ownerReferences")


async def test_a_successor_of_the_same_name_is_no_owner() -> None:
    api = MemoryApi()
    owner = api.make("ConfigMap", "owner")
    api.make("ConfigMap", "owned", metadata=owner_of(owner))
    api.remove("ConfigMap", "owner")
    api.make("ConfigMap", "owner")
    await settle(api)
    assert api.find("ConfigMap", "owned") is None


async def test_a_namespace_takes_its_contents_along() -> None:
    api = MemoryApi()
    api.make("ConfigMap", "c", metadata={"finalizers": ["x/hold"]})
    api.remove("Namespace", "default")
    await settle(api)
    assert api.find("Namespace", "default") is not None  # a finalizer still holds one object
    config_map = api.find("ConfigMap", "c")
    assert config_map is not None
    new = {**config_map, "metadata": {**config_map["metadata"], "finalizers": []}}
    api.writes.update(api.kind("v1", "ConfigMap"), "default", "c", new, CONTROL)
    await settle(api)
    assert api.find("Namespace", "default") is None


# --- services ------------------------------------------------------------------------------------------------------


def slice_of(service: str, *endpoints: tuple[str, bool], port: int = 1, name: str = "") -> dict[str, Any]:
    listed = [{"addresses": [a], "conditions": {"ready": ready}} for a, ready in endpoints]
    metadata = {"name": f"{service}-s", "namespace": "n", "labels": {"kubernetes.io/service-name": service}}
    return {"metadata": metadata, "endpoints": listed, "ports": [{"name": name, "port": port}]}


def service_of(service: str, ip: str = "127.0.9.9", **port: Any) -> dict[str, Any]:
    return {"metadata": {"name": service, "namespace": "n"}, "spec": {"clusterIP": ip, "ports": [{"port": 80, **port}]}}


def test_ready_endpoints_of_the_right_port_are_wanted() -> None:
    slices = [slice_of("a", ("10.0.0.1", True), ("10.0.0.2", False)), slice_of("b", ("10.0.0.3", True), name="x")]
    plan = service_endpoints([service_of("a"), service_of("b", "127.0.9.8", name="y"), service_of("c", "None")], slices)
    assert plan == {Address("127.0.9.9", 80): (Address("10.0.0.1", 1),), Address("127.0.9.8", 80): ()}


@pytest.mark.parametrize("target", [5432, "sql"])
def test_a_selector_leads_to_the_ready_pods_of_its_namespace(target: int | str) -> None:
    def pod(ip: str, ready: str = "True", **metadata: Any) -> dict[str, Any]:
        return {
            "metadata": {"namespace": "n", "labels": {"app": "a", "role": "any"}, **metadata},
            "spec": {"containers": [{"ports": [{"name": "sql", "containerPort": 5432}]}]},
            "status": {"podIP": ip, "conditions": [{"type": "Ready", "status": ready}]},
        }

    service = service_of("a", targetPort=target)
    others = [pod("2", "False"), pod("3", namespace="m"), pod("4", labels={}), pod("5", deletionTimestamp="now")]
    assert service_endpoints([service], [], [pod("1")]) == {Address("127.0.9.9", 80): ()}
    service["spec"]["selector"] = {"app": "a"}
    assert service_endpoints([service], [], [pod("1"), *others]) == {Address("127.0.9.9", 80): (Address("1", 5432),)}


async def closed(writer: asyncio.StreamWriter) -> None:
    writer.close()
    with contextlib.suppress(ConnectionError):
        await asyncio.wait_for(writer.wait_closed(), 10)


class Backend:
    """A server that sends its name and then echoes what it receives."""

    def __init__(self, name: str) -> None:
        self.name = name

    async def start(self) -> Address:
        self.writers: list[asyncio.StreamWriter] = []
        self.server = await asyncio.start_server(self._serve, LOOP, 0)
        return Address(*self.server.sockets[0].getsockname()[:2])

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.writers.append(writer)
        writer.write(self.name.encode() + b"\n")
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()
        await closed(writer)

    async def stop(self) -> None:
        self.server.close()
        for writer in self.writers:
            await closed(writer)


async def greeting(port: ServicePort) -> tuple[str, asyncio.StreamReader, asyncio.StreamWriter]:
    reader, writer = await asyncio.open_connection(*port.address)
    line = await asyncio.wait_for(reader.readline(), 10)
    return line.decode().strip(), reader, writer


async def free_address() -> Address:
    probe = await asyncio.start_server(lambda *_: None, LOOP, 0)
    address = Address(*probe.sockets[0].getsockname()[:2])
    probe.close()
    await probe.wait_closed()
    return address


async def test_clients_take_turns_and_data_flows() -> None:
    one = Backend("one")
    two = Backend("two")
    port = ServicePort(await free_address())
    await port.serve((await one.start(), await two.start()))
    try:
        names = set()
        for _ in range(4):
            name, reader, writer = await greeting(port)
            names.add(name)
            blob = bytes(range(256)) * 4096
            writer.write(blob)
            assert await asyncio.wait_for(reader.readexactly(len(blob)), 10) == blob
            await closed(writer)
        assert names == {"one", "two"}
    finally:
        await port.close()
        await one.stop()
        await two.stop()


async def test_data_sent_before_the_endpoint_is_connected_reaches_it() -> None:
    backend = Backend("one")
    port = ServicePort(await free_address())
    await port.serve((await backend.start(),))
    try:
        client = socket.create_connection(port.address)  # blocks the event loop, so the port has not accepted it yet
        client.sendall(b"startup")
        reader, writer = await asyncio.open_connection(sock=client)
        assert await asyncio.wait_for(reader.readexactly(11), 10) == b"one\nstartup"
        await closed(writer)
    finally:
        await port.close()
        await backend.stop()


async def test_a_removed_endpoint_loses_its_clients() -> None:
    one = Backend("one")
    two = Backend("two")
    old = await one.start()
    new = await two.start()
    port = ServicePort(await free_address())
    await port.serve((old,))
    try:
        name, reader, writer = await greeting(port)
        assert name == "one"
        await port.serve((new,))
        with pytest.raises((ConnectionError, asyncio.IncompleteReadError)):
            await asyncio.wait_for(reader.readexactly(1), 10)
        await closed(writer)
        name, _, writer = await greeting(port)
        assert name == "two"
        await closed(writer)
    finally:
        await port.close()
        await one.stop()
        await two.stop()


async def test_a_pod_that_no_selector_chooses_any_more_keeps_its_clients() -> None:
    one = Backend("one")
    port = ServicePort(await free_address())
    await port.serve((await one.start(),))
    try:
        _, reader, writer = await greeting(port)
        await port.serve((), cut=False)
        writer.write(b"still")
        assert await asyncio.wait_for(reader.readexactly(5), 10) == b"still"
        await closed(writer)
    finally:
        await port.close()
        await one.stop()


async def test_without_endpoints_clients_are_refused() -> None:
    one = Backend("one")
    port = ServicePort(await free_address())
    await port.serve((await one.start(),))
    await port.serve(())
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection(*port.address)
    await one.stop()
