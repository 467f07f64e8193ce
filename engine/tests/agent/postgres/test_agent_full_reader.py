"""A reader whose disk is nearly full says so, and lets another one take over."""

import asyncio
import os
import shutil
from pathlib import Path

import pytest
from borealis_engine.contract import names
from borealis_engine.contract.status import WRITING, DatabaseSpec, Role, Turn
from borealis_engine.instance.agent.failover.succession import WRITER_MIB
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import Agent

from .test_agent_sparse_images import small_disk

pytestmark = [pytest.mark.postgres, pytest.mark.engine("postgresql"), pytest.mark.long]
SPEC = DatabaseSpec(master_username="master", master_password="secret", database_name="app", digest="d1")
LEFT = WRITER_MIB // 3 << 20  # too little also after the reader has spilled its pages


async def test_a_reader_with_a_full_disk_lets_a_later_turn_go_first(folder: Path) -> None:
    async with StorageNodes(folder, lease_s=4.0) as nodes:
        writer, full, sound = agents = [Agent(nodes, folder, number) for number in range(3)]
        with small_disk(full, 256):
            try:
                await asyncio.gather(*(agent.start() for agent in agents))
                await writer.lead(SPEC)
                for place, reader in enumerate((full, sound)):
                    assert not (await reader.ready(Role.READER)).faults
                    turn = Turn(allowed=True, place=place, last_of_tier=place, places=30)
                    assert await reader.put(names.TURN, turn.to_json()) == 200
                disk = folder / f"data-{full.number}"
                with (disk / "ballast").open("wb") as ballast:
                    os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(disk).free - LEFT)
                assert "MiB free" in (await full.status()).faults[WRITING]
                await writer.kill()
                await sound.until(lambda status: status.role is Role.WRITER or "starting a failover" in full.log())
                assert "starting a failover" not in full.log()
                (disk / "ballast").unlink()
                assert not (await full.status()).faults
            finally:
                for agent in agents:
                    await agent.kill()
