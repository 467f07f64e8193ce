"""PostgreSQL uses huge pages only if the pod has enough, and keeps parallel queries off the disk."""

import re

import pytest
from borealis_engine.engines.postgres import shared_memory
from borealis_engine.engines.postgres.sql.session import rows, session
from borealis_engine.instance.sql_engine.setup import MIB, ServerConfiguration

pytestmark = pytest.mark.postgres


async def show(replica, name):
    async with session(replica.server.sql_address) as connection:
        [(value,)] = await rows(connection, f"show {name}")
    return value


async def test_huge_pages_are_used_from_the_amount_that_the_warning_names(attach, caplog, tmp_path, monkeypatch):
    monkeypatch.setattr(shared_memory, "MEMINFO", tmp_path / "meminfo")
    shared_memory.MEMINFO.write_text("Hugepagesize:    1048576 kB\n")
    assert not shared_memory.fits_huge_pages(MIB, limit=2048 * MIB)
    shared_memory.MEMINFO.write_text("Hugepagesize:       2048 kB\n")
    short = attach(1, huge_pages=32 * MIB)
    await short.start()
    assert await show(short, "huge_pages") == "off"
    needed = int(re.search(r"hugePages to at least (\d+)Mi", caplog.text)[1])
    ample = attach(2, huge_pages=needed * MIB)
    await ample.start()
    await ample.server.configure(ServerConfiguration(parameters={"work_mem": "8MB"}))
    assert await show(ample, "huge_pages") == "try"
    assert await show(ample, "shared_memory_size") == f"{needed}MB"
    assert (await ample.server.review_parameters()).pending == ()


async def test_a_pod_has_no_shared_memory_on_its_disk_or_from_a_killed_server(attach, tmp_path, monkeypatch):
    monkeypatch.setattr(shared_memory, "POSIX_FOLDER", tmp_path)  # other tests' servers use the real one
    (tmp_path / "PostgreSQL.1").touch()
    replica = attach(1, owns_shared_memory=True)
    await replica.start()
    assert await show(replica, "dynamic_shared_memory_type") == "posix"
    assert [*tmp_path.glob("PostgreSQL.*"), *replica.setup.data.glob("*/pg_dynshmem/*")] == []
    assert not replica.setup.beside("source").owns_shared_memory
