"""Runs one storage node in the test's process, with real connections and a disk into which faults can be injected."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from borealis_engine.contract.names import ROLE_INSTANCE, ROLE_STORAGE
from borealis_engine.contract.volume import Epoch, Generation, Member, MemberId, VolumeConfig
from borealis_engine.service.host.testing import allocate_address
from borealis_engine.storage.disk.journal import Sizes
from borealis_engine.storage.disk.member import open_store
from borealis_engine.storage.disk.recovery import DEFAULT_SIZES
from borealis_engine.storage.server.clock import StallFreeClock
from borealis_engine.storage.server.metrics import StorageMetrics
from borealis_engine.storage.server.shell import Shell
from borealis_engine.volume.core.member.node import Node
from borealis_engine.volume.core.messages import Prepare, Promise, SpaceLeft
from borealis_engine.volume.transport.channel import Endpoint
from borealis_engine.volume.transport.dial import Conversation
from borealis_engine.volume.transport.tls import Tls, load_tls

CLUSTER = "uid-1"
MEMBER = MemberId("00112233aabbccdd")


class InProcessNode:
    """A storage node that runs in this process, and listens on a real log port."""

    def __init__(self, folders: dict[str, Path], disk: Any, *, sizes: Sizes = DEFAULT_SIZES) -> None:
        self.disk = disk
        self.folders = folders
        host = allocate_address()
        self.member = Member(id=MEMBER, name="node", zone="a", address=f"{host}:7400")
        others = tuple(Member(id=MemberId(f"{n:016d}"), name=f"n{n}", zone="b") for n in range(5))
        self.config = VolumeConfig(
            cluster_uid=CLUSTER,
            generation=Generation(1),
            revision=1,
            sealed=True,
            members=(self.member, *others),
        )
        store = open_store(disk, member=MEMBER, cluster_uid=CLUSTER, allow_format=True, sizes=sizes)
        self.clock = StallFreeClock()
        self.node = Node(
            member=MEMBER,
            config=self.config,
            durable=store.journal.state,
            images=store.images.extents,
            lease=1.0,
            now=self.clock.now(),
        )
        self.shell = Shell(
            node=self.node, store=store, tls=self.tls(ROLE_STORAGE), clock=self.clock, metrics=StorageMetrics()
        )

    def tls(self, role: str) -> Tls:
        """Return the TLS contexts with the certificate of one kind of pod (`role`), such as an instance."""
        return load_tls(self.folders[role], cluster_uid=CLUSTER)

    def endpoint(self, role: str = ROLE_INSTANCE, generation: int = 1) -> Endpoint:
        """Return the TLS credentials and identity with which a test client in `role` connects to the node."""
        return Endpoint(tls=self.tls(role), identity="candidate", generation=lambda: generation)

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[None]:
        """Listen on the node's log port until the block ends."""
        host, _, port = self.member.address.rpartition(":")
        self.shell.start()
        self.shell.port.listen(host, int(port))
        try:
            yield
        finally:
            await self.shell.aclose()


async def prepare(conversation: Conversation, epoch: int) -> Promise:
    """Request the node's binding vote for a new leader in `epoch`, and return its answer."""
    await conversation.send(Prepare(epoch=Epoch(epoch), owner="candidate"))
    while isinstance(promise := await conversation.receive(), SpaceLeft):
        pass  # the node may report its free space at any time
    assert isinstance(promise, Promise), promise
    return promise
