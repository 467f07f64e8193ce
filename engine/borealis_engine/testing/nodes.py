"""Six real `borealis-storage` processes on addresses of a loopback subnet of their own.

Every run uses a different subnet of 127/8, so concurrent runs can all use the well-known ports. Processes die with
their parent. Logs are written to `<directory>/<name>.log`.
"""

import asyncio
import os
import random
import secrets
import signal
import ssl
import uuid
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from types import TracebackType
from typing import Self

import aiohttp

from borealis_engine.contract import names
from borealis_engine.contract.status import Claim, StorageState, StorageStatus
from borealis_engine.contract.volume import Generation, Joining, Member, MemberId, VolumeConfig
from borealis_engine.service.host.testing import allocate_subnet
from borealis_engine.testing.authority import make_certificates
from borealis_engine.testing.forked import ENV_SYNC_DELAY, Program
from borealis_engine.volume.encryption.ring import KEY_BYTES, KeyRing
from borealis_engine.volume.kms.secret_key import CURRENT, SecretKey
from borealis_engine.volume.kms.wrapping import wrap_ring
from borealis_engine.volume.transport.tls import Tls, load_tls

START_DEADLINE_S = 30.0
SLOW_MEMBER = 5
SYNC_DELAY_S = 0.01
_POLL_S = 0.05


class LoopbackCluster:
    """What the pods of one cluster have in common: addresses, certificates, environment."""

    config: VolumeConfig

    def __init__(self, directory: Path, *, lease_s: float, cluster: str) -> None:
        self.directory = directory
        self.cluster = cluster
        self.cluster_uid = str(uuid.uuid4())
        self.lease_s = lease_s
        self.subnet = allocate_subnet()
        self.certificates = make_certificates(directory / "tls", cluster_uid=self.cluster_uid)
        self.keys: KeyRing | None = None  # see `encrypt`
        self.key_folder = directory / "key"  # as the Secret of a `secret://` key is mounted
        self._contexts: dict[str, Tls] = {}
        # Members' ids decide where blobs belong: the same in each run, so that no test passes or fails by chance
        self._ids = random.Random(cluster)

    def encrypt(self, *, source: LoopbackCluster | None = None) -> Self:
        """Enable encryption, by creating a key file and a wrapped key ring. Call this before starting any process.

        With `source`, share that cluster's key file and inherit its data keys. Otherwise generate a new key.
        """
        self.keys = KeyRing.generate()
        key_id = f"secret://{self.cluster}-key"
        if source is not None and source.keys is not None:
            self.keys.inherit(source.keys)
            self.key_folder = source.key_folder
            key_id = source.config.kms_key_id
        else:
            self.key_folder.mkdir()
            (self.key_folder / CURRENT).write_bytes(secrets.token_bytes(KEY_BYTES))
        wrapped = wrap_ring(SecretKey(key_id, self.key_folder), self.keys)
        self.config = replace(self.config, kms_key_id=key_id, key_ring=wrapped)
        return self

    def address(self, number: int) -> str:
        """Return loopback address `number` of this test's subnet. Storage nodes use 1 to 6, and instances the rest."""
        return f"{self.subnet}.{number}"

    def tls(self, role: str) -> Tls:
        """Return the TLS contexts of a role, the same ones each time."""
        if role not in self._contexts:
            self._contexts[role] = load_tls(self.certificates[role], cluster_uid=self.cluster_uid)
        return self._contexts[role]

    def _operator(self) -> ssl.SSLContext:
        return self.tls(names.ROLE_OPERATOR).client

    def environment(self, role: str, *, pod: str, ip: str, zone: str, data: Path) -> dict[str, str]:
        """Return the environment of a pod of this cluster, as the operator would make it."""
        return {
            **os.environ,
            names.ENV_CLUSTER: self.cluster,
            names.ENV_CLUSTER_UID: self.cluster_uid,
            names.ENV_ZONE: zone,
            names.ENV_TLS_DIR: str(self.certificates[role]),
            names.ENV_VOLUME: self.config.to_json(),
            names.ENV_DATA_DIR: str(data),
            names.ENV_LEASE_SECONDS: str(self.lease_s),
            names.ENV_POD_NAME: pod,
            names.ENV_POD_UID: str(uuid.uuid4()),
            names.ENV_POD_IP: ip,
            **({names.ENV_KMS_SECRET_DIR: str(self.key_folder)} if self.keys and role == names.ROLE_INSTANCE else {}),
        }

    def _member(self, number: int) -> Member:
        return Member(
            id=MemberId(self._ids.randbytes(8).hex()),
            name=f"{self.cluster}-storage-{number}",
            zone=f"zone-{'abc'[number % 3]}",
            address=f"{self.subnet}.{number + 1}:{names.LOG_PORT}",
        )


class StorageNodes(LoopbackCluster):
    """The storage node processes of a test volume. As an async context manager, it starts and kills them all.

    One node has a deliberately slow disk. That exposes tests which wrongly assume that all six nodes have a write as
    soon as a quorum has acknowledged it.
    """

    def __init__(
        self,
        directory: Path,
        *,
        count: int = 6,
        lease_s: float = names.DEFAULT_LEASE_S,
        cluster: str = "test",
        slow: int | None = SLOW_MEMBER,
    ) -> None:
        super().__init__(directory, lease_s=lease_s, cluster=cluster)
        self._slow = slow
        self.config = VolumeConfig(
            cluster_uid=self.cluster_uid,
            generation=Generation(1),
            revision=1,
            sealed=True,
            members=tuple(self._member(number) for number in range(count)),
            level=int(names.PROTOCOL),
        )
        self._known = dict(enumerate(self.config.members))  # by number; a number beyond the first joins later
        self.processes: dict[int, Program] = {}

    async def __aenter__(self) -> Self:
        await self.start(*range(len(self.config.members)))
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.kill(*list(self.processes))

    async def start(self, *numbers: int, format_disk: bool = True) -> None:
        """Start the given nodes, and wait until each answers a status request."""
        for number in numbers:
            await self._spawn(number, format_disk=format_disk)
        for number in numbers:
            await self.answering(number)

    async def kill(self, *numbers: int) -> None:
        """SIGKILL nodes and reap them."""
        await self._end(numbers, signal.SIGKILL)

    async def stop(self, *numbers: int) -> None:
        """SIGTERM nodes and reap them."""
        await self._end(numbers, signal.SIGTERM)

    @asynccontextmanager
    async def frozen(self, *numbers: int) -> AsyncIterator[None]:
        """Suspend nodes with SIGSTOP during the block, which begins once all their threads have stopped."""
        held = [self.processes[number] for number in numbers]
        try:
            for process in held:
                await process.freeze()
            yield
        finally:
            for process in held:
                process.send_signal(signal.SIGCONT)

    async def push(self, config: VolumeConfig, *numbers: int) -> None:
        """Make `config` the volume's configuration, and send it to the given nodes as the operator does."""
        self.config = config
        async with aiohttp.ClientSession() as session:
            for number in numbers:
                url = f"https://{self.address(number + 1)}:{names.CONTROL_PORT}{names.VOLUME}"
                async with session.put(url, data=config.to_json(), ssl=self._operator()) as reply:
                    reply.raise_for_status()

    async def hold(self, number: int, size: int) -> None:
        """Set a node's disk space limit in bytes, as the operator does."""
        url = f"https://{self.address(number + 1)}:{names.CONTROL_PORT}{names.CLAIM}"
        async with (
            aiohttp.ClientSession() as session,
            session.put(url, data=Claim(size=size).to_json(), ssl=self._operator()) as reply,
        ):
            reply.raise_for_status()

    async def join(self, number: int, *, replaces: int) -> VolumeConfig:
        """Start a node with an empty disk to replace a member. Return the configuration that includes both nodes."""
        generation = Generation(self.config.generation + 1)
        joining = Joining(member=self._member(number), replaces=self.config.members[replaces].id)
        self.config = replace(self.config, generation=generation, joining=joining)
        self._known[number] = joining.member
        await self.start(number)
        return self.config

    async def add_page_node(self, number: int) -> Member:
        """Start a page node, which stores pages but no log, and add it to the configuration of all nodes."""
        node = self._known[number] = self._member(number)
        config = replace(self.config, revision=self.config.revision + 1, page_nodes=(*self.config.page_nodes, node))
        others = list(self.processes)
        self.config = config
        await self.start(number)
        await self.push(config, *others)
        return node

    def joined(self) -> VolumeConfig:
        """Return the configuration after the joining node has replaced the old member."""
        config = self.config
        joining = self.config.joining
        if joining is None:
            raise ValueError("nobody is joining")
        six = config.next_members
        return replace(config, generation=Generation(config.generation + 1), members=six, joining=None)

    def given_up(self) -> VolumeConfig:
        """Return the configuration after an abandoned replacement: the old six members, without the joining node."""
        return replace(self.config, generation=Generation(self.config.generation + 1), joining=None)

    def known(self, number: int) -> Member:
        """Return the `Member` of test node `number`, even if that node has left the volume's configuration."""
        return self._known[number]

    async def status(self, number: int) -> StorageStatus:
        """Fetch one node's status from its control port."""
        async with aiohttp.ClientSession() as session:
            return await self._read_status(session, number)

    async def answering(self, number: int) -> StorageStatus:
        """Wait until the node answers. Raise TimeoutError with its log after START_DEADLINE_S."""
        try:
            async with asyncio.timeout(START_DEADLINE_S):
                while True:
                    try:
                        return await self.status(number)
                    except aiohttp.ClientError:
                        if number in self.processes and self.processes[number].returncode is not None:
                            raise RuntimeError(f"storage node {number} ended:\n{self.log(number)}") from None
                        await asyncio.sleep(_POLL_S)
        except TimeoutError as error:
            raise TimeoutError(f"storage node {number} does not answer:\n{self.log(number)}") from error

    async def reaches(
        self, number: int, *, flush: int, epoch: int = 0, durable: int = 0, deadline_s: float = START_DEADLINE_S
    ) -> StorageStatus:
        """Wait until the node is current, and has reached the given epoch, flush LSN and durable LSN."""

        def reached(status: StorageStatus) -> bool:
            current = status.state is StorageState.CURRENT and status.epoch >= epoch
            return current and status.flush_lsn >= flush and status.durable_lsn >= durable

        return await self.shows(number, reached, deadline_s)

    async def shows(
        self, number: int, wanted: Callable[[StorageStatus], bool], deadline_s: float = START_DEADLINE_S
    ) -> StorageStatus:
        """Wait until a node's status satisfies `wanted`. Raise TimeoutError with its log after `deadline_s`."""
        status = await self.answering(number)
        try:
            # One connection for all polls: a TLS handshake costs fifteen times as much as a request.
            async with asyncio.timeout(deadline_s), aiohttp.ClientSession() as session:
                while not wanted(status):
                    await asyncio.sleep(_POLL_S)
                    status = await self._read_status(session, number)
        except TimeoutError as error:
            raise TimeoutError(f"storage node {number} is at {status}:\n{self.log(number)}") from error
        return status

    async def ends(self, number: int) -> int:
        """Wait until a node's process exits by itself, and return its exit status."""
        async with asyncio.timeout(START_DEADLINE_S):
            return await self.processes[number].wait()

    def log(self, number: int) -> str:
        """Return what a node has logged so far."""
        path = self._log_path(number)
        return path.read_text() if path.exists() else ""

    async def _read_status(self, session: aiohttp.ClientSession, number: int) -> StorageStatus:
        url = f"https://{self.address(number + 1)}:{names.CONTROL_PORT}{names.STATUS}"
        async with session.get(url, ssl=self._operator()) as reply:
            return StorageStatus.from_json(await reply.read())

    def data(self, number: int) -> Path:
        """Return a node's data directory."""
        return self.directory / self._known[number].name

    def _log_path(self, number: int) -> Path:
        return self.directory / f"{self._known[number].name}.log"

    async def _spawn(self, number: int, *, format_disk: bool) -> None:
        member = self._known[number]
        self.data(number).mkdir(parents=True, exist_ok=True)
        environment = self.environment(
            names.ROLE_STORAGE,
            pod=member.name,
            ip=self.address(number + 1),
            zone=member.zone,
            data=self.data(number),
        )
        environment[names.ENV_MEMBER_ID] = member.id
        environment[names.ENV_FORMAT] = "true" if format_disk else "false"
        if number == self._slow:
            environment[ENV_SYNC_DELAY] = str(SYNC_DELAY_S)
        main = "borealis_engine.main.storage:main"
        self.processes[number] = await Program.start(main, environment=environment, output=self._log_path(number))

    async def _end(self, numbers: Iterable[int], how: signal.Signals) -> None:
        ending = [self.processes.pop(number) for number in numbers if number in self.processes]
        for process in ending:
            if process.returncode is None:
                process.send_signal(how)
        for process in ending:
            async with asyncio.timeout(START_DEADLINE_S):
                await process.wait()
