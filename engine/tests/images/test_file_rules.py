"""Images work for an SQL engine that has nothing of PostgreSQL: they know files only through `FileRules`."""

import asyncio
import io
import os
import sys
import tarfile
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.instance.cache.fetching.missing_pages import FOLDER, is_available
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.directory.comparison import compare
from borealis_engine.instance.directory.data_directory import LARGE, DataDirectory
from borealis_engine.instance.directory.file_listing import MANY_FILES
from borealis_engine.instance.directory.write_notes import WriteNotes
from borealis_engine.instance.images.image_diff import Change, compare_images
from borealis_engine.instance.images.image_reader import read_tree
from borealis_engine.instance.images.starting_image import InitialImage, LaterImage, StartingImage
from borealis_engine.instance.images.testing import TOY, MemoryImages, ToyFiles
from borealis_engine.service.host.errors import DirectoryDamaged
from borealis_engine.volume.proto.image import ImageDescription, assemble_image
from borealis_engine.volume.proto.manifest import ImagePoint, parse_manifest
from borealis_engine.volume.proto.pages import PAGE

POINT = ImagePoint(
    system_identifier=1, engine="toy", major="0.1", alignment=PAGE, epoch=Epoch(1), redo=Lsn(8), end=Lsn(8), size=0,
    made_at=0, replay_rate=1,
)  # fmt: skip
# The last three have names that mean something to PostgreSQL, and nothing here
FILES = {
    "tables/shop.rows": 2 * LARGE, "tables/shop.keys": PAGE, "dictionary": LARGE,
    "base/5/16384": LARGE, "pg_wal/kept": 10, "postmaster.pid": 10,
}  # fmt: skip
# Reads a page, and writes it over another one
SERVER = "import os, sys; f = os.open(sys.argv[1], os.O_RDWR); os.pwrite(f, os.pread(f, 8192, 200 * 8192), 8192)"


@pytest.fixture
def data(tmp_path: Path) -> Path:
    for name, size in {**FILES, "journal/first": 10, "tables/sort.tmp": 10}.items():
        (path := tmp_path / "data" / name).parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(os.urandom(size))
    return tmp_path / "data"


async def publish(capture: Capture, images: MemoryImages, *, lazily: bool = False) -> LaterImage:
    captured = await asyncio.to_thread(capture.capture, POINT, largest_blob=8 * LARGE)
    name = await images.publish(captured.manifest, captured.blobs)
    capture.published(captured)
    return LaterImage(name, parse_manifest(captured.manifest), images.read, lazily=lazily)


async def extract(image: StartingImage, path: Path) -> DataDirectory:
    await asyncio.to_thread(path.mkdir)
    return await DataDirectory.extract(image, path, TOY, sockets=path.parent, working_space=0)


def read_all(data: Path) -> dict[str, bytes]:
    files = (path for path in data.rglob("*") if path.is_file() and path.parent != data / FOLDER)
    return {str(path.relative_to(data)): path.read_bytes() for path in files}


def write(path: Path, page: int, content: bytes) -> None:
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), content, page * PAGE)


async def test_an_extracted_image_has_what_the_rules_select(data: Path, tmp_path: Path) -> None:
    image = await publish(Capture(data, tmp_path / "spool", TOY), MemoryImages())
    copy = await extract(image, tmp_path / "copy")
    assert read_all(copy.path) == {name: (data / name).read_bytes() for name in FILES}
    assert (copy.path / "journal").is_dir()
    assert not copy.needs_image


async def test_the_rules_place_the_log_of_image_0(tmp_path: Path) -> None:
    packed = io.BytesIO()
    folder = tarfile.TarInfo("journal")
    folder.type = tarfile.DIRTYPE
    with tarfile.open(fileobj=packed, mode="w:gz") as archive:
        archive.addfile(folder)
    description = ImageDescription(
        system_identifier=1, engine="toy", major="0.1", alignment=1 << 20, log_start=Lsn(0), log_end=Lsn(8)
    )
    copy = await extract(InitialImage(assemble_image(description, b"8 of log" + packed.getvalue())), tmp_path / "copy")
    assert read_all(copy.path) == {"journal/first": b"8 of log"}


async def test_a_diff_names_the_tables_of_the_rules(data: Path, tmp_path: Path) -> None:
    capture = Capture(data, tmp_path / "spool", TOY)
    images = MemoryImages()
    old = await read_tree((await publish(capture, images)).manifest, images.read)
    for name in ("tables/shop.rows", "tables/shop.keys", "dictionary"):
        write(data / name, 0, b"changed")
    new = await read_tree((await publish(capture, images)).manifest, images.read)
    assert await compare_images(old, new, TOY, images.read) == [
        Change(table="tables/shop", pages=2, old_size=2 * LARGE + PAGE, new_size=2 * LARGE + PAGE),
        Change(table="dictionary", pages=1, old_size=LARGE, new_size=LARGE),
    ]


async def test_a_page_that_the_rules_call_damaged_gets_into_no_image(data: Path, tmp_path: Path) -> None:
    write(data / "tables/shop.rows", 3, ToyFiles.ROTTEN)
    with pytest.raises(DirectoryDamaged, match=f"shop.rows has a damaged page at {3 * PAGE}"):
        await publish(Capture(data, tmp_path / "spool", TOY), MemoryImages())


@pytest.mark.skipif(not is_available(), reason="the preloaded library is not built here")
@pytest.mark.parametrize("renewed", [False, True], ids=["what changed", "all that is here"])
async def test_a_server_fetches_pages_of_tables_and_the_next_image_has_its_writes(
    data: Path, tmp_path: Path, renewed: bool
) -> None:
    images = MemoryImages()
    table = "tables/shop.rows"
    lazy = await extract(await publish(Capture(data, tmp_path / "spool", TOY), images, lazily=True), tmp_path / "lazy")
    assert lazy.faults is not None
    assert lazy.faults.sources.image.files.keys() == {table}
    notes = WriteNotes(tmp_path / "notes")
    capture = Capture(lazy.path, tmp_path / "spool", TOY, base=lazy.tree, notes=notes, lazy=lazy.lazy_files())
    async with lazy.serve_pages(sys.executable, None, halt=AsyncMock()) as variables:
        environment = {**os.environ, **notes.environment, **variables}
        server = await asyncio.create_subprocess_exec(sys.executable, "-c", SERVER, lazy.path / table, env=environment)
        assert await server.wait() == 0
        image = await publish(capture.renew() if renewed else capture, images)
    assert 0 < lazy.faults.left < FILES[table] // PAGE
    assert lazy.needs_image

    write(data / table, 1, (data / table).read_bytes()[200 * PAGE : 201 * PAGE])
    assert await compare(image.manifest, data, TOY, images.read) == ()
    await lazy.faults.fill()
    assert (lazy.path / table).read_bytes() == (data / table).read_bytes()
    assert await lazy.faults.leave_image()
    assert not lazy.needs_image


@pytest.mark.skipif(not is_available(), reason="the preloaded library is not built here")
@pytest.mark.parametrize("reads_all_files", [False, True])
@pytest.mark.long
async def test_with_many_files_the_small_ones_come_later_and_together(data, tmp_path, monkeypatch, reads_all_files):
    monkeypatch.setattr(ToyFiles, "reads_all_files", reads_all_files)
    for number in range(MANY_FILES):
        (data / f"tables/{number}").write_bytes(number.to_bytes(2) * (number % 3 * PAGE // 2))
    image = await publish(Capture(data, tmp_path / "spool", TOY), MemoryImages(), lazily=True)
    lazy = await extract(image, tmp_path / "lazy")
    assert (lazy.path / "tables/1").exists() is reads_all_files
    lazy.faults.sources.read = reads = Mock(wraps=lazy.faults.sources.read)
    await lazy.faults.fill()
    assert reads.call_count < 20
    assert await compare(image.manifest, lazy.path, TOY, image.read) == ()


@pytest.mark.skipif(not is_available(), reason="the preloaded library is not built here")
@pytest.mark.parametrize("limit", ["LONG_STATUS", "HUGE"])
async def test_files_that_grow_with_age_come_later_once_they_are_large(data, tmp_path, monkeypatch, limit):
    (data / "commits.status").write_bytes(bytes(3 * PAGE))
    image = await publish(Capture(data, tmp_path / "spool", TOY), MemoryImages(), lazily=True)
    assert "commits.status" not in (await extract(image, tmp_path / "young")).faults.sources.image.files
    monkeypatch.setattr(f"borealis_engine.instance.directory.data_directory.{limit}", 2 * PAGE)
    assert "commits.status" in (await extract(image, tmp_path / "old")).faults.sources.image.files
