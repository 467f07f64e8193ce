"""Manifests name exactly the blobs of their images, inline or in shards."""

import asyncio
import random
from dataclasses import replace
from unittest import mock

import pytest
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.images.blob_cipher import BlobDecryptor, ImageUndecryptable
from borealis_engine.instance.images.image_reader import read_tree
from borealis_engine.instance.images.manifest_writer import ManifestWriter
from borealis_engine.instance.images.spool import Spool
from borealis_engine.instance.images.starting_image import LaterImage
from borealis_engine.instance.images.testing import MemoryImages
from borealis_engine.service.host.errors import CaptureFailed
from borealis_engine.testing.synthetic_images import CONTENT, SyntheticImages
from borealis_engine.volume.client.blob_names import read_names
from borealis_engine.volume.client.errors import BlobUnavailable
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.manifest import ManifestMalformed, parse_manifest, render_manifest

from .caches import POINT, TOY
from .test_file_rules import extract


@pytest.mark.usefixtures("synthetic")
@pytest.mark.parametrize("keys", [None, KeyRing.generate()], ids=["plain", "encrypted"])
async def test_sizes_keys_and_loans_survive_restarts_and_changes_of_the_format(tmp_path, keys):
    images = SyntheticImages(tmp_path, keys=keys)
    chance = random.Random(1)
    wanted = {}
    for number in range(150):
        image_format = 1 if number % 40 == 39 else 2
        removed = min(len(wanted), 1000 if number == 130 else chance.randrange(6))
        image = images.make(chance.choice([1, 1, 2, 3, 12]), removed, image_format=image_format)
        manifest = image.manifest
        key = manifest.encryption.keys[manifest.tree[0].blob] if keys else None
        wanted = {blob: entry for blob, entry in wanted.items() if blob not in image.removed}
        wanted |= dict.fromkeys(image.pages, (CONTENT, key, False))
        assert await read_names(manifest, images.read) == wanted
        assert manifest.blob_count == len(wanted) + len(manifest.shards)
        assert manifest.stored_size == CONTENT * len(wanted) + sum(use.piece.size for use in manifest.shards)
        assert bool(manifest.loan.image) == any(is_borrowed for _, _, is_borrowed in wanted.values())
        assert len(manifest.blobs) <= 5 if image_format == 2 else not manifest.shards
        assert len(manifest.shards) <= len(wanted) / 6 + 4
        if number % 7 == 0:
            images.restart(image)
        if number in (49, 70):
            images.writer.borrow("theirs")
            wanted = {blob: (size, key, True) for blob, (size, key, _) in wanted.items()}


def test_a_small_database_has_no_shard(tmp_path):
    images = SyntheticImages(tmp_path)
    assert not images.make(256).manifest.shards
    assert images.make(10).manifest.shards
    assert not images.make(1, 11).manifest.shards


def test_an_image_that_only_adds_reads_and_writes_no_shard(synthetic):
    first = synthetic.make(100)
    synthetic.restart(first)
    synthetic.metadata.clear()
    second = synthetic.make(2)
    assert (second.manifest.shards, list(second.metadata)) == (first.manifest.shards, [second.name])


def test_the_first_image_of_a_clone_brings_the_shards_of_its_source(synthetic):
    first = synthetic.make(100)
    synthetic.restart(first)
    synthetic.writer.borrow(first.name)
    second = synthetic.make(1)
    assert second.metadata.keys() - {second.name} == first.metadata.keys() - {first.name}


@pytest.mark.parametrize("fault", ["unreadable shard", "full disk"])
async def test_the_next_manifest_has_the_changes_of_one_that_failed(synthetic, fault):
    first = synthetic.make(100)
    synthetic.restart(first)
    faults = {
        "unreadable shard": mock.patch.dict(synthetic.metadata, {first.manifest.shards[1].name: b"rot"}),
        "full disk": mock.patch.object(Spool, "add", side_effect=OSError),
    }
    with faults[fault], pytest.raises((ManifestMalformed, OSError)):
        synthetic.make(10, 40)
    assert sorted(await read_names(synthetic.make(1).manifest, synthetic.read)) == sorted(synthetic.live)


def test_a_repeated_call_names_no_blob_twice_and_an_old_root_comes_inline(synthetic):
    first = synthetic.make(100)
    root = replace(first.manifest.tree[0], blob=synthetic.live[50])
    added = dict.fromkeys(first.pages, CONTENT)
    data = synthetic.writer.write(first.manifest.point, (root,), added=added, key=None, removed=(), image_format=2)
    assert parse_manifest(data).blob_count == first.manifest.blob_count
    assert root.blob in parse_manifest(data).blobs


@pytest.mark.usefixtures("synthetic")
def test_the_tag_covers_the_shards(tmp_path):
    keys = KeyRing.generate()
    manifest = SyntheticImages(tmp_path, keys=keys).make(100).manifest
    BlobDecryptor(manifest, keys)
    first, *others = manifest.shards
    for shards in (others, [replace(first, dead=1), *others]):
        with pytest.raises(ImageUndecryptable, match="has changed"):
            BlobDecryptor(replace(manifest, shards=tuple(shards)), keys)


@pytest.mark.usefixtures("synthetic")
async def test_a_directory_that_needs_its_image_no_more_keeps_the_shards(tmp_path):
    (data := tmp_path / "data").mkdir()
    for number in range(8):
        (data / str(number)).write_bytes(b"content")
    images = MemoryImages()
    captured = Capture(data, tmp_path / "spool", TOY).capture(POINT, largest_blob=1)
    name = await images.publish(captured.manifest, captured.blobs)
    manifest = parse_manifest(captured.manifest)
    directory = await extract(LaterImage(name, manifest, images.read), tmp_path / "copy")
    read = mock.AsyncMock(side_effect=images.read)
    opened = await read_tree(manifest, read)
    read.side_effect = BlobUnavailable
    images.blobs.clear()
    spool = Spool(tmp_path / "spool")
    with pytest.raises(CaptureFailed, match="blob names"):
        await asyncio.to_thread(ManifestWriter(opened.image, spool, None).spool_shards)
    await asyncio.to_thread(ManifestWriter(directory.tree.image, spool, None).spool_shards)
    assert spool.files.keys() == {use.name for use in manifest.shards}


def test_shards_are_never_written_in_format_1(synthetic):
    with pytest.raises(ValueError, match="format 1 has no shards"):
        render_manifest(replace(synthetic.make(100).manifest, format=1))
