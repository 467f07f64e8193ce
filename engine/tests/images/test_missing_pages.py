"""Files with missing pages behave like complete ones, whatever a server does with them."""

import asyncio
import os
import random
import shutil
import struct
import subprocess
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from borealis_engine.agent.travel import restoration
from borealis_engine.client.errors import BlobUnavailable
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.host.disk_space import DiskSpace
from borealis_engine.images.capture import Capture
from borealis_engine.images.data_directory import DataDirectory
from borealis_engine.images.extraction import extract_files
from borealis_engine.images.image_reader import Read
from borealis_engine.images.lazy import page_faults
from borealis_engine.images.lazy.missing_pages import MissingPages, is_available
from borealis_engine.images.lazy.page_admission import ONE_IN
from borealis_engine.images.lazy.page_faults import PageFaults
from borealis_engine.images.starting_image import LaterImage
from borealis_engine.images.testing import TOY, MemoryImages
from borealis_engine.preload import LIBRARY
from borealis_engine.proto.manifest import ImagePoint, Piece, parse_manifest
from borealis_engine.proto.pages import PAGE
from borealis_engine.proto.tree import FileTree
from borealis_engine.testing.waiting import eventually

from tests.suites import FULL

OPERATIONS = int(os.environ.get("FILE_OPERATIONS", "2000"))  # of each process
POINT = ImagePoint(
    system_identifier=1, major="15", alignment=1 << 24, epoch=Epoch(1), redo=Lsn(1), end=Lsn(1), size=0, made_at=0,
    replay_rate=1,
)  # fmt: skip

pytestmark = pytest.mark.skipif(not is_available(), reason="the preloaded library is not built here")


def make_page(chance: random.Random) -> bytes:
    return chance.randbytes(16) + chance.randbytes(16) * (PAGE // 16 - 1)


async def make_image(data: Path, spool: Path, chance: random.Random) -> LaterImage:
    """Return the third image of a directory, between whose images pages changed."""
    (data / "tables/5").mkdir(parents=True)
    for number in range(7):
        size = 1200 if number == 0 else chance.randrange(130, 400)
        (data / f"tables/5/{number}").write_bytes(b"".join(make_page(chance) for _ in range(size)))
    capture, images, captured = Capture(data, spool, TOY), MemoryImages(), None
    for _ in range(3):
        captured = await asyncio.to_thread(capture.capture, POINT, largest_blob=1 << 22)
        name = await images.publish(captured.manifest, captured.blobs)
        capture.published(captured)
        for path in (data / "tables/5").iterdir():
            with path.open("r+b") as file:
                for _ in range(20):
                    file.seek(chance.randrange(path.stat().st_size // PAGE) * PAGE)
                    file.write(make_page(chance))
    return LaterImage(name, parse_manifest(captured.manifest), images.read, lazily=True)


async def lay_out(tmp_path: Path) -> tuple[MissingPages, FileTree, Read]:
    """Return what `PageFaults` needs for the folder `lazy`, in which all pages are missing."""
    image = await make_image(tmp_path / "made", tmp_path / "spool", random.Random(1))
    lazy = tmp_path / "lazy"
    lazy.mkdir()
    directory = await DataDirectory.extract(image, lazy, TOY, sockets=tmp_path, working_space=0)
    assert directory.faults is not None
    return directory.faults.map, directory.tree, image.read


def test_a_new_file_in_place_of_a_deleted_one_gets_no_old_pages(tmp_path: Path) -> None:
    path = tmp_path / "1"
    path.write_bytes(bytes(4 * PAGE))
    missing = MissingPages.create(tmp_path, ["1"], sockets=tmp_path)
    path.rename(tmp_path.with_suffix(".old"))  # out of the directory, so that the new file has another inode
    path.write_bytes(b"new" * PAGE)
    missing.fill("1", [(PAGE, memoryview(b"x" * PAGE))])
    assert path.read_bytes() == b"new" * PAGE
    path.unlink()
    missing.fill("1", [(PAGE, memoryview(b"x" * PAGE))])
    assert missing.left == 4


def test_a_renamed_file_gets_its_pages_wherever_it_goes(tmp_path: Path) -> None:
    path = tmp_path / "1"
    path.write_bytes(bytes(2 * PAGE))
    missing = MissingPages.create(tmp_path, ["1"], sockets=tmp_path)
    for number, name in enumerate(("2", "3")):
        path = path.rename(tmp_path / name)
        (tmp_path / "1").write_bytes(b"new")
        missing.fill("1", [(number * PAGE, memoryview(b"x" * PAGE))])
    assert (path.read_bytes(), (tmp_path / "1").read_bytes(), missing.left) == (b"x" * 2 * PAGE, b"new", 0)


def test_pages_go_only_once_nobody_needs_them(tmp_path: Path) -> None:
    """PostgreSQL reads, writes or has read them lately. A call of a process that has died does not count."""
    (tmp_path / "1").write_bytes(bytes(4 * PAGE))
    missing = MissingPages.create(tmp_path, ["1"], sockets=tmp_path, evicts=True)
    missing.fill("1", [(0, memoryview(b"x" * PAGE * 4))])
    assert missing.evict("1", 0) == 0
    script = "import os, sys; os.pwrite(os.open(sys.argv[1], os.O_RDWR), bytes(8192), 8192)"
    command = [sys.executable, "-c", script, str(tmp_path / "1")]
    ended = subprocess.Popen(command, env={**os.environ, **missing.environment})
    assert ended.wait() == 0

    def begin_call(process: int, call: int = 1) -> None:
        """Act as a process that has begun a call on a file: `struct process` of preload/missing_map.h."""
        with (tmp_path / "missing.pages").open("r+b") as shared:
            shared.seek(4096 + process % 2048 * 64)
            shared.write(struct.pack("=QQ", process, call))

    begin_call(os.getpid())
    with pytest.raises(OSError, match="busy"):
        missing.evict("1", 0)
    assert (tmp_path / "1").read_bytes() == b"x" * PAGE + bytes(PAGE) + b"x" * PAGE * 2
    begin_call(os.getpid(), call=0)
    begin_call(ended.pid)
    assert missing.evict("1", 0) == 3
    assert missing.left == 3


async def test_hot_pages_come_first_and_no_others(tmp_path: Path) -> None:
    """A list may name files and extents that are gone by now. On a small disk, each step waits for room."""
    missing, tree, read = await lay_out(tmp_path)
    faults, before, hot = PageFaults(missing, tree, read), missing.left, 1 << 7 | 1 << 900
    faults.before_each_fetch(await_space := AsyncMock())
    await faults.fetch_hot([("tables/5/0", 0, hot), ("tables/5/0", 7, hot), ("tables/5/99", 0, hot)])
    assert await_space.await_count == 8
    assert missing.of("tables/5/0", 0) & hot == 0
    assert 2 <= before - missing.left <= 2 * 3 * 8  # whole chunks come, of each of the three images


async def test_announced_pages_are_fetched_together(tmp_path: Path) -> None:
    """More hints come before them than a socket holds."""
    missing, tree, stored = await lay_out(tmp_path)
    reading, most, room = set[Piece](), 0, asyncio.Event()

    async def read(piece: Piece) -> bytes:
        nonlocal most
        reading.add(piece)
        await asyncio.sleep(0)
        most = max(most, len(reading))
        reading.discard(piece)
        return await stored(piece)

    faults, pages = PageFaults(missing, tree, read), range(0, 1024, 16)
    faults.before_each_fetch(room.wait)
    script = (
        "import os, sys; file = os.open(sys.argv[1], os.O_RDONLY)\n"
        f"for page in [0] * 1000 + list({pages}): os.posix_fadvise(file, page * 8192, 8192, os.POSIX_FADV_WILLNEED)"
    )
    async with faults.serve(), asyncio.timeout(60):
        command = (sys.executable, "-c", script, tmp_path / "lazy/tables/5/0")
        process = await asyncio.create_subprocess_exec(*command, env={**os.environ, **missing.environment})
        assert await process.wait() == 0
        room.set()
        while missing.of("tables/5/0", 0) & sum(1 << page for page in pages):  # noqa: ASYNC110 - shared memory
            await asyncio.sleep(0.01)
    assert most >= len(pages) // 2
    assert missing.of("tables/5/0", 0).bit_count() == 1024 - len(pages), "no other page of their chunks is written"
    async with faults.serve(), asyncio.timeout(60):
        faults._expect("tables/5/0", 9, 1)
        await eventually(
            lambda: not missing.of("tables/5/0", 0) >> 8 & 0xFF, "the extent is warm, so whole chunks come"
        )


async def test_announced_pages_that_never_come_hold_up_no_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    missing, tree, stored = await lay_out(tmp_path)
    asked = asyncio.Event()

    async def read(piece: Piece) -> bytes:
        if not asked.is_set():
            asked.set()
            await asyncio.Future()
        return await stored(piece)

    monkeypatch.setattr(page_faults, "BATCH_S", 0.5)
    faults = PageFaults(missing, tree, read)
    async with faults.serve(), asyncio.timeout(20):
        faults._expect("tables/5/0", 0, 1)
        await asked.wait()
        await faults.fetch_pages("tables/5/0", 0, 1 << 500)
    assert not missing.of("tables/5/0", 0) >> 500 & 1


@pytest.mark.parametrize(("free", "fetches"), [(20, 0), (30, 1)])
async def test_announced_pages_do_not_fill_a_small_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, free: int, fetches: int
) -> None:
    missing, tree, read = await lay_out(tmp_path)
    faults, fetch = PageFaults(missing, tree, read), AsyncMock()
    missing.evicts = True
    monkeypatch.setattr(DiskSpace, "of", lambda data: DiskSpace(size=100, free=free))
    monkeypatch.setattr(faults, "_fetch_together", fetch)
    async with faults.serve():
        faults._expect("tables/5/0", 0, 1)
        await asyncio.sleep(0)
    assert fetch.await_count == fetches


async def test_a_failure_does_not_end_the_fetching_of_all_pages(tmp_path: Path) -> None:
    missing, tree, stored = await lay_out(tmp_path)
    failures = [BlobUnavailable("away")]

    async def read(piece: Piece) -> bytes:
        if failures:
            raise failures.pop()
        return await stored(piece)

    faults = PageFaults(missing, tree, read)
    await faults.fetch_all()
    assert sum(bool(missing.of(*extent)) for extent in faults.extents) == 1


@pytest.mark.parametrize(
    ("brief_s", "evicts", "fetches"), [(0, False, True), (60, False, False), (0, True, False)],
    ids=["long replay", "brief replay", "small disk"],
)  # fmt: skip
async def test_all_pages_are_fetched_beside_a_long_replay_until_it_ends(
    monkeypatch: pytest.MonkeyPatch, brief_s: float, evicts: bool, fetches: bool
) -> None:
    monkeypatch.setattr(restoration, "BRIEF_S", brief_s)
    fetching = asyncio.Future[None]()
    async with restoration._fetching_all(Mock(faults=Mock(evicts=evicts, fetch_all=lambda: fetching))):
        for _ in range(5):
            await asyncio.sleep(0)  # one turn of the loop
    assert fetching.cancelled() == fetches


async def keep_evicting(faults: PageFaults, evicted: list[int]) -> None:
    """Take every page away that nobody has used since the last round."""
    while True:
        for path, extent in faults.extents:
            with suppress(OSError):  # a process is slow
                evicted.append(await faults.evict(path, extent))


@pytest.mark.parametrize("evicts", [False, True], ids=["all pages come", "pages go again"])
@pytest.mark.parametrize("seed", [0, 2, 4] if FULL else [4])
@pytest.mark.long
async def test_random_operations_find_what_they_find_in_complete_files(tmp_path: Path, seed: int, evicts: bool) -> None:
    await work_at_random(tmp_path, seed, evicts)


@pytest.mark.slow
@pytest.mark.parametrize("evicts", [False, True], ids=["all pages come", "pages go again"])
@pytest.mark.long
async def test_the_compilers_sanitizers_find_no_error_in_the_library(tmp_path: Path, evicts: bool) -> None:
    """Neither an access outside of its memory nor undefined behaviour may happen on the way."""
    await work_at_random(tmp_path, 0, evicts, build_with_sanitizers(tmp_path))


def build_with_sanitizers(folder: Path) -> dict[str, str]:
    """Return the variables that preload a library which ends the process at its first error."""
    if shutil.which("gcc") is None:
        pytest.skip("gcc is not here")
    found = subprocess.run(["gcc", "-print-file-name=libasan.so"], capture_output=True, text=True, check=True)
    if not os.path.isabs(runtime := found.stdout.strip()):
        pytest.skip("gcc has no sanitizers here")
    compiler, library = folder / "cc", folder / "sanitized.so"
    compiler.write_text('#!/bin/sh\nexec gcc -fsanitize=address,undefined -fno-sanitize-recover=all "$@" -Wno-error\n')
    compiler.chmod(0o755)
    subprocess.run([LIBRARY.with_name("build"), library], env={**os.environ, "CC": str(compiler)}, check=True)
    # The runtime has to come first. Python leaves memory behind when it ends, which is no error
    return {"LD_PRELOAD": f"{runtime} {library}", "ASAN_OPTIONS": "detect_leaks=0"}


async def work_at_random(tmp_path: Path, seed: int, evicts: bool, variables: Mapping[str, str] | None = None) -> None:
    """Have two processes work at once, while the rest is fetched or evicted in the background.

    `variables` replace those with which a server would be started.
    """
    image = await make_image(tmp_path / "made", tmp_path / "spool", random.Random(seed))
    lazy, complete = tmp_path / "lazy", tmp_path / "complete"
    lazy.mkdir()
    complete.mkdir()
    tree = await extract_files(image.manifest, lazy, image.read, lambda done, size: None, lambda file: False)
    await extract_files(image.manifest, complete, image.read, lambda done, size: None)
    missing = MissingPages.create(lazy, tree.files, sockets=tmp_path, evicts=evicts)
    faults, everything, evicted = PageFaults(missing, tree, image.read), missing.left, list[int]()
    script = [sys.executable, str(Path(__file__).with_name("file_operations.py"))]
    folders = [str(lazy / "tables/5"), str(complete / "tables/5")]
    async with faults.serve():
        workers = [
            await asyncio.create_subprocess_exec(
                *script, *folders, str(seed + lane), str(OPERATIONS),
                env={**os.environ, **missing.environment, **(variables or {})},
            )
            for lane in range(2)
        ]  # fmt: skip
        await asyncio.sleep(0 if evicts else seed * 0.2)
        working = asyncio.create_task(keep_evicting(faults, evicted) if evicts else faults.fill())
        assert [await worker.wait() for worker in workers] == [0, 0]
        if evicts:
            working.cancel()
            assert sum(evicted) > 100
            await faults.fill()
        else:
            await working
    assert 0 == missing.left < everything
    for path in (complete / "tables/5").iterdir():
        assert (lazy / "tables/5" / path.name).read_bytes() == path.read_bytes(), path.name
    shutil.rmtree(tmp_path)


async def test_most_scattered_reads_pass_a_full_disk_and_a_hot_page_is_stored(tmp_path):
    image, lazy, name = (
        await make_image(tmp_path / "made", tmp_path / "spool", random.Random(1)),
        tmp_path / "lazy",
        "tables/5/0",
    )
    for folder, wanted in ((lazy, False), (tmp_path / "complete", True)):
        folder.mkdir()
        tree = await extract_files(image.manifest, folder, image.read, lambda *_: None, lambda _, given=wanted: given)
    faults = PageFaults(MissingPages.create(lazy, tree.files, sockets=tmp_path, evicts=True), tree, image.read)
    await faults.fetch_pages(name, 0, 1)
    assert [await faults.evict(name, 0) > 0 for _ in range(2)] == [False, True]
    script = (
        "import os, sys; lazy, complete = (os.open(path, os.O_RDONLY) for path in sys.argv[1:3])\n"
        "for page in map(int, sys.argv[3:]):\n"
        "    assert os.pread(lazy, 16384, page * 8192) == os.pread(complete, 16384, page * 8192)"
    )

    async def read(pages):
        command = (sys.executable, "-c", script, lazy / name, tmp_path / "complete" / name, *map(str, pages))
        process = await asyncio.create_subprocess_exec(*command, env={**os.environ, **faults.map.environment})
        assert await process.wait() == 0

    async with faults.serve():
        before = faults.left
        await read(range(1199, 0, -11))
        assert 0 < before - faults.left < 16 * len(range(1199, 0, -11)) // 8
        hot = next(page for page in range(1000) if faults.map.of(name, 0) >> page & 3 == 3)
        await read([hot] * ONE_IN)
        assert not faults.map.of(name, 0) >> hot & 3
