"""What a backup lacks when everything dies at once: writer, materializer and all storage nodes.

In each round one client commits numbered rows until SIGKILL comes at a random moment. A new volume then begins with the
store alone, which is a folder of this machine. The processes are the engine's own, without an operator.
"""

import asyncio
import random
import statistics
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from borealis_engine.contract import names
from borealis_engine.contract.backup import BackupPlace
from borealis_engine.contract.status import DatabaseSpec
from borealis_engine.postgres.testing.place import place
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import Agent, ask
from borealis_engine.testing.clones import RestoredNodes

from benchmarks.rounds import Say

SPEC: Final = DatabaseSpec(master_username="app", master_password="a password", database_name="app", digest="d")
PROMISED_S: Final = 5.0  # commits that were acknowledged longer before the end must be in the store


@dataclass(frozen=True, slots=True, kw_only=True)
class Disaster:
    """The acknowledged commits of one round, each as the seconds from its acknowledgement to the end."""

    kept: Sequence[float]
    lost: Sequence[float]


async def measure(*, rounds: int, say: Say) -> list[Disaster]:
    """Return what each round has kept and lost."""
    found = list[Disaster]()
    for number in range(rounds):
        with place() as folder:
            found.append(await _lose_and_restore(folder))
        say(f"disaster {number + 1}/{rounds}: the last {max(found[-1].lost, default=0):.2f} s are lost")
    return found


def summarise(found: Sequence[Disaster]) -> dict[str, float]:
    """Return the age of the oldest lost commit, how many were lost against the promise, and the rest's kept share."""
    oldest = [max(each.lost, default=0.0) for each in found]
    kept = sum(age <= PROMISED_S for each in found for age in each.kept)
    lost = sum(age <= PROMISED_S for each in found for age in each.lost)
    return {
        "rpo.kills": len(found),
        "rpo.p50_s": round(statistics.median(oldest), 2),
        "rpo.max_s": round(max(oldest), 2),
        "rpo.lost_before_5s": sum(len(each.lost) for each in found) - lost,
        "rpo.kept_of_last_5s": round(kept / (kept + lost), 2),
    }


async def _lose_and_restore(folder: Path) -> Disaster:
    for name in ("store", "old", "new"):
        (folder / name).mkdir()
    backup = BackupPlace(url=f"file://{folder}/store", cluster="old", master_username="app", retention_days=1)
    async with _writer(StorageNodes(folder / "old", cluster="old", slow=None)) as writer:
        ages = await _commit_and_die(writer, backup.to_json())
    async with _writer(RestoredNodes(folder / "new", backup, "latest")) as writer:
        there = {row[0] for row in await ask(writer, SPEC, "select i from t")}
    return Disaster(
        kept=[age for row, age in enumerate(ages) if row in there],
        lost=[age for row, age in enumerate(ages) if row not in there],
    )


@asynccontextmanager
async def _writer(nodes: StorageNodes) -> AsyncIterator[Agent]:
    """Run a new volume and its writer."""
    async with nodes:
        writer = Agent(nodes, nodes.directory, 0)
        try:
            await writer.start()
            await writer.lead(SPEC)
            yield writer
        finally:
            await writer.kill()


async def _commit_and_die(writer: Agent, backup: str) -> list[float]:
    """Commit for longer than the promise, and kill everything. Return the age of each row at that moment."""
    maker, acked = Agent(writer.nodes, writer.directory, 1, program="materializer"), list[float]()
    try:
        async with await writer.connect(SPEC) as client:
            await client.execute("create table t(i int)")
            await maker.start({names.ENV_BACKUP: backup})
            await maker.until(lambda status: status.backup is not None and status.backup.latest > 0)
            end = time.monotonic() + PROMISED_S + random.uniform(1, 5)
            while time.monotonic() < end:
                await client.execute("insert into t values (%s)", (len(acked),))
                acked.append(time.monotonic())
    finally:
        await asyncio.gather(maker.kill(), writer.kill(), writer.nodes.kill(*range(6)))
    return [acked[-1] - at for at in acked]
