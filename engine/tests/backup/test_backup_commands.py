"""`borealis-storage backup` on a backup in a folder."""

import asyncio
import sys
from pathlib import Path

from borealis_engine.proto.backup import BLOBS, LOG
from borealis_engine.testing.backups import FakeBackup, blob_name


async def run(*words: str) -> tuple[int, str]:
    """Return the exit status of a command, and all that it prints."""
    command = (sys.executable, "-m", "borealis_engine.main.storage", "backup", *words)
    pipe, out = asyncio.subprocess.PIPE, asyncio.subprocess.STDOUT
    process = await asyncio.create_subprocess_exec(*command, stdout=pipe, stderr=out)
    printed, _ = await process.communicate()
    return process.returncode or 0, printed.decode()


async def test_backups_are_listed_and_verified(tmp_path: Path) -> None:
    backup = FakeBackup(tmp_path)
    assert await run("ls", backup.url) == (0, f"{backup.url} has no backup\n")
    await backup.begin()
    await backup.blob(0, age=3)
    await backup.image(0, age=3)
    await backup.image(1, age=1)
    (tmp_path / "something" / "else").mkdir(parents=True)
    status, text = await run("ls", backup.url)
    assert status == 0
    heads, shop = (line.split() for line in text.splitlines())
    assert heads[:3] == ["CLUSTER", "RESTORABLE", "FROM"]
    assert (shop[0], shop[-3:]) == ("shop", ["17", "app", "uid"])
    assert shop[1] < shop[2]
    await backup.contents.store.put("shop/uid/snapshots/0000000000000020-1-7-before-it_its-uid", b"")
    assert (await run("ls", backup.url))[1].split()[-4:] == ["before-it", "shop", "0/20", "uid"]
    status, text = await run("verify", backup.url, "shop")
    assert (status, "all good; objects: 5" in text) == (0, True)
    folder = tmp_path / "shop" / "uid"
    (folder / BLOBS / "copier" / blob_name(1)).write_text("2")
    next((folder / LOG).iterdir()).unlink()
    next((folder / LOG).iterdir()).write_text("no log")
    status, text = await run("verify", backup.url, "shop")
    assert status == 1
    assert "its bytes are not those" in text
    assert "no part of a log" in text
    assert "damaged or missing: 2; objects: 4" in text
    status, text = await run("verify", backup.url, "office")
    assert (status, "has no backup of a cluster 'office'" in text) == (2, True)
