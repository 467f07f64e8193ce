"""Regions without a database: a real gateway in this process, and a writer whose log is records of random bytes."""

import asyncio
import os
import time
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

from borealis_engine.contract.names import GATEWAY_PORT, ROLE_INSTANCE
from borealis_engine.contract.regions import GatewayStatus, GlobalConfig, Mandate, PeerRegion, RelayState
from borealis_engine.contract.volume import Generation, Lsn
from borealis_engine.engines.mysql.formats.binlog_format import BinlogFormat
from borealis_engine.engines.mysql.formats.records import Framer, Kind
from borealis_engine.instance.agent.attachment import InstanceIdentity
from borealis_engine.instance.agent.failover.takeover import campaign
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.images.initial_image import encrypt_image
from borealis_engine.instance.images.testing import TOY
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.offsite.regions.gateway import Gateway
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.client.images import ImageClient
from borealis_engine.volume.client.log.leadership import Leadership
from borealis_engine.volume.client.log.log_source import NearestLogSource
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.proto.image import Image, ImageDescription, assemble_image
from borealis_engine.volume.proto.manifest import ImagePoint
from borealis_engine.volume.transport.control_server import Changes
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

DEADLINE_S = 30.0
LOG = BinlogFormat(1 << 20)
START = Lsn(LOG.alignment)
DATABASE = 4711
QUORUM = (0, 2, 3, 5)  # the storage nodes of two zones
ENGINE = cast(Any, SimpleNamespace(name="mysql", major="8.4", log=LOG, files=TOY))


def make_gateway_certificate(folder: Path) -> str:
    """Write a certificate that signs itself, and its key. Return the certificate."""
    key = ec.generate_private_key(ec.SECP256R1())
    now = datetime.now(UTC)
    pem = serialization.Encoding.PEM
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, os.urandom(8).hex())])
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now - timedelta(1), now + timedelta(1))
    text = builder.sign(key, hashes.SHA256()).public_bytes(pem)
    folder.mkdir(parents=True)
    (folder / "tls.crt").write_bytes(text)
    (folder / "tls.key").write_bytes(
        key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    )
    return text.decode()


class Region:
    """One cluster. Its storage nodes run only inside `storing`."""

    def __init__(self, folder: Path, name: str, *, encrypted: bool = False, primary: str = "eu") -> None:
        self.name = name
        self.folder = folder / name
        self.nodes = nodes = StorageNodes(self.folder, cluster=name, lease_s=8.0)
        self.host = nodes.address(20)
        self.certificate = self.folder / "gateway"
        text = make_gateway_certificate(self.certificate)
        self.peer = PeerRegion(name=name, address=f"{self.host}:{GATEWAY_PORT}", certificate=text)
        place = GlobalConfig(region=name, mandate=Mandate(term=1, primary=primary), seeded=name == primary)
        nodes.config = replace(nodes.config, regions=place, pins=())
        if encrypted:
            nodes.encrypt()
        self.gateway = self.make_gateway()

    def make_gateway(self) -> Gateway:
        identity = InstanceIdentity(name="gateway", zone="zone-a", lease=8.0, tls=self.nodes.tls(ROLE_INSTANCE))
        self.scratch = self.folder / "scratch"
        self.scratch.mkdir(exist_ok=True)
        setup = InstanceSetup(data=self.scratch, run=self.scratch, place=cast(Any, None), account=None)
        self.changes = Changes()
        return Gateway(
            ENGINE, setup, identity, self.make_members(), self.changes, host=self.host, certificate=self.certificate
        )

    def make_members(self) -> Members:
        nodes = self.nodes
        return Members(tls=nodes.tls(ROLE_INSTANCE), identity="test", config=nodes.config, keys=nodes.keys)

    async def change(self, **fields: Any) -> None:
        """Change the place in the global database, as the operator does."""
        before = self.nodes.config
        assert before.regions is not None
        after = replace(before, regions=replace(before.regions, **fields), revision=before.revision + 1)
        if after.is_secondary != before.is_secondary:
            after = replace(after, generation=Generation(before.generation + 1))
        await self.nodes.push(after, *self.nodes.processes)
        self.gateway.configure(after)

    @asynccontextmanager
    async def storing(self) -> AsyncIterator[None]:
        """Run a write quorum of the storage nodes, which costs less than all."""
        try:
            await self.nodes.start(*QUORUM)
            yield
        finally:
            await self.nodes.kill(*self.nodes.processes)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[Gateway]:
        """Run a new gateway, as a new pod does."""
        self.gateway = self.make_gateway()
        stop = asyncio.Event()
        task = asyncio.create_task(self.gateway.run(stop))
        try:
            yield self.gateway
        finally:
            stop.set()
            assert await task, "the gateway has ended by itself"

    async def shows(self, wanted: Callable[[GatewayStatus], object]) -> GatewayStatus:
        await eventually(lambda: wanted(self.gateway.gateway_status), lambda: self.gateway.gateway_status)
        return self.gateway.gateway_status

    async def follows(self, end: int) -> GatewayStatus:
        return await self.shows(lambda seen: (seen.state, seen.tip.end) == (RelayState.FOLLOWING, end))

    async def read_log(self, start: int, end: int) -> bytes:
        """Return log as a reader of this region gets it."""
        source = NearestLogSource(self.make_members(), zone="")
        log = bytearray()
        async with asyncio.timeout(DEADLINE_S), aclosing(source.follow_log(self.nodes.known(0), Lsn(start))) as feeds:
            while start + len(log) < end:
                log += (await anext(feeds)).data
        return bytes(log)

    @asynccontextmanager
    async def writing(self) -> AsyncIterator[Writer]:
        """Elect a writer, which creates the database if the volume is empty."""
        nodes = self.nodes

        async def make_image() -> Image:
            framer = Framer(START)
            framer.add_record(Kind.ORIGIN, b"origin")
            description = ImageDescription(
                system_identifier=DATABASE, engine=ENGINE.name, major=ENGINE.major, alignment=LOG.alignment,
                log_start=START, log_end=framer.end,
            )  # fmt: skip
            return encrypt_image(assemble_image(description, bytes(framer.out) + b"the files"), nodes.keys)

        leadership = Leadership(
            config=nodes.config, tls=nodes.tls(ROLE_INSTANCE), lease=8.0, log=LOG, make_image=make_image,
            keys=nodes.keys, eager=True,
        )  # fmt: skip
        try:
            yield Writer(self, leadership, (await campaign(leadership, lease=8.0)).end)
        finally:
            await leadership.aclose(resign=True)


class Writer:
    """Leads a volume."""

    def __init__(self, region: Region, leadership: Leadership, end: Lsn) -> None:
        self.region = region
        self.leadership = leadership
        self.end = end
        self._framer = Framer(end)

    async def commit(self, size: int = 100, *, unsent: int = 0) -> Lsn:
        """Add a record, and return D once all but its last `unsent` bytes are durable."""
        self._framer.add_record(Kind.TRANSACTION, os.urandom(size))
        out = self._framer.out
        while len(out) > unsent:
            await eventually(lambda: self.leadership.capacity)
            part = bytes(out[: min(self.leadership.capacity, len(out) - unsent)])
            self.leadership.append_wal(self.end, part)
            del out[: len(part)]
            self.end = Lsn(self.end + len(part))
        await eventually(lambda: self.leadership.durable >= self.end)
        return self.end

    async def publish(self, files: Mapping[str, bytes], *, redo: Lsn) -> Path:
        """Publish an image that ends where the log does. Return the directory from which it was made."""
        folder = self.region.folder / f"image-{self.end}"
        for path, content in files.items():
            (folder / "data" / path).parent.mkdir(parents=True, exist_ok=True)
            (folder / "data" / path).write_bytes(content)
        point = ImagePoint(
            system_identifier=DATABASE, engine=ENGINE.name, major=ENGINE.major, alignment=LOG.alignment,
            epoch=self.leadership.epoch, redo=redo, end=self.end, size=0, made_at=time.time(), replay_rate=1e8,
        )  # fmt: skip
        capture = Capture(folder / "data", folder / "spool", TOY, keys=self.region.nodes.keys)
        captured = await asyncio.to_thread(capture.capture, point, largest_blob=16 << 20)
        async with aclosing(ImageClient(self.region.make_members(), zone="")) as images:
            await images.publish(captured.manifest, captured.blobs)
        return folder / "data"


class Link:
    """The way to a region's gateway. It breaks a connection once when that has brought `break_after` bytes."""

    def __init__(self, region: Region, *, break_after: int) -> None:
        self.peer = replace(region.peer, address=f"{region.nodes.address(21)}:{GATEWAY_PORT}")
        self.broken = False
        self._region = region
        self._break_after = break_after
        self._tasks = list[asyncio.Task[None]]()

    @asynccontextmanager
    async def open(self) -> AsyncIterator[None]:
        def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            self._tasks.append(asyncio.create_task(self._carry(reader, writer)))

        async with await asyncio.start_server(accept, self._region.nodes.address(21), GATEWAY_PORT):
            yield
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def _carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            far_reader, far_writer = await asyncio.open_connection(self._region.host, GATEWAY_PORT)
            await asyncio.gather(self._pump(reader, far_writer), self._pump(far_reader, writer))
        finally:
            writer.transport.abort()

    async def _pump(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        count = 0
        try:
            with suppress(ConnectionError):
                while data := await reader.read(1 << 16):
                    count += len(data)
                    if count > self._break_after and not self.broken:
                        self.broken = True
                        return
                    writer.write(data)
                    await writer.drain()
        finally:
            writer.close()


async def join(*regions: Region) -> None:
    for region in regions:
        await region.change(peers=tuple(other.peer for other in regions if other is not region))
