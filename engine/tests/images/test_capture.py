"""Images of a directory without a server: what happens to its files is in the next image, which costs little else."""

import asyncio
import ctypes
import os
import random
import shutil
import signal
import struct
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.instance.directory.capture import Capture, Captured
from borealis_engine.instance.directory.changes import ALL, find_changes, settle
from borealis_engine.instance.directory.comparison import compare
from borealis_engine.instance.directory.file_listing import find_files
from borealis_engine.instance.directory.tree_writer import TreeWriter
from borealis_engine.instance.directory.write_notes import SLOTS, VARIABLE, WriteNotes
from borealis_engine.instance.images.image_reader import read_tree
from borealis_engine.instance.images.layering import MAX_LAYERS
from borealis_engine.instance.images.testing import TOY, extract_files
from borealis_engine.instance.images.tree.blob_usage import MANY_SMALL
from borealis_engine.instance.images.tree.file_tree import FileTree
from borealis_engine.instance.preload import LIBRARY
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.service.host.errors import AttachFailed, CaptureFailed
from borealis_engine.volume.proto.manifest import ImagePoint, Manifest, Piece, parse_manifest
from borealis_engine.volume.proto.pages import EXTENT_PAGES, PAGE
from borealis_engine.volume.proto.tree import Extent
from crc32c import crc32c

from tests.suites import FULL

pytestmark = pytest.mark.long

MIB = 1 << 20
POINT = ImagePoint(
    system_identifier=1, major="17", alignment=4 * MIB, epoch=Epoch(2), redo=Lsn(5 * MIB), end=Lsn(6 * MIB),
    size=0, made_at=1.0, replay_rate=1.0,
)  # fmt: skip


class Storage:
    """Storage nodes in memory."""

    def __init__(self) -> None:
        self.blobs: dict[str, bytes] = {}

    def publish(self, captured: Captured) -> Manifest:
        """Store the new blobs. The manifest must name only blobs that are there, with their sizes."""
        self.blobs |= {blob: path.read_bytes() for blob, path in captured.blobs.items()}
        manifest = parse_manifest(captured.manifest)
        assert manifest.blobs == {blob: len(self.blobs[blob]) for blob in manifest.blobs}
        return manifest

    async def read(self, piece: Piece) -> bytes:
        data = self.blobs[piece.blob][piece.offset : piece.offset + piece.size]
        assert (len(data), crc32c(data)) == (piece.size, piece.crc)
        return data

    def compare(self, manifest: Manifest, data: Path) -> tuple[str, ...]:
        """Compare an image with a directory, and require that the manifest names all blobs that its files need."""
        assert {layer.piece.blob for extent in self.extents(manifest) for layer in extent} <= manifest.blobs.keys()
        return asyncio.run(compare(manifest, data, TOY, self.read))

    def extents(self, manifest: Manifest) -> list[Extent]:
        async def read() -> list[Extent]:
            tree = await read_tree(manifest, self.read)
            return [extent for path in await tree.read_sizes() for extent in await tree.read_extents(path)]

        return asyncio.run(read())

    def extract(self, manifest: Manifest, data: Path) -> FileTree:
        data.mkdir()
        return asyncio.run(extract_files(manifest, data, self.read, lambda done, size: None))


class NotingLibrary:
    """The library that is preloaded into a server, called directly. It keeps its first table."""

    def __init__(self, notes: WriteNotes) -> None:
        os.environ[VARIABLE] = notes.environment[VARIABLE]
        self._calls = ctypes.CDLL(str(LIBRARY), use_errno=True)
        self.notes = notes

    def pwrite(self, file: int, data: bytes, offset: int) -> None:
        assert self._calls.pwrite(file, data, ctypes.c_size_t(len(data)), ctypes.c_long(offset)) == len(data)

    def write(self, file: int, data: bytes) -> None:
        assert self._calls.write(file, data, ctypes.c_size_t(len(data))) == len(data)

    def ftruncate(self, file: int, size: int) -> None:
        assert self._calls.ftruncate(file, ctypes.c_long(size)) == 0

    def truncate(self, path: Path, size: int) -> None:
        assert self._calls.truncate(os.fsencode(path), ctypes.c_long(size)) == 0

    def fallocate(self, file: int, offset: int, size: int) -> None:
        assert self._calls.posix_fallocate(file, ctypes.c_long(offset), ctypes.c_long(size)) == 0

    def open(self, path: Path, flags: int) -> int:
        file = self._calls.open(os.fsencode(path), flags, 0o600)
        assert file >= 0
        return int(file)


@pytest.fixture(scope="module")
def loaded(tmp_path_factory: pytest.TempPathFactory) -> NotingLibrary:
    if not LIBRARY.exists():
        pytest.skip("the library that notes writes is not built here")
    return NotingLibrary(WriteNotes(tmp_path_factory.mktemp("notes") / "table"))


@pytest.fixture
def library(loaded: NotingLibrary) -> NotingLibrary:
    loaded.notes.clear()
    return loaded


@pytest.fixture
def data(tmp_path: Path) -> Path:
    data = tmp_path / "data"
    for folder in ("tables/5", "system", "journal", "empty"):
        (data / folder).mkdir(parents=True)
    (data / "PG_VERSION").write_text("17\n")
    (data / "system/control").write_bytes(os.urandom(PAGE))
    for number in range(100):
        (data / f"tables/5/{number + 1}").write_bytes(os.urandom(PAGE) * (number % 4))
    return data


class Changes:
    """Does to random files what PostgreSQL does, through the library."""

    def __init__(self, library: NotingLibrary, folder: Path, seed: int) -> None:
        self._library = library
        self._folder = folder
        self._random = random.Random(seed)
        self.log: list[str] = []  # what was done, for a test that fails

    def one(self) -> None:
        change = self._random.choice(
            [self.write, self.write, self.write, self.shorten, self.grow, self.replace, self.rewrite, self.remove]
        )
        path = self._folder / str(self._random.randrange(6) + 1000)
        self.log.append(f"{change.__name__} {path.name}")
        if change == self.remove:
            path.unlink(missing_ok=True)
            return
        file = self._library.open(path, os.O_RDWR | os.O_CREAT)
        try:
            change(file, path)
        finally:
            os.close(file)

    def write(self, file: int, path: Path) -> None:
        offset = self._random.randrange(EXTENT_PAGES + 300) * PAGE + self._random.choice([0, 0, 5])
        self._library.pwrite(file, self._random.randbytes(self._random.choice([PAGE, PAGE, 3 * PAGE, 9])), offset)

    def shorten(self, file: int, path: Path) -> None:
        """Cut a file, and let it grow again without a write: zeros come back, not what was there."""
        size = os.fstat(file).st_size
        cut = self._random.randrange(size + 1)
        if self._random.random() < 0.5:
            self._library.ftruncate(file, cut)
        else:
            self._library.truncate(path, cut)
        if size > cut and self._random.random() < 0.5:
            self._library.fallocate(file, size - 1, 1 + PAGE)

    def grow(self, file: int, path: Path) -> None:
        self._library.ftruncate(file, os.fstat(file).st_size + self._random.randrange(5 * PAGE))

    def replace(self, file: int, path: Path) -> None:
        """Delete a file and make another one of this name at once, which mostly gets the old inode."""
        size = os.fstat(file).st_size
        path.unlink()
        successor = self._library.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL)
        self._library.fallocate(successor, 0, size + 1)
        self._library.pwrite(successor, b"new", 0)
        os.close(successor)

    def rewrite(self, file: int, path: Path) -> None:
        self._library.write(file, self._random.randbytes(100))

    def remove(self, file: int, path: Path) -> None:
        raise AssertionError("needs no descriptor")


@pytest.mark.parametrize("seed", range(12 if FULL else 3))
def test_every_image_is_equal_to_the_directory(library, data, tmp_path, monkeypatch, seed):
    """Some images fail, some are not published at once, and some makers begin anew from a copy."""
    if seed % 3:  # unchanged files are then not examined
        monkeypatch.setattr("borealis_engine.instance.directory.directory_baseline.MANY_FILES", 0)
    storage = Storage()
    draw = random.Random(seed)
    changes = Changes(library, data / "tables/5", seed)
    capture = Capture(data, tmp_path / "spool", TOY, notes=library.notes)
    for round in range(25):
        for _ in range(draw.randrange(6)):
            changes.one()
        image_format = 1 if 8 <= round < 14 else 2
        captured = capture.capture(POINT, largest_blob=draw.choice([1, 8]) * MIB, image_format=image_format)
        if draw.random() < 0.3:  # its publication fails
            changes.log.append("not published")
            continue
        manifest = storage.publish(captured)
        capture.published(captured)
        assert storage.compare(manifest, data) == (), changes.log
        if draw.random() < 0.1:
            changes.log.append("restored")
            shutil.move(data, tmp_path / f"old-{round}")
            capture = Capture(data, tmp_path / "spool", TOY, base=storage.extract(manifest, data), notes=library.notes)


def test_an_image_costs_what_changed(library: NotingLibrary, data: Path, tmp_path: Path) -> None:
    capture = Capture(data, tmp_path / "spool", TOY, notes=library.notes)
    storage = Storage()
    (data / "tables/5/large").write_bytes(os.urandom(20 * MIB))
    costs = []
    for pages in ([], [], [7], [0, 1000, 2000]):
        file = library.open(data / "tables/5/large", os.O_RDWR)
        for page in pages:
            library.pwrite(file, os.urandom(PAGE), page * PAGE)
        os.close(file)
        captured = capture.capture(POINT, largest_blob=8 * MIB)
        costs.append(len(captured.manifest) + sum(path.stat().st_size for path in captured.blobs.values()))
        manifest = storage.publish(captured)
        capture.published(captured)
        assert storage.compare(manifest, data) == ()
    whole, none, one, three = costs
    assert whole > 20 * MIB
    assert none < 2000
    assert one < PAGE + 4000
    assert three < 3 * PAGE + 6000


def test_storage_holds_at_most_about_twice_the_database(library: NotingLibrary, data: Path, tmp_path: Path) -> None:
    """Pages change all over, image after image, and a little of each blob stays: it moves, and layers are merged."""
    capture = Capture(data, tmp_path / "spool", TOY, notes=library.notes)
    storage = Storage()
    draw = random.Random(1)
    (data / "tables/5/large").write_bytes(draw.randbytes(10 * MIB))
    spaces = []
    costs = []
    blobs = []
    for number in range(60):
        (data / f"tables/5/{number + 1000}").write_bytes(draw.randbytes(PAGE))
        file = library.open(data / "tables/5/large", os.O_RDWR)
        for _ in range(64):
            library.pwrite(file, draw.randbytes(PAGE), draw.randrange(1280) * PAGE)
        os.close(file)
        captured = capture.capture(POINT, largest_blob=8 * MIB)
        costs.append(sum(path.stat().st_size for path in captured.blobs.values()))
        manifest = storage.publish(captured)
        capture.published(captured)
        spaces.append(sum(manifest.blobs.values()) / manifest.point.size)
        blobs.append(len(manifest.blobs))
    assert storage.compare(manifest, data) == ()
    assert max(spaces) < 2
    assert max(blobs) < 70
    assert sum(costs[1:]) < 4 * 59 * 64 * PAGE  # a page that changed is written less than four times in all


def test_many_small_images_leave_neither_many_blobs_nor_many_layers(
    library: NotingLibrary, data: Path, tmp_path: Path
) -> None:
    capture = Capture(data, tmp_path / "spool", TOY, notes=library.notes)
    storage = Storage()
    for number in range(MANY_SMALL + 30):
        (data / f"tables/5/{number + 1000}").write_bytes(os.urandom(4 * PAGE))
        file = library.open(data / "tables/5/large", os.O_RDWR | os.O_CREAT)
        library.pwrite(file, os.urandom(PAGE), number * PAGE)
        os.close(file)
        manifest = storage.publish(captured := capture.capture(POINT, largest_blob=8 * MIB))
        capture.published(captured)
    assert storage.compare(manifest, data) == ()
    assert len(manifest.blobs) <= MANY_SMALL + 2
    assert max(map(len, storage.extents(manifest))) <= MAX_LAYERS


def test_what_was_not_published_comes_again(data: Path, tmp_path: Path) -> None:
    capture = Capture(data, tmp_path / "spool", TOY)
    storage = Storage()
    first = capture.capture(POINT, largest_blob=8 * MIB)
    (data / "PG_VERSION").write_text("18\n")
    second = capture.capture(POINT, largest_blob=8 * MIB)
    assert first.blobs.keys() < second.blobs.keys()
    manifest = storage.publish(second)
    assert storage.compare(manifest, data) == ()
    capture.published(second)
    assert list((tmp_path / "spool").iterdir()) == []
    assert capture.capture(POINT, largest_blob=8 * MIB).blobs.keys().isdisjoint(second.blobs)


@pytest.mark.parametrize("many", [0, 1000], ids=["quiet files", "all files"])
@pytest.mark.parametrize("change", ["write", "create", "delete", "shorten"])
def test_a_file_that_changes_meanwhile_fails_the_image_and_the_next_one_has_it(
    library: NotingLibrary, data: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, change: str, many: int
) -> None:
    monkeypatch.setattr("borealis_engine.instance.directory.directory_baseline.MANY_FILES", many)
    capture = Capture(data, tmp_path / "spool", TOY, notes=library.notes)
    storage = Storage()
    storage.publish(captured := capture.capture(POINT, largest_blob=8 * MIB))
    capture.published(captured)
    write = TreeWriter.write
    victim = data / "tables/5/3"

    def disturb(writer: TreeWriter, *arguments: Any) -> None:
        if change == "delete":
            victim.unlink()
        elif change == "shorten":
            library.truncate(victim, 0)
        else:
            file = library.open(victim if change == "write" else data / "tables/5/new", os.O_RDWR | os.O_CREAT)
            library.pwrite(file, b"changed", PAGE)
            os.close(file)
        return write(writer, *arguments)

    with monkeypatch.context() as patched:
        patched.setattr(TreeWriter, "write", disturb)
        with pytest.raises(CaptureFailed, match="tables/5/"):
            capture.capture(POINT, largest_blob=8 * MIB)
    assert list((tmp_path / "spool").iterdir()) == []
    assert storage.compare(storage.publish(capture.capture(POINT, largest_blob=8 * MIB)), data) == ()


def test_a_write_right_after_an_image_is_seen_by_the_times_alone(tmp_path: Path) -> None:
    """The clock that dates files moves in steps of milliseconds."""
    file = tmp_path / "1"
    for round in range(30):
        file.write_bytes(b"%02d" % round)
        before = settle(find_files(tmp_path, TOY).files)
        assert before
        file.write_bytes(b"%02d" % (round + 1))
        assert find_changes(before, find_files(tmp_path, TOY).files, None)


def test_a_process_that_cannot_note_its_writes_ends(library: NotingLibrary, tmp_path: Path) -> None:
    """Its writes would be in no image."""
    environment = {**os.environ, **library.notes.environment, VARIABLE: str(tmp_path / "nowhere")}
    ended = subprocess.run(["touch", tmp_path / "1"], env=environment, capture_output=True, text=True, check=False)
    assert ended.returncode == -signal.SIGABRT
    assert "cannot follow the files: No such file" in ended.stderr


def test_with_a_full_table_each_file_with_new_times_is_copied_whole(library: NotingLibrary, tmp_path: Path) -> None:
    notes = WriteNotes(tmp_path / "table")
    file = tmp_path / "1"
    script = (
        "import os, sys; f = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT); [os.pwrite(f, b'x', n << 23) for n in {}]"
    )
    environment = {**os.environ, **notes.environment}
    times = find_files(tmp_path, TOY).files
    for slots, extents, whole in ((SLOTS, range(9), False), (4, range(9, 18), True)):
        with (tmp_path / "table").open("r+b") as table:
            table.seek(16)
            table.write(struct.pack("=Q", slots))
        subprocess.run([sys.executable, "-c", script.format(extents), file], env=environment, check=True)
        written = notes.read()
        assert written.knows(file.stat().st_ino) is not whole
        assert find_changes(times, find_files(tmp_path, TOY).files, written)["1"][3] == ALL
        times = find_files(tmp_path, TOY).files


def test_a_file_dated_in_the_future_is_always_copied(tmp_path: Path) -> None:
    """After a clock was set back, a file may get the same time twice."""
    (tmp_path / "1").touch()
    os.utime(tmp_path / "1", (2**32, 2**32))
    assert settle(find_files(tmp_path, TOY).files) == {}


def test_a_directory_of_too_small_a_disk_stays_empty(
    data: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    storage = Storage()
    manifest = storage.publish(Capture(data, tmp_path / "spool", TOY).capture(POINT, largest_blob=8 * MIB))
    monkeypatch.setattr(DiskSpace, "of", lambda data: DiskSpace(size=1 << 30, free=manifest.point.size - 1))
    with pytest.raises(AttachFailed, match="has space for"):
        storage.extract(manifest, tmp_path / "copy")
    assert list((tmp_path / "copy").iterdir()) == []


def test_a_copy_reports_its_progress_and_is_made_of_verified_pieces(data: Path, tmp_path: Path) -> None:
    storage = Storage()
    seen = list[tuple[int, int]]()
    manifest = storage.publish(Capture(data, tmp_path / "spool", TOY).capture(POINT, largest_blob=8 * MIB))
    (tmp_path / "copy").mkdir()
    asyncio.run(extract_files(manifest, tmp_path / "copy", storage.read, lambda done, size: seen.append((done, size))))
    assert storage.compare(manifest, tmp_path / "copy") == ()
    assert seen == sorted(seen)
    assert seen[-1] == (manifest.point.size, manifest.point.size)

    async def swapped(piece: Piece) -> bytes:
        """Return verified bytes of another piece, as a mistaken manifest would have it."""
        return await storage.read(manifest.tree[0])

    (tmp_path / "other").mkdir()
    with pytest.raises(AttachFailed, match="malformed"):
        asyncio.run(extract_files(manifest, tmp_path / "other", swapped, lambda done, size: None))


@pytest.mark.parametrize("changed", ["a byte", "a file more", "a file less", "longer", "a directory more"])
def test_the_comparison_finds_every_difference(data: Path, tmp_path: Path, changed: str) -> None:
    storage = Storage()
    victim = data / "tables/5/4"
    victim.write_bytes(os.urandom(9 * MIB))
    manifest = storage.publish(Capture(data, tmp_path / "spool", TOY).capture(POINT, largest_blob=8 * MIB))
    match changed:
        case "a byte":
            with victim.open("r+b") as file:
                file.seek(-1, os.SEEK_END)
                last = file.read(1)
                file.seek(-1, os.SEEK_END)
                file.write(bytes([last[0] ^ 1]))
        case "a file more":
            victim = data / "tables/5/more"
            victim.touch()
        case "a file less":
            victim.unlink()
        case "longer":
            os.truncate(victim, 9 * MIB + 1)
        case "a directory more":
            victim = data / "tables/6"
            victim.mkdir()
    (difference,) = storage.compare(manifest, data)
    assert difference.startswith(f"{victim.relative_to(data)}: ")


def test_a_frozen_directory_is_listed_once_and_named_files_may_still_change(data, tmp_path, monkeypatch):
    capture = Capture(data, tmp_path / "spool", TOY)
    storage = Storage()
    capture.freeze()
    for text in ("17\n", "a longer text\n"):
        (data / "PG_VERSION").write_text(text)
        with monkeypatch.context() as patch:
            patch.setattr("borealis_engine.instance.directory.directory_baseline.find_files", None)
            capture.copy_whole("PG_VERSION")
            captured = capture.capture(POINT, largest_blob=8 * MIB)
        assert storage.compare(storage.publish(captured), data) == ()


def test_among_many_files_only_the_changed_ones_are_examined(library, data, tmp_path, monkeypatch):
    monkeypatch.setattr("borealis_engine.instance.directory.directory_baseline.MANY_FILES", 50)
    capture = Capture(data, tmp_path / "spool", TOY, notes=library.notes)
    storage = Storage()
    library.truncate(data / "tables/5/2", 0)
    storage.publish(capture.capture(POINT, largest_blob=8 * MIB))
    library.truncate(data / "tables/5/3", 9 * PAGE)
    (data / "tables/5/4").rename(data / "tables/5/8")
    (data / "tables/5/7").unlink()
    examined = set()
    lstat = os.lstat
    with monkeypatch.context() as patch:
        patch.setattr(os, "lstat", lambda path: examined.add(path) or lstat(path))
        captured = capture.capture(POINT, largest_blob=8 * MIB, tidy=False)
    assert {path for path in examined if "tables/5/" in path} == {f"{data}/tables/5/3", f"{data}/tables/5/8"}
    assert storage.compare(storage.publish(captured), data) == ()
    shutil.rmtree(data / "tables")
    assert storage.compare(storage.publish(capture.capture(POINT, largest_blob=8 * MIB)), data) == ()


def test_marks_tell_the_extents_of_a_file_of_terabytes_apart(library, tmp_path):
    extents = [0, 4095, 4096, 1 << 20]
    (tmp_path / "large").touch()
    file = library.open(tmp_path / "large", os.O_RDWR)
    for page, extent in enumerate(extents):
        library.pwrite(file, b"x", (extent * EXTENT_PAGES + page) * PAGE)
    assert library.notes.read().of(os.fstat(file).st_ino) == {extent: 1 << page for page, extent in enumerate(extents)}
    os.close(file)


def test_the_marks_of_a_terabyte_fit_into_the_table(library, tmp_path):
    for number in range(1024):
        (tmp_path / str(number)).touch()
        os.truncate(tmp_path / str(number), 1024 * MIB)
        library.truncate(tmp_path / str(number), 0)
    assert not library.notes.read().full
