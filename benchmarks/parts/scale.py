"""What a new reader and a cold read cost in a synthetic database of terabytes, beside one of 1 GiB.

Each side is a volume with a writer. `tests.terabytes` has the recipe. The first TiB consists of tables, and all further
files belong to none.
"""

import asyncio
import random
import signal
import subprocess
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Final

from borealis_engine.contract.status import DatabaseSpec, Role
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import Agent, ask

from benchmarks import blob_names
from benchmarks.processes import BenchmarkFailed
from benchmarks.rounds import Results, Turn
from benchmarks.run import Run
from benchmarks.usage import beneath, memory_of
from tests.terabytes import ROWS, create_twins, name_spare_copies, publish_copies

SPEC: Final = DatabaseSpec(master_username="app", master_password="a password", database_name="app", digest="d")
DISK: Final = 512 << 20  # of the reader, which therefore fetches no pages in the background
TWINS: Final = 1024
READS: Final = 5000  # of a turn, after as many that open the tables
READ: Final = """
    do $$ declare row record; filler text; begin
    for row in select * from unnest(array{tables}, array{keys}) as pairs(name, id) loop
        execute format('select filler from %I where id = $1', row.name) into strict filler using row.id;
        assert filler = md5(row.id::text);
    end loop; end $$
"""


class Volume:
    """Storage nodes with a writer, to which a reader is added for each turn."""

    def __init__(self, folder: Path, twins: int) -> None:
        self.nodes = StorageNodes(folder, lease_s=20.0, slow=None)
        self.nodes.config = replace(self.nodes.config, replay_target=1.0)
        self.writer = Agent(self.nodes, folder, 0)
        self.reader = Agent(self.nodes, folder, 1)
        self.maker = Agent(self.nodes, folder, 2, program="materializer")
        self.twins = twins

    async def create(self) -> None:
        """Start the storage nodes, and create the tables."""
        await self.nodes.__aenter__()
        await asyncio.gather(self.writer.start(), self.maker.start())
        await self.writer.lead(SPEC)
        await ask(self.writer, SPEC, "create table tiny as select 1")
        await create_twins(self.writer, self.maker, SPEC, self.twins)
        await self._start_writer()

    async def add_files(self, table: str, count: int) -> None:
        """Replace the files of the last call with at least as many copies of a table's file."""
        [(model,)] = await ask(self.writer, SPEC, f"select pg_relation_filepath('{table}')")
        await publish_copies(self.nodes, name_spare_copies(str(model), count))

    async def start_reader(self) -> Turn:
        """Return the CPU time of a new reader's processes up to its first row, and the peak memory of its agent."""
        pid = await self._attach_reader()
        await ask(self.reader, SPEC, "select * from model where id = 1")
        turn = {
            "": sum(each.own_s + each.reaped_s for each in beneath([pid])),
            "memory": memory_of(pid, "VmHWM") / 2**20,
        }
        await self._stop_reader()
        return turn

    async def read_by_key(self) -> Turn:
        """Return CPU milliseconds: the agent's for a row and for a missed page, and the instance's for a row."""
        pid = await self._attach_reader()
        tables = [f"twin_{number}" for number in range(self.twins)] or ["model"]
        readings = list[tuple[float, float, int]]()
        async with await self.reader.connect(SPEC) as client:
            for _ in range(2):
                keys = random.choices(range(1, ROWS), k=READS)
                await client.execute(READ.format(tables=random.choices(tables, k=READS), keys=keys))
                agent, *server = beneath([pid])
                cache = (await self.reader.status()).cache
                assert cache is not None
                readings.append((agent.own_s, sum(each.own_s for each in server), cache.misses))
        await self._stop_reader()
        agent_s, server_s, misses = (after - before for before, after in zip(*readings, strict=True))
        return {
            "": 1e3 * agent_s / READS,
            "page": 1e3 * agent_s / misses,
            "instance": 1e3 * (agent_s + server_s) / READS,
        }

    async def aclose(self) -> None:
        """End all processes of the volume."""
        for agent in (self.reader, self.writer, self.maker):
            await agent.kill()
        await self.nodes.__aexit__(None, None, None)

    async def _start_writer(self) -> None:
        await self.writer.start()
        await self.writer.ready(Role.READER)
        await self.writer.take_over()
        await self.writer.ready(Role.WRITER)

    async def _attach_reader(self) -> int:
        await self.reader.start()
        await self.reader.ready(Role.READER)
        assert self.reader.process is not None
        return self.reader.process.pid

    async def _stop_reader(self) -> None:
        assert self.reader.process is not None
        self.reader.process.send_signal(signal.SIGTERM)  # so it deletes its directory, and not the next one
        await self.reader.ended()


def measure(run: Run) -> Results:
    """Return the figures of the large database as `ours`, and those of the small one as `peer`."""
    with asyncio.Runner() as runner, ExitStack() as stack:
        small = _open_volume(stack, runner, stack.enter_context(run.folder("small")), 0)
        large = _open_volume(stack, runner, stack.enter_context(run.folder("large")), TWINS)
        runner.run(_create_both(small, large))
        found = run.compare("scale.read", large, small, lambda side: runner.run(side.read_by_key()))
        for key, table, count in (("reader", "model", 15 * TWINS), ("files", "tiny", 20 * run.size.tables)):
            runner.run(large.add_files(table, count))
            found |= run.compare(f"scale.{key}", large, small, lambda side: runner.run(side.start_reader()))
        return found


def measure_storage_node(run: Run) -> Results:
    """Return the peak memory of a storage node with the blobs of 10 TB."""
    with run.folder("blob-names") as folder:
        return {"scale.storage.mib": max(asyncio.run(blob_names.measure(folder, 10)).values()) >> 20}


async def _create_both(small: Volume, large: Volume) -> None:
    await asyncio.gather(small.create(), large.create())


def _open_volume(stack: ExitStack, runner: asyncio.Runner, folder: Path, twins: int) -> Volume:
    volume = Volume(folder, twins)
    disk = folder / f"data-{volume.reader.number}"
    disk.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK}", "none", disk], check=False).returncode:
        raise BenchmarkFailed("no small disk can be mounted: run this part as root")
    stack.callback(lambda: subprocess.run(["umount", "--lazy", disk], check=True))
    stack.callback(lambda: runner.run(volume.aclose()))
    return volume
