"""The repair of a damaged page in a directory with a cache, for any SQL engine."""

import asyncio
import os
from pathlib import Path
from types import SimpleNamespace

import pytest
from borealis_engine.instance.agent.disk import damage
from borealis_engine.instance.agent.disk.only_copy import OnlyCopy
from borealis_engine.instance.agent.monitoring.counters import Counters
from borealis_engine.instance.images.testing import TOY, ToyFiles
from borealis_engine.instance.sql_engine.damage import DamagedPage, DamageReports
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.proto.pages import PAGE
from borealis_engine.volume.transport.tasks import stop_tasks

from .caches import FIRST, lay_out, needs_library

pytestmark = [needs_library, pytest.mark.slow]


def spoil(path: Path, page: int) -> None:
    with path.open("r+b", buffering=0) as file:
        os.pwrite(file.fileno(), ToyFiles.ROTTEN, page * PAGE)


async def test_only_a_page_without_a_copy_costs_the_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(damage, "LOOK_S", 0.01)
    cached = await lay_out(tmp_path)
    reports = DamageReports()
    replica = SimpleNamespace(
        data=cached.path,
        directory=cached.directory,
        cache=cached.cache,
        engine=SimpleNamespace(files=TOY),
        server=SimpleNamespace(damage=reports),
        records=SimpleNamespace(gone=""),
        only_copy=OnlyCopy(),
    )
    counters = Counters()
    async with cached.serve():
        watch = asyncio.create_task(damage.DamageRepair(tmp_path, counters, lambda: None).watch(replica))
        try:
            await cached.run(f"read({FIRST!r}, 0); write({FIRST!r}, 1, 7)", on_both=True)
            spoil(cached.path / FIRST, 0)
            reports.add(DamagedPage(path=FIRST, offset=0, size=PAGE))
            await eventually(lambda: cached.missing() & 1)
            await cached.assert_complete()
            assert (counters.damaged_pages, replica.records.gone) == (1, "")

            spoil(cached.path / FIRST, 1)
            reports.add(DamagedPage(path=FIRST, offset=PAGE, size=PAGE))
            await eventually(lambda: replica.records.gone.startswith(f"page 1 of file {FIRST} is damaged"))
            assert counters.damaged_pages == 2
        finally:
            await stop_tasks(watch)
