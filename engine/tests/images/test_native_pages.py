"""The native library fetches pages from real storage nodes, and leaves every failure to Python.

A test reads without running the event loop where only the library may answer.
"""

import asyncio
import os
import random
import subprocess
import sys
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
from borealis_engine.contract.names import ROLE_INSTANCE
from borealis_engine.contract.volume import Lsn
from borealis_engine.instance.cache.fetching import native_pages, page_index, page_workers
from borealis_engine.instance.cache.fetching.missing_pages import ALL
from borealis_engine.instance.cache.fetching.page_reader import PageReader
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.directory.comparison import compare
from borealis_engine.instance.directory.data_directory import DataDirectory
from borealis_engine.instance.directory.write_notes import WriteNotes
from borealis_engine.instance.images.starting_image import LaterImage
from borealis_engine.instance.images.testing import TOY, MemorySpill
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume import fastpath
from borealis_engine.volume.client.images import ImageClient
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.fastpath.page_layout import PAGES_NO_SECTION, PAGES_REFUSED
from borealis_engine.volume.proto.manifest import parse_manifest
from borealis_engine.volume.proto.pages import PAGE

from .caches import POINT, Cached

pytestmark = [
    pytest.mark.skipif(fastpath.library() is None, reason="the native library is not built here"),
    pytest.mark.long,
]
NAME = "tables/5/0"
PAGES = 2500
SCATTERED = range(PAGES - 1, 0, -37)  # backwards, so that no read continues a scan
DEADLINE_S = 60
WRITER = """
import os, sys
for page in sys.argv[2:]:
    os.pwrite(os.open(sys.argv[1], os.O_RDWR), os.urandom(8192), int(page) * 8192)
"""
READER = """
import os, signal, sys
lazy, complete = (os.open(path, os.O_RDONLY) for path in sys.argv[1:])
for line in sys.stdin:
    signal.alarm(60)
    try:
        print(all(os.pread(lazy, 8192, int(n) * 8192) == os.pread(complete, 8192, int(n) * 8192) for n in line.split()))
    except OSError as error:
        print(error.strerror)
    signal.alarm(0)
"""


@dataclass
class Attached:
    nodes: StorageNodes
    client: ImageClient
    cached: Cached
    blobs: list[str]
    complete: Path
    server: subprocess.Popen

    @property
    def faults(self):
        return self.cached.faults

    def read(self, pages):
        print(*pages, file=self.server.stdin, flush=True)
        return self.server.stdout.readline().strip()

    async def read_beside_loop(self, pages):
        return await asyncio.to_thread(self.read, pages)

    async def prepare(self):
        """Have the library know the file's section, all nodes, and the reader's connection."""
        for blob in self.blobs:
            self.faults.native.index.sources.choose(blob, self.faults.sources.image)
        assert await self.read_beside_loop([0]) == "True"
        await eventually(lambda: self.faults.native._lent, seconds=DEADLINE_S)

    def number_of(self, blob):
        return self.nodes.config.members.index(self.client.locate(blob).member)


def describe_point(number):
    return replace(POINT, redo=Lsn(number << 24), end=Lsn(number << 24))


def make_page(chance, number):
    """Return a page whose compressed size varies so much that the library guesses only some places of chunks."""
    return chance.randbytes(3000 if number % 1500 < 40 else 512).ljust(PAGE)


async def publish(client, data, keys, image_format):
    """Publish three images, between which pages change. Return the last manifest."""
    chance = random.Random(1)
    (data / NAME).parent.mkdir(parents=True)
    (data / NAME).write_bytes(b"".join(make_page(chance, number) for number in range(PAGES)))
    notes = WriteNotes(data.with_name("notes"))
    capture = Capture(data, data.with_name("spool"), TOY, keys=keys, notes=notes)
    for number in range(1, 4):
        command = (sys.executable, "-c", WRITER, data / NAME, *map(str, chance.sample(range(PAGES), 200)))
        writer = await asyncio.create_subprocess_exec(*command, env={**os.environ, **notes.environment})
        assert await writer.wait() == 0
        point = describe_point(number)
        captured = await asyncio.to_thread(
            capture.capture, point, largest_blob=1 << 20, tidy=False, image_format=image_format
        )
        await client.publish(captured.manifest, captured.blobs)
        capture.published(captured)
    return parse_manifest(captured.manifest)


@asynccontextmanager
async def attach(folder, *, keys=None, evicts=False, image_format=2):
    async with StorageNodes(folder) as nodes, asyncio.timeout(3 * DEADLINE_S):
        members = Members(tls=nodes.tls(ROLE_INSTANCE), identity="reader", config=nodes.config)
        async with aclosing(ImageClient(members, zone="zone-a")) as client:
            manifest = await publish(client, folder / "complete", keys, image_format)
            lazy = folder / "lazy"
            lazy.mkdir()
            image = LaterImage("image", manifest, client.read, lazily=True, keys=keys, locate=client.locate)
            store = MemorySpill()
            directory = await DataDirectory.extract(image, lazy, TOY, sockets=folder, working_space=0, store=store)
            assert [len(layers) for layers in await directory.tree.read_extents(NAME)] == [3] * 3
            cached = Cached(directory, folder / "complete", client, store)
            cached.faults.map.head.evicts = evicts
            complete = cached.complete / NAME
            command = (sys.executable, "-u", "-c", READER, lazy / NAME, complete)
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
            async with cached.faults.serve():
                with subprocess.Popen(command, env=cached.environment, **pipes) as server:  # noqa: ASYNC220
                    try:
                        yield Attached(nodes, client, cached, list(manifest.blobs), complete, server)
                    finally:
                        server.kill()


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    """Keep the library's choices for as long as a test does not run the event loop."""
    monkeypatch.setattr(page_workers, "CHOICE_S", 3 * DEADLINE_S)
    monkeypatch.setattr(page_workers, "SILENCE_S", DEADLINE_S)


@pytest.mark.core
@pytest.mark.parametrize(
    "options",
    [{}, {"keys": KeyRing.generate()}, {"keys": KeyRing.generate(), "image_format": 1}],
    ids=["plain", "encrypted", "format 1"],
)
async def test_scattered_reads_need_no_event_loop_and_a_bulk_fetch_no_unpacking_in_python(
    tmp_path, monkeypatch, options
):
    async with attach(tmp_path, **options) as attached:
        monkeypatch.setattr(PageReader, "read", None)
        await attached.prepare()
        assert attached.read(SCATTERED) == "True"
        assert attached.faults.native.terms.answered > len(SCATTERED) // 2
        assert attached.faults.left > PAGES // 2
        assert await attached.read_beside_loop(range(1500)) == "True"
        await attached.faults.fetch_all()
        assert (attached.faults.map.data / NAME).read_bytes() == attached.complete.read_bytes()
        assert attached.faults.left == 0


async def test_scattered_reads_pass_a_full_disk_and_survive_eviction(tmp_path):
    async with attach(tmp_path, evicts=True) as attached:
        faults = attached.faults
        await attached.prepare()
        await attached.cached.evict()
        faults.note_full(is_full=True)
        before = faults.left
        assert attached.read(SCATTERED) == "True"
        assert 0 < before - faults.left <= len(SCATTERED) // 16 + 1
        reading = asyncio.ensure_future(attached.read_beside_loop(random.Random(2).choices(range(PAGES), k=5000)))
        while not reading.done():
            with suppress(OSError):  # the reader is slow
                await attached.cached.evict()
        assert reading.result() == "True"


async def test_a_disk_without_space_gets_no_page_and_scattered_reads_go_on(tmp_path):
    async with attach(tmp_path, evicts=True) as attached:
        await attached.prepare()

        async def refuse(size):
            raise OSError("the disk is full")

        attached.faults.await_space = refuse
        attached.faults.native.allow(0)
        before = attached.faults.left
        assert await attached.read_beside_loop(SCATTERED) == "True"
        assert attached.faults.left == before


@pytest.mark.parametrize("fault", ["killed", "frozen", "damaged", "deleted"])
async def test_the_failure_of_a_storage_node_only_costs_time(tmp_path, monkeypatch, fault):
    monkeypatch.setattr(page_workers, "SILENCE_S", 0.5)
    async with attach(tmp_path) as attached:
        await attached.prepare()
        nodes = attached.nodes
        near = {attached.number_of(blob) for blob in attached.blobs}
        assert await attached.read_beside_loop(SCATTERED[:9]) == "True"
        if fault == "killed":
            await nodes.kill(*near)
        for file in (file for number in near for file in nodes.data(number).glob("blobs/*/*")):
            if fault == "damaged":
                file.write_bytes(bytes(byte ^ (not at % 1000) for at, byte in enumerate(file.read_bytes())))
            elif fault == "deleted":
                file.unlink()
        async with nodes.frozen(*(near if fault == "frozen" else ())):
            assert await attached.read_beside_loop(SCATTERED) == "True"


async def test_a_refusal_leaves_no_answer_in_a_connection(tmp_path, monkeypatch):
    """Further requests are under way when it arrives. Their answers would be taken for those of the next fetch."""
    monkeypatch.setitem(page_workers.PAUSE_S, PAGES_REFUSED, 0)
    async with attach(tmp_path) as attached:
        faults = attached.faults
        extents = list(faults.sources.image.extents)
        await faults._fetch_together(dict.fromkeys(extents, (1 << 100) - 1))
        for source in faults.native.index.sources._sources.values():
            source.name[0] = ord("0") + (source.name[0] == ord("0"))
        await faults._fetch_together(dict.fromkeys(extents, (1 << 200) - 1))
        await faults.native.index.forget_image()
        monkeypatch.setattr(PageReader, "read", None)
        await faults._fetch_together(dict.fromkeys(extents, ALL))
        assert (faults.map.data / NAME).read_bytes() == attached.complete.read_bytes()


async def test_an_extent_with_many_misses_is_fetched_in_groups(tmp_path, monkeypatch):
    monkeypatch.setattr("borealis_engine.volume.proto.pages.CHUNK_BYTES", 0)
    async with attach(tmp_path) as attached:
        await attached.prepare()
        assert attached.read(range(2047, 1023, -1)) == "True"
        assert 64 < attached.faults.native.terms.answered <= 64 + 32


async def test_a_forgotten_file_leaves_nothing_to_the_next_one_with_its_inode(tmp_path):
    async with attach(tmp_path) as attached:
        await attached.prepare()
        file = attached.cached.file()
        await attached.faults.forget([file])
        assert attached.faults.native.index._check((file, 0)) == PAGES_NO_SECTION


@pytest.mark.parametrize("is_dropped", [False, True], ids=["known", "dropped meanwhile"])
async def test_an_extent_is_locked_only_when_the_library_has_stopped_writing_into_it(tmp_path, monkeypatch, is_dropped):
    """A capture would otherwise copy a page that is claimed, but still zeros."""
    monkeypatch.setattr(native_pages, "THREADS", 1)
    async with attach(tmp_path) as attached:
        await attached.prepare()
        assert attached.read(page for page in SCATTERED if abs(page - 1524) > 200) == "True"  # so it has connections
        native = attached.faults.native
        credit = native.terms.credit

        async def lock():
            async with attached.faults._lock([(attached.cached.file(), 1)]):
                return attached.cached.missing(NAME, 1) >> 500 & 1

        async with attached.nodes.frozen(*{attached.number_of(blob) for blob in attached.blobs}):
            reading = asyncio.ensure_future(attached.read_beside_loop([1524]))
            await eventually(lambda: native.terms.credit < credit, seconds=DEADLINE_S)
            if is_dropped:
                fastpath.library().index_drop_file(native.index.address, attached.cached.file().inode, 1)
                assert not fastpath.library().index_await_dropped(native.index.address, 0)
            locking = asyncio.ensure_future(lock())
            await eventually(lambda: native.index._held or locking.done(), seconds=DEADLINE_S)
        assert await locking == 0
        assert await reading == "True"


async def test_a_renamed_file_and_more_extents_than_are_described_get_their_pages(tmp_path, monkeypatch):
    monkeypatch.setattr(page_index, "EXTENT_BYTES", 0)
    async with attach(tmp_path) as attached:
        assert await attached.read_beside_loop(random.Random(3).choices(range(PAGES), k=60)) == "True"
        assert attached.faults.native.terms.answered > 30
        (attached.faults.map.data / NAME).rename(attached.faults.map.data / "tables/5/1")
        (attached.faults.map.data / NAME).write_bytes(b"another file")
        assert await attached.read_beside_loop(SCATTERED) == "True"
        assert (attached.faults.map.data / NAME).read_bytes() == b"another file"


@pytest.mark.parametrize("is_full", [False, True], ids=["stored", "past the disk"])
async def test_the_library_gives_no_page_of_an_image_that_is_outdated(tmp_path, is_full):
    """It knows the extents before their pages are written. Those are spilled first, and then in a newer image."""
    async with attach(tmp_path, evicts=True) as attached:
        cached = attached.cached
        await attached.prepare()
        cached.faults.note_full(is_full=is_full)
        await cached.run(f"for page in {list(SCATTERED[:20])}: write({NAME!r}, page, 7)", on_both=True)
        await cached.evict()
        assert await attached.read_beside_loop([page - 1 for page in SCATTERED[:20]] + [*SCATTERED]) == "True"
        await cached.evict()
        await cached.faults.native.index.forget_image()  # so it gets the section while pages are spilled
        assert await attached.read_beside_loop([700, 500, *SCATTERED]) == "True"

        await cached.run(f"for page in {list(SCATTERED[-20:])}: write({NAME!r}, page, 8)", on_both=True)
        cut = await cached.cache.begin_cut()
        capture = Capture(cached.complete, tmp_path / "spool", TOY)
        captured = await asyncio.to_thread(capture.capture, describe_point(4), largest_blob=1 << 22)
        name = await attached.client.publish(captured.manifest, captured.blobs)
        image = LaterImage(name, parse_manifest(captured.manifest), attached.client.read, locate=attached.client.locate)
        await cached.cache.rebase(cut, image)
        await cached.evict()
        assert not cached.store.blobs
        assert await attached.read_beside_loop(SCATTERED) == "True"


@pytest.mark.parametrize("chunk_pages", [1, 3])
async def test_layers_with_smaller_chunks_are_read_on_every_path(tmp_path, monkeypatch, chunk_pages):
    monkeypatch.setattr("borealis_engine.volume.proto.pages.choose_chunk_pages", lambda content: chunk_pages)
    async with attach(tmp_path, keys=KeyRing.generate()) as attached:
        cached = attached.cached
        image = cached.directory.image
        assert await compare(image.manifest, cached.complete, TOY, image.read, keys=image.keys) == ()
        expected = attached.complete.read_bytes()[5 * PAGE : 9 * PAGE]
        assert await cached.faults.read_pages(cached.file(), 0, 15 << 5) == [(5 * PAGE, expected)]
        monkeypatch.setattr(PageReader, "read", None)
        assert await attached.read_beside_loop(SCATTERED) == "True"
        assert PAGES - cached.faults.left < (chunk_pages + 1) * len(SCATTERED)


async def test_hinted_pages_need_no_lock_and_stay_out_of_an_extent_that_is_taken_back(folder):
    async with attach(folder) as attached:
        faults = attached.faults
        file = attached.cached.file(NAME)
        hinted = 1 << 5 | 1 << 700
        async with faults._lock([(file, 1)]):
            wanted = {(file, 0): hinted, (file, 1): hinted}
            assert await faults.native.prefetch(wanted, warm=3, seconds=DEADLINE_S) == {(file, 1): hinted}
        assert [faults.files.missing(file, extent) for extent in (0, 1)] == [ALL & ~hinted, ALL]
        assert not await faults.native.prefetch({(file, 0): 1 << 300}, warm=2, seconds=DEADLINE_S)
        assert (ALL & ~faults.files.missing(file, 0)).bit_count() > 3
        assert await attached.read_beside_loop([700, 301, 300, 5]) == "True"
