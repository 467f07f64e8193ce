"""A fake pod with only a control server and a probe server, which tests can call with any role's certificate."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

import aiohttp

from borealis_engine.contract import names
from borealis_engine.contract.status import StorageState, StorageStatus
from borealis_engine.contract.volume import Generation, Member, MemberId, VolumeConfig
from borealis_engine.service.accept_limiter import Drop
from borealis_engine.service.host.testing import allocate_address
from borealis_engine.testing.authority import make_certificates
from borealis_engine.volume.transport.control_server import Changes, Reply, Surface, serve_control, serve_probes
from borealis_engine.volume.transport.tls import load_tls

CLUSTER = "uid-1"
SIX = tuple(Member(id=MemberId(f"m{n}"), name=f"n{n}", zone="a") for n in range(6))
DEADLINE_S = 10.0


@dataclass(slots=True)
class ControlPod:
    """A fake pod with the HTTP servers for operator commands and health probes, and client certificates for them."""

    host: str
    folders: dict[str, Path]
    foreign: Path
    config: VolumeConfig
    ready: bool = False
    message: str = ""
    commanded: list[bytes] = field(default_factory=list)
    drops: list[Drop] = field(default_factory=list)
    changes: Changes = field(default_factory=Changes)

    def status(self) -> StorageStatus:
        return StorageStatus(name="pod", member="m", state=StorageState.EMPTY, message=self.message)

    def configure(self, config: VolumeConfig) -> VolumeConfig:
        if config.version > self.config.version:
            self.config = config
        return self.config

    async def command(self, body: bytes) -> Reply:
        self.commanded.append(body)
        return Reply(body={"accepted": True})

    async def call(self, method: str, path: str, role: str, *, uid: str = CLUSTER, body: str = "") -> tuple[int, str]:
        folder = self.foreign / role if uid != CLUSTER else self.folders[role]
        url = f"https://{self.host}:{names.CONTROL_PORT}{path}"
        context = load_tls(folder, cluster_uid=uid).client
        async with (
            aiohttp.ClientSession() as session,
            session.request(method, url, ssl=context, data=body) as reply,
        ):
            return reply.status, await reply.text()


@asynccontextmanager
async def control_pod(tmp_path: Path) -> AsyncIterator[ControlPod]:
    folders = make_certificates(tmp_path / "own", cluster_uid=CLUSTER)
    make_certificates(tmp_path / "foreign", cluster_uid="uid-2")
    config = VolumeConfig(cluster_uid=CLUSTER, generation=Generation(1), revision=1, sealed=True, members=SIX)
    host = allocate_address()
    pod = ControlPod(host=host, folders=folders, foreign=tmp_path / "foreign", config=config)
    surface = Surface(
        status=pod.status,
        configure=pod.configure,
        configuration=lambda: pod.config,
        ready=lambda: pod.ready,
        commands={("POST", names.PROMOTE): pod.command},
        dropped=pod.drops.append,
    )
    tls = load_tls(folders[names.ROLE_STORAGE], cluster_uid=CLUSTER)
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(serve_control(surface, pod.changes, tls, host=host))
        await stack.enter_async_context(serve_probes(surface, host=host))
        yield pod
