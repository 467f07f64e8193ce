"""Encrypted images: what their blobs show, that each of them reads back, and that no change goes unnoticed."""

import asyncio
import base64
import json
import os
import sys
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
import zstandard
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.instance.cache.fetching.missing_pages import is_available
from borealis_engine.instance.cache.fetching.page_reader import PageReader, list_live, locate_pages
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.directory.comparison import compare
from borealis_engine.instance.directory.data_directory import LARGE, DataDirectory
from borealis_engine.instance.directory.directory_baseline import DirectoryBaseline
from borealis_engine.instance.images import blob_cipher
from borealis_engine.instance.images.blob_cipher import BlobEncryptor, ImageUndecryptable
from borealis_engine.instance.images.image_diff import Change, compare_images
from borealis_engine.instance.images.image_reader import read_tree
from borealis_engine.instance.images.initial_image import decrypt_image
from borealis_engine.instance.images.starting_image import LaterImage
from borealis_engine.instance.images.testing import TOY, MemoryImages
from borealis_engine.service.host.errors import AttachFailed, CaptureFailed
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.image import Image, parse_head
from borealis_engine.volume.proto.manifest import ImagePoint, Loan, parse_manifest, render_manifest
from borealis_engine.volume.proto.pages import CHUNK_PAGES, EXTENT, NONCE_BYTES, PAGE, find_chunks

POINT = ImagePoint(
    system_identifier=1, engine="toy", major="0.1", alignment=PAGE, epoch=Epoch(1), redo=Lsn(8), end=Lsn(8), size=0,
    made_at=0, replay_rate=1,
)  # fmt: skip
TABLE = "tables/salaries"
OTHER = "tables/other"
SMALL = "tables/small"
SIZES = {TABLE: EXTENT + LARGE, OTHER: LARGE, SMALL: 100}
MARKER = b"a secret row. 16"
STORED = json.loads(Path(__file__).with_name("encrypted_image.json").read_text())
ZSTD = b"\x28\xb5\x2f\xfd"  # begins each compressed chunk, list and bucket
READS_PAGE = "import os, sys; os.pread(os.open(sys.argv[1], os.O_RDONLY), 8192, int(sys.argv[2]))"
needs_library = pytest.mark.skipif(not is_available(), reason="the preloaded library is not built here")


@pytest.fixture
def data(tmp_path):
    (tmp_path / "data/tables").mkdir(parents=True)
    for name, size in SIZES.items():
        (tmp_path / "data" / name).write_bytes((MARKER * -(-size // len(MARKER)))[:size])
    return tmp_path / "data"


@pytest.fixture
def keys():
    return KeyRing.generate()


@pytest.fixture
def images():
    return MemoryImages()


def begin(data, keys, **options):
    return Capture(data, data.with_name(f"spool of {data.name}"), TOY, keys=keys, **options)


async def publish(maker, images, largest=8 * LARGE, **options):
    captured = await asyncio.to_thread(maker.capture, POINT, largest_blob=largest, tidy=False, **options)
    await images.publish(captured.manifest, captured.blobs)
    maker.published(captured)
    return parse_manifest(captured.manifest)


async def extract(manifest, read, keys, path, *, lazily=False):
    await asyncio.to_thread(path.mkdir)
    image = LaterImage("name", manifest, read, lazily=lazily, keys=keys)
    return await DataDirectory.extract(image, path, TOY, sockets=path.parent, working_space=0)


def read_all(data):
    return {name: (data / name).read_bytes() for name in SIZES}


def write(path, page):
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), os.urandom(PAGE), page * PAGE)


def unpack_all(manifest, images):
    """Return the blobs of an image, and all that any place in them unpacks to."""
    found = [images.blobs[name] for name in manifest.blobs]
    for blob in list(found):
        found += (zstandard.ZstdDecompressor().decompressobj().decompress(ZSTD + rest) for rest in blob.split(ZSTD)[1:])
    return b"".join(found)


async def find_chunk(manifest, images, keys, path, extent, number):
    layer = (await (await read_tree(manifest, images.read, keys)).read_extents(path))[extent][-1]
    [(_, piece, _)] = find_chunks(await images.read(layer.table), layer, 1 << number * CHUNK_PAGES)
    return piece


def unchecked(images, *changes):
    """Return a reader of blobs in which pieces were overwritten by one who also mends the checksums."""
    blobs = {name: bytearray(blob) for name, blob in images.blobs.items()}
    for piece, content in changes:
        assert len(content) == piece.size
        blobs[piece.blob][piece.offset : piece.offset + piece.size] = content

    async def read(piece):
        return bytes(blobs[piece.blob][piece.offset : piece.offset + piece.size])

    return read


@pytest.mark.parametrize("encrypted", [True, False])
async def test_blobs_show_neither_rows_nor_paths_if_encrypted(data, keys, images, encrypted):
    content = unpack_all(await publish(begin(data, keys if encrypted else None), images), images)
    assert (MARKER in content, TABLE.encode() in content, b'"files"' in content) == (not encrypted,) * 3


@pytest.mark.parametrize("largest", [8 * LARGE, 300], ids=["one blob", "a blob for each piece"])
async def test_each_image_of_a_series_reads_back(data, keys, images, tmp_path, largest):
    maker = begin(data, keys)
    first = await publish(maker, images, largest)
    write(data / OTHER, 9)
    second = await publish(maker, images, largest)
    assert len(set(second.encryption.keys.values())) == 2
    copy = await extract(second, images.read, keys, tmp_path / "copy")
    assert read_all(copy.path) == read_all(data)
    old = await read_tree(first, images.read, keys)
    changed = Change(table=OTHER, pages=1, old_size=LARGE, new_size=LARGE)
    assert await compare_images(old, copy.tree, TOY, images.read) == [changed]
    renewed = await publish(maker.renew(), images, largest)
    assert renewed.encryption is not None
    assert await compare(renewed, data, TOY, images.read, keys=keys) == ()


async def test_a_page_costs_one_table_one_chunk_and_no_key(data, keys, images, monkeypatch):
    write(data / TABLE, 1100)
    tree = await read_tree(await publish(begin(data, keys), images), images.read, keys)
    asked = []

    async def read(piece):
        asked.append(piece.size)
        return await images.read(piece)

    monkeypatch.delattr(KeyRing, "derive")
    parts = locate_pages(
        tree, TABLE, (TABLE, 1), list_live((await tree.read_extents(TABLE))[1], LARGE // PAGE), wanted=1 << 1100 - 1024
    )
    [(offset, content)] = (await PageReader(read).read(list(parts)))[TABLE]
    assert (offset, content) == (1096 * PAGE, (data / TABLE).read_bytes()[1096 * PAGE : 1104 * PAGE])
    assert len(asked) == 2
    assert sum(asked) < 2 * PAGE


async def test_no_key_and_nonce_is_used_twice(data, keys, images, monkeypatch):
    """Two makers have the same base, one attempt fails, and a maker begins anew."""
    used = []
    seal = BlobEncryptor.seal

    def note(self, place, content):
        sealed = seal(self, place, content)
        used.append((keys.derive("image blobs", self.name.salt, self.name.key_id), sealed[:NONCE_BYTES]))
        return sealed

    def fail(baseline, changes):
        raise CaptureFailed("a file changed")

    monkeypatch.setattr(BlobEncryptor, "seal", note)
    base = await read_tree(await publish(begin(data, keys), images), images.read, keys)
    one = begin(data, keys, base=base)
    another = Capture(data, data.with_name("another"), TOY, base=base, keys=keys)
    write(data / OTHER, 0)
    with monkeypatch.context() as patch, pytest.raises(CaptureFailed):  # noqa: PT012
        patch.setattr(DirectoryBaseline, "require_same", fail)
        await publish(one, images)
    for maker in (one, another):
        write(data / OTHER, 0)
        await publish(maker, images)
    await publish(one.renew(), images)
    assert len({key for key, _ in used}) == 5
    assert len(set(used)) == len(used) > 300


@pytest.mark.parametrize(
    "source", [(TABLE, 0, 1), (TABLE, 1, 0), (OTHER, 0, 0)], ids=["of its layer", "of its file", "of another file"]
)
async def test_a_chunk_cannot_take_the_place_of_another(data, keys, images, tmp_path, source):
    manifest = await publish(begin(data, keys), images)
    here, there = [await find_chunk(manifest, images, keys, *place) for place in ((TABLE, 0, 0), source)]
    with pytest.raises(AttachFailed, match=f"chunk 0 of extent 0 of {TABLE} cannot be decrypted"):
        await extract(manifest, unchecked(images, (here, await images.read(there))), keys, tmp_path / "copy")


async def test_a_chunk_of_an_older_image_cannot_come_back(data, keys, images, tmp_path):
    old, new = [await publish(begin(data, keys), images) for _ in range(2)]
    before, now = [await find_chunk(manifest, images, keys, OTHER, 0, 0) for manifest in (old, new)]
    with pytest.raises(AttachFailed, match=f"of {OTHER} cannot be decrypted"):
        await extract(new, unchecked(images, (now, await images.read(before))), keys, tmp_path / "copy")


async def test_each_changed_node_of_the_tree_is_refused(data, keys, images):
    maker = begin(data, keys)
    manifest = await publish(maker, images)

    async def visit(read):
        tree = await read_tree(manifest, read, keys)
        await tree.nodes.load(tree.visit_nodes())

    assert len(maker._tree.nodes._unpublished) >= 8
    for piece in maker._tree.nodes._unpublished:
        content = await images.read(piece)
        with pytest.raises(ImageUndecryptable, match="cannot be decrypted"):
            await visit(unchecked(images, (piece, content[:-1] + bytes([content[-1] ^ 1]))))


async def test_an_image_keeps_its_pages_and_keys_through_changes_of_the_format(data, keys, images):
    maker = begin(data, keys)
    blobs = []
    for page, image_format in enumerate((1, 2, 1, 2)):
        write(data / OTHER, page)
        manifest = await publish(maker, images, image_format=image_format)
        assert await compare(manifest, data, TOY, images.read, keys=keys) == ()
        blobs.append(set(manifest.blobs))
        if page:
            maker = begin(data, keys, base=await read_tree(manifest, images.read, keys))
    assert all(blobs[0] < later and len(later) == 2 for later in blobs[1:])


async def test_a_changed_piece_of_a_tree_of_format_1_is_refused(data, keys, images):
    manifest = await publish(begin(data, keys), images, image_format=1)
    listed = (await read_tree(manifest, images.read, keys)).files[TABLE].extents
    for piece, place in ((manifest.tree[0], "bucket 0"), (listed, f"the extents of {TABLE}")):
        content = await images.read(piece)
        with pytest.raises(ImageUndecryptable, match=f"{place} cannot be decrypted"):
            await read_tree(manifest, unchecked(images, (piece, content[:-1] + bytes([content[-1] ^ 1]))), keys)


async def test_a_manifest_may_get_a_loan_and_no_other_change(data, keys, images):
    maker = begin(data, keys)
    old = await publish(maker, images)
    write(data / OTHER, 0)
    new = await publish(maker, images)
    lent = replace(new, loan=Loan(image="source", blobs=frozenset(old.blobs)))
    assert parse_manifest(render_manifest(lent)) == lent
    await read_tree(lent, images.read, keys)
    [old_key] = set(old.encryption.keys.values())
    for changed in (
        replace(new, tree=old.tree),
        replace(new, point=replace(new.point, redo=Lsn(7))),
        replace(new, encryption=replace(new.encryption, keys=dict.fromkeys(new.blobs, old_key))),
        replace(new, encryption=replace(new.encryption, tag=old.encryption.tag)),
    ):
        with pytest.raises(ImageUndecryptable, match="its manifest has changed"):
            await read_tree(changed, images.read, keys)


@pytest.mark.parametrize(
    ("ring", "message"), [(None, blob_cipher.NEEDS_KEY), (KeyRing.generate(), "is not in the volume's key ring")]
)
async def test_without_the_key_nothing_is_extracted(data, keys, images, tmp_path, ring, message):
    with pytest.raises(AttachFailed) as failure:
        await extract(await publish(begin(data, keys), images), images.read, ring, tmp_path / "copy")
    assert message in str(failure.value)
    assert not list((tmp_path / "copy").iterdir())


@needs_library
async def test_a_server_gets_eio_for_a_changed_chunk_and_the_page_stays_missing(data, keys, images, tmp_path):
    manifest = await publish(begin(data, keys), images)
    piece = await find_chunk(manifest, images, keys, OTHER, 0, 1)
    lazy = await extract(manifest, unchecked(images, (piece, bytes(piece.size))), keys, tmp_path / "copy", lazily=True)
    async with lazy.serve_pages(sys.executable, None, halt=AsyncMock()) as variables:
        command = (sys.executable, "-Sc", READS_PAGE, lazy.path / OTHER, str(CHUNK_PAGES * PAGE))
        server = await asyncio.create_subprocess_exec(*command, env=variables, stderr=asyncio.subprocess.PIPE)
        assert b"Input/output error" in (await server.communicate())[1]
        assert f"chunk 1 of extent 0 of {OTHER} cannot be decrypted" in lazy.faults.error
        file = lazy.faults.sources.image.files[OTHER]
        await lazy.faults.fetch_pages(file, 0, 1)
    assert lazy.faults.files.missing(file, 0) & 0xFFFF == 0xFF00


async def test_a_clone_names_blobs_of_two_data_keys(data, keys, images, tmp_path):
    own = KeyRing.generate()
    source = await extract(await publish(begin(data, keys), images), images.read, keys, tmp_path / "clone")
    own.inherit(keys)
    maker = begin(source.path, own, base=source.tree)
    write(source.path / SMALL, 0)
    manifest = await publish(maker, images)
    assert manifest.encryption.key_ids == {keys.current_id, own.current_id}
    assert await compare(manifest, source.path, TOY, images.read, keys=own) == ()
    with pytest.raises(ImageUndecryptable, match=f"data key {keys.current_id.hex()} is not in"):
        await read_tree(manifest, images.read, KeyRing(own.data_keys[:1]))


@needs_library
@pytest.mark.parametrize("renewed", [False, True], ids=["", "renewed"])
@pytest.mark.parametrize("old_keys", [None, KeyRing.generate()], ids=["a plain base", "no base, for another key"])
async def test_a_new_key_borrows_nothing_and_fetches_what_is_missing(data, keys, images, tmp_path, old_keys, renewed):
    source = await publish(begin(data, old_keys), images)
    lazy = await extract(source, images.read, old_keys, tmp_path / "lazy", lazily=True)
    assert lazy.faults.left
    maker = begin(lazy.path, keys, base=None if old_keys else lazy.tree, lazy=lazy.lazy_files())
    manifest = await publish(maker.renew() if renewed else maker, images)
    assert not manifest.blobs.keys() & source.blobs.keys()
    assert await compare(manifest, data, TOY, images.read, keys=keys) == ()


async def test_no_plain_image_is_made_from_an_encrypted_one(data, keys, images):
    base = await read_tree(await publish(begin(data, keys), images), images.read, keys)
    with pytest.raises(CaptureFailed, match=r"spec\.storageEncrypted"):
        begin(data, None, base=base)


async def test_what_an_earlier_release_encrypted_still_opens(images, tmp_path):
    """Never make the stored bytes anew: users have such images."""
    stored = {name: base64.b64decode(text) for name, text in STORED.items()}
    keys = KeyRing([bytes(32)])
    manifest = parse_manifest(stored["manifest"])
    images.blobs = dict.fromkeys(manifest.blobs, stored["blob"])
    copy = await extract(manifest, images.read, keys, tmp_path / "copy")
    assert (copy.path / "f").read_bytes() == MARKER.ljust(EXTENT + 1, b"\0")
    first = decrypt_image(Image(digest="", blob=stored["image 0"], head=parse_head(stored["image 0"])), keys)
    assert (first.log, first.archive) == (b"a record of the first epoch", b"archive")
