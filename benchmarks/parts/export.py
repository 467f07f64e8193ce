"""`borealis export` beside the restore of a compressed base backup, and its memory at two sizes.

Both backups are local and fresh. A turn ends when a stock server on durable files has answered a query.
"""

import asyncio
import json
import os
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Final

from borealis_engine.contract.names import ENV_PG_BIN
from borealis_engine.offsite.backup.image_copier import MOST_LOG
from borealis_engine.offsite.backup.store.contents import find_backups
from borealis_engine.offsite.backup.store.object_store import ObjectStore
from borealis_engine.service.host.account import make_private

from benchmarks import accounts, processes, stock, usage
from benchmarks.cluster import Cluster
from benchmarks.parts.idle import DEVELOPMENT
from benchmarks.parts.starting import IMAGE_DUE, WIDTH
from benchmarks.parts.undo import DISK_COPIES, GB_OF_A_BRANCH
from benchmarks.pgbench import Database
from benchmarks.processes import COMMAND_S, BenchmarkFailed
from benchmarks.rounds import Results, Turn, compare
from benchmarks.run import Run
from benchmarks.settling import ASK_S, await_image

CLUSTER: Final = "bench"
LOOK_S: Final = 0.1
FRESH: Final = 128 << 20  # the most WAL that a fresh backup has after its page image
SERVER: Final = Database(host=stock.ADDRESS, port=stock.FIRST_PORT, user=stock.USER, name="postgres")
UNPACK: Final = (
    "set -o pipefail; mkdir -m 700 data; {zstd} -dc {backup}/base.tar.zst | tar -xC data; "
    "tar -xf {backup}/pg_wal.tar -C data/pg_wal; sync -f data"
)


def measure(run: Run) -> Results:
    """Export a tenth of the accounts for the memory, and then all of them in turns with the peer."""
    scale = run.size.undo_scale
    run.require_space((DISK_COPIES + 0.5) * GB_OF_A_BRANCH * scale)
    found = dict[str, float]()
    with _backing_up(run, max(1, scale // 10)) as store, run.folder("exported") as folder:
        found["export.memory.few.mib"] = _export(run, store, folder) >> 20
        found["export.memory.few.gb"] = _measure_gigabytes(folder)
    with _backing_up(run, scale) as store, run.folder("base") as base:
        with run.folder("exported") as folder:
            found["export.memory.many.mib"] = _export(run, store, folder) >> 20
            found["export.memory.many.gb"] = _measure_gigabytes(folder)
            _take_base_backup(run, folder, base)
        turns = (partial(_time_export, run, store), partial(_time_restore, run, base))
        return found | compare("export.peer", *turns, lambda take: take(), run.size.rounds, run.say, repeats=1)


@contextmanager
def _backing_up(run: Run, scale: int) -> Iterator[Path]:
    """Yield an object store whose newest page image has the accounts. Their cluster is gone."""
    with run.folder("store") as store:
        with run.cluster("source", {**DEVELOPMENT, "backup": {"url": store.as_uri()}}) as cluster:
            run.say(f"loading scale {scale}")
            accounts.load(run.bench, cluster.database, scale, width=WIDTH, fillfactor=90)
            _await_stored_image(cluster, store)
        yield store


def _await_stored_image(cluster: Cluster, store: Path) -> None:
    """Write WAL without data until the backup takes a new page image, and wait until it has all commits."""
    loaded = cluster.flushed()
    while (newest := _find_newest_image(store)) < max(loaded, cluster.flushed() - FRESH):
        _await_next_image(cluster, store, newest)
    cluster.await_backup(seconds=COMMAND_S)


def _await_next_image(cluster: Cluster, store: Path, newest: int) -> None:
    cluster.database.ask(IMAGE_DUE)
    while cluster.flushed() < newest + MOST_LOG + FRESH:
        cluster.database.ask(IMAGE_DUE)
    await_image(cluster)
    cluster.until(lambda: _find_newest_image(store) > newest, "no image is stored", seconds=COMMAND_S, every=ASK_S)


def _find_newest_image(store: Path) -> int:
    """Return the LSN from which an export would replay the log."""

    async def find() -> int:
        [contents] = await find_backups(ObjectStore(store.as_uri(), None), CLUSTER)
        await contents.read()
        return max((each.image.log_start for each in contents.find_restorable()), default=0)

    return asyncio.run(find())


def _export(run: Run, store: Path, folder: Path) -> int:
    """Export into `data` in a folder. Return the peak memory of the command and its server in bytes."""
    make_private(folder, run.account)
    program = Path(sys.executable).with_name("borealis")
    words = [f"--url={store.as_uri()}", f"--superuser={stock.USER}", "--output=json"]
    environment = {**os.environ, ENV_PG_BIN: str(run.binaries.directory)}
    peak = 0
    with (
        (folder / "export.log").open("w+") as log,
        subprocess.Popen(
            [program, "export", CLUSTER, folder / "data", *words], env=environment, stdout=subprocess.PIPE, stderr=log
        ) as command,
    ):
        while command.poll() is None:
            peak = max(peak, usage.measure_memory([command.pid]))
            time.sleep(LOOK_S)
        if command.returncode or json.loads(command.communicate()[0])["warnings"]:
            raise BenchmarkFailed(f"the export has failed: {(folder / 'export.log').read_text()[-1000:]}")
    (folder / "data/pg_hba.conf").write_text("host all all all trust\nhost replication all all trust\n")
    return peak


def _measure_gigabytes(folder: Path) -> float:
    return round(sum(file.stat().st_size for file in (folder / "data/base").rglob("*")) / 1e9, 1)


def _take_base_backup(run: Run, folder: Path, base: Path) -> None:
    make_private(base, run.account)
    words = ["--checkpoint=fast", "--format=tar", "--compress=zstd", f"--pgdata={base / 'backup'}"]
    with stock.serving(run, folder, SERVER, {}):
        command = [run.binaries.path("pg_basebackup"), *words, f"--dbname={SERVER.conninfo}"]
        processes.run(command, cwd=base, account=run.account)


def _time_export(run: Run, store: Path) -> Turn:
    with run.folder("exported") as folder:
        began = time.monotonic()
        _export(run, store, folder)
        return _finish_turn(run, folder, began)


def _time_restore(run: Run, base: Path) -> Turn:
    zstd = shutil.which("zstd", path=str(run.binaries.directory)) or "zstd"
    with run.folder("restored") as folder:
        make_private(folder, run.account)
        began = time.monotonic()
        script = UNPACK.format(zstd=zstd, backup=shlex.quote(str(base / "backup")))
        processes.run(["bash", "-ec", script], cwd=folder, account=run.account)
        return _finish_turn(run, folder, began)


def _finish_turn(run: Run, folder: Path, began: float) -> Turn:
    with stock.serving(run, folder, SERVER, {}):
        return {"": time.monotonic() - began}
