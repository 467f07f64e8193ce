"""What it costs PostgreSQL that its pages came from an image, once all are there: pgbench on it beside stock.

Both servers have fsync off and the same settings, and no volume takes part. So what differs is the directory, and the
library that is preloaded into the one that was attached.
"""

import shutil
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

from borealis_engine.host.account import make_private, own
from borealis_engine.images.capture import Capture
from borealis_engine.images.data_directory import DataDirectory
from borealis_engine.images.starting_image import LaterImage
from borealis_engine.images.testing import MemoryImages
from borealis_engine.postgres.image_files import FILES
from borealis_engine.proto.manifest import parse_manifest

from benchmarks.attach import serving
from benchmarks.capture import LARGEST_BLOB, POINT
from benchmarks.pgbench import TPCB, Database, PgBench
from benchmarks.processes import BenchmarkFailed
from benchmarks.reading import CLIENTS, SELECT, scan
from benchmarks.rounds import Say, order, spread
from benchmarks.stock import StockServer

SCALE: Final = 10
BUFFERS: Final = "1GB"  # so much that a scan brings all tables into them
SCRIPTS: Final = {"select": SELECT, "tpcb": TPCB}
CONFIGURED: Final = ("postgresql.conf", "pg_hba.conf", "pg_ident.conf")
Rates = Mapping[str, Mapping[str, Sequence[float]]]  # by script and side


async def measure(bench: PgBench, stock: StockServer, *, rounds: int, seconds: float, say: Say) -> Rates:
    """Load a server, attach a second one to its image, and measure both in turn."""
    bench.load(stock.database, SCALE)
    found: dict[str, dict[str, list[float]]] = {script: {"attached": [], "native": []} for script in SCRIPTS}
    async with _attached(stock) as attached:
        sides = {"attached": attached, "native": stock.database}
        for database in sides.values():
            scan(database)
        for number in range(-1, rounds):  # the first round only warms both
            for script, rates in found.items():
                for side in order(list(sides), number):
                    rate = bench.measure(sides[side], clients=CLIENTS, seconds=seconds, script=SCRIPTS[script]).tps
                    rates[side] += [rate] if number >= 0 else []
                last = ", ".join(f"{side} {each[-1]:.0f}" for side, each in rates.items() if each)
                say(f"round {number + 1}/{rounds}, {script}, an instance with all pages and stock: {last} tps")
    return found


@asynccontextmanager
async def _attached(stock: StockServer) -> AsyncIterator[Database]:
    """Start a server whose large files came page by page from an image of `stock`, which rests meanwhile."""
    data = stock.root / "attached"
    with stock.database.connect() as connection:
        connection.execute("CHECKPOINT")
    image = await _capture(stock.root)
    make_private(data, None)
    faults = (await DataDirectory.extract(image, data, FILES, sockets=stock.root, working_space=0)).faults
    shutil.copytree(stock.root / "data/pg_wal", data / "pg_wal", dirs_exist_ok=True)
    for name in CONFIGURED:
        shutil.copy(stock.root / "data" / name, data)
    if faults is None:
        raise BenchmarkFailed("the database is too small: an instance would not miss a page")
    own(data, stock.account)
    async with faults.serve():
        await faults.fill()
    with serving(stock, data, faults.map.environment) as database:
        yield database


async def _capture(root: Path) -> LaterImage:
    """Make an image of a server's directory, in memory."""
    images, capture = MemoryImages(), Capture(root / "data", root / "spool", FILES)
    captured = capture.capture(POINT, largest_blob=LARGEST_BLOB)
    name = await images.publish(captured.manifest, captured.blobs)
    return LaterImage(name, parse_manifest(captured.manifest), images.read, lazily=True)


def summarise(found: Rates) -> dict[str, float]:
    """Return the ratios by round; above 1 the attached server is faster."""
    summary: dict[str, float] = {}
    for script, rates in found.items():
        summary |= spread(f"hydrated.{script}.vs_nofsync", rates["attached"], rates["native"])
    return summary
