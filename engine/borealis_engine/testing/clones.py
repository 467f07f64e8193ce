"""Test storage nodes for a clone or a restored cluster. They pin the source's page image as the operator would."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import aiohttp

from borealis_engine.contract import names
from borealis_engine.contract.backup import BackupPlace
from borealis_engine.contract.volume import LentImage, OriginBackup, OriginVolume
from borealis_engine.testing.agents import POLL_S, Agent
from borealis_engine.testing.nodes import StorageNodes


class CloneNodes(StorageNodes):
    """The volume of a copy-on-write clone of `source` at a restore point. `agents` are its instances."""

    def __init__(self, directory: Path, source: StorageNodes, point: str, *, cluster: str = "copy") -> None:
        super().__init__(directory, cluster=cluster)
        self.sources: list[StorageNodes] = [source, *(source.sources if isinstance(source, CloneNodes) else ())]
        self.config = replace(self.config, origins=self._describe_origins(), copy_on_write=True, replay_target=0.2)
        self.agents = [Agent(self, directory, number) for number in range(3)]
        self._point = point

    def environment(self, role: str, *, pod: str, ip: str, zone: str, data: Path) -> dict[str, str]:
        """Return a pod's environment, plus the restore point and the certificates for all source volumes."""
        guests = {
            names.ENV_GUEST_TLS_DIR.format(number): str(source.certificates[names.ROLE_GUEST])
            for number, source in enumerate(self.sources)
        }
        own = super().environment(role, pod=pod, ip=ip, zone=zone, data=data)
        return {**own, **guests, names.ENV_SOURCE_POINT: self._point}

    async def lend(self) -> None:
        """Pin on the source the page images that this clone reads from, and reconfigure the clone's instances."""
        source = self.sources[0]
        images = {image.borrows for image in (await self.status(0)).images} - {""}
        if new := {LentImage(clone=self.cluster_uid, image=image) for image in images} - {*source.config.loans}:
            await revise(source, loans=(*source.config.loans, *new))
            await revise(self, *self.agents, origins=self._describe_origins())

    def _describe_origins(self) -> tuple[OriginVolume, ...]:
        return tuple(OriginVolume(cluster=s.cluster, config=replace(s.config, origins=())) for s in self.sources)


class RestoredNodes(StorageNodes):
    """The storage nodes of a test cluster that is restored from a backup, and reads pages from the backup on demand."""

    def __init__(self, directory: Path, place: BackupPlace, point: str) -> None:
        super().__init__(directory, cluster="restored")
        backup = OriginBackup(url=place.url, cluster=place.cluster, borrower=self.cluster_uid)
        self.config = replace(self.config, origin_backup=backup, copy_on_write=True)
        self._variables = {names.ENV_SOURCE_POINT: point, names.ENV_SOURCE_BACKUP: place.to_json()}

    def environment(self, role: str, *, pod: str, ip: str, zone: str, data: Path) -> dict[str, str]:
        """Return a pod's environment, plus the backup's location and the restore point."""
        return {**super().environment(role, pod=pod, ip=ip, zone=zone, data=data), **self._variables}


async def count_bytes(nodes: StorageNodes) -> tuple[int, int]:
    """Return the total bytes of blobs that a clone's nodes store, and the bytes that they borrow from its source.

    Wait first until all six nodes report their pages for the current revision of the configuration.
    """
    while True:
        statuses = [await nodes.status(number) for number in range(6)]
        if all(status.pages_revision == nodes.config.revision for status in statuses):
            assert not any(status.pages_missing for status in statuses)
            return sum(s.page_bytes for s in statuses), sum(s.bytes_borrowed for s in statuses)
        await asyncio.sleep(0.2)


async def revise(nodes: StorageNodes, *agents: Agent, **changes: Any) -> None:
    """Apply `changes` to the volume's configuration, and send the new revision to the nodes and running `agents`."""
    await nodes.push(replace(nodes.config, revision=nodes.config.revision + 1, **changes), *nodes.processes)
    for agent in agents:
        with suppress(aiohttp.ClientConnectorError):
            await agent.put(names.VOLUME, nodes.config.to_json())


@asynccontextmanager
async def cloning(nodes: CloneNodes, *, lends: bool = True) -> AsyncIterator[list[Agent]]:
    """Run a clone's storage nodes during the block, and yield its agents, which are not started yet.

    With `lends`, keep pinning the page images that the clone needs on its source volume, as the operator would.
    """

    async def keep_lending() -> None:
        while lends:
            await nodes.lend()
            await asyncio.sleep(4 * POLL_S)

    async with nodes:
        lending = asyncio.create_task(keep_lending())
        try:
            yield nodes.agents
        finally:
            for agent in nodes.agents:
                await agent.kill()
            lending.cancel()
            with suppress(asyncio.CancelledError):
                await lending
