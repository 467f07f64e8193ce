"""`borealis-storage image` on six real storage nodes."""

import argparse
import asyncio
import sys
from contextlib import aclosing
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest
from borealis_engine.contract import names
from borealis_engine.contract.volume import Epoch, Lsn, Member, Pin
from borealis_engine.engines.postgres.image_files import FILES
from borealis_engine.engines.postgres.page_checksums import sum_page
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.main.image_commands import add_commands
from borealis_engine.main.image_library import NO_IMAGE, ImageLibrary, ImagesUnavailable
from borealis_engine.storage.disk.blobs import file_of, stored_blobs
from borealis_engine.storage.disk.disk import ReadOnlyDisk
from borealis_engine.testing import StorageNodes
from borealis_engine.volume.client.images import ImageClient
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.placement import places
from borealis_engine.volume.proto.manifest import ImagePoint, parse_manifest
from borealis_engine.volume.proto.pages import PAGE

from ..storage.test_sharded_pages import publish

pytestmark = pytest.mark.long

SEGMENT = 4 << 20


def point(position: int) -> ImagePoint:
    return ImagePoint(
        system_identifier=1, major="17", alignment=SEGMENT, epoch=Epoch(1), redo=Lsn(position), end=Lsn(position + 8),
        size=0, made_at=position, replay_rate=1.0,
    )  # fmt: skip


async def run(nodes: StorageNodes, *words: str) -> tuple[int, str]:
    """Run a command as in the pod of storage node 0. Return its exit status and all that it prints."""
    zone = nodes.config.members[0].zone
    ip = nodes.address(1)
    variables = nodes.environment(names.ROLE_STORAGE, pod="storage-0", ip=ip, zone=zone, data=nodes.data(0))
    command = (sys.executable, "-m", "borealis_engine.main.storage", "image", *words)
    pipe = asyncio.subprocess.PIPE
    out = asyncio.subprocess.STDOUT
    process = await asyncio.create_subprocess_exec(*command, env=variables, stdout=pipe, stderr=out)
    text, _ = await process.communicate()
    return await process.wait(), text.decode()


@pytest.fixture
def run_here(monkeypatch, capsys):
    """Return what does the same as `run` for a pod of any role, in this process, which saves a second."""

    async def run_command(nodes, role, *words):
        variables = nodes.environment(role, pod="pod", ip=nodes.address(9), zone="zone-a", data=nodes.data(0))
        if role == names.ROLE_INSTANCE:  # the pod is older than the key ring, and has no configuration on its disk
            variables[names.ENV_VOLUME] = replace(nodes.config, revision=0, key_ring=None).to_json()
            variables[names.ENV_RUN_DIR] = variables[names.ENV_DATA_DIR] = "/nowhere"
        parser = argparse.ArgumentParser()
        add_commands(parser.add_subparsers())
        given = parser.parse_args(["image", *words])
        with monkeypatch.context() as patch:
            for name, value in variables.items():
                patch.setenv(name, value)
            return await asyncio.to_thread(given.work, given), "".join(capsys.readouterr())

    return run_command


async def publish_two(nodes: StorageNodes, folder: Path) -> list[str]:
    """Publish two images of a directory, of which a page changes between them, and return their names."""
    data = folder / "data"
    (data / "base/5").mkdir(parents=True)
    relation = data / "base/5/16384"
    members = Members(tls=nodes.tls(names.ROLE_INSTANCE), identity="maker", config=nodes.config)
    capture = Capture(data, folder / "spool", FILES, keys=nodes.keys)
    client = ImageClient(members, zone="zone-a")
    made = []
    for number in (1, 2):
        page = bytes([number]) * PAGE
        relation.write_bytes(bytes(PAGE) * 3 + page[:8] + sum_page(page, 3).to_bytes(2, "little") + page[10:])
        captured = capture.capture(point(number * SEGMENT), largest_blob=64 << 20)
        made.append(await client.publish(captured.manifest, captured.blobs))
        capture.published(captured)
    await client.aclose()
    return made


async def test_people_list_compare_and_verify_images(tmp_path: Path, run_here) -> None:
    async with StorageNodes(tmp_path) as nodes:
        assert await run(nodes, "ls") == (0, f"{NO_IMAGE}\n")
        assert await run(nodes, "show") == (2, f"borealis-storage: {NO_IMAGE}\n")
        old, new = await publish_two(nodes, tmp_path)
        pins = (Pin(name="Snapshot/before", lsn=Lsn(2 * SEGMENT)),)
        await nodes.push(replace(nodes.config, revision=2, pins=pins), *range(6))
        _, text = await run(nodes, "ls")
        assert [line.split()[0] for line in text.splitlines()] == ["IMAGE", new[:12], old[:12]]
        assert "6 of 6       the newest one\n" in text
        assert text.endswith("6 of 6       Snapshot/before\n")
        _, text = await run(nodes, "show", old[:8])
        assert f"image       {old}\n" in text
        assert "position    0/400000, epoch 1; consistent at 0/400008\n" in text
        assert "  base/5/16384  32.0 KiB\n" in text
        _, text = await run(nodes, "diff", old[:8])
        assert "base/5/16384  1      8.0 KiB  32.0 KiB  32.0 KiB\n" in text
        assert (await run_here(nodes, names.ROLE_STORAGE, "verify"))[1].startswith("all good;")
        assert await run(nodes, "show", "xyz") == (
            2, f"borealis-storage: there is no image xyz; there are {new[:12]}, {old[:12]}\n"
        )  # fmt: skip


async def test_the_blobs_in_shards_are_verified_too(tmp_path: Path, run_here, synthetic) -> None:
    image = synthetic.make(10)
    async with StorageNodes(tmp_path) as nodes:
        members = Members(tls=nodes.tls(names.ROLE_INSTANCE), identity="maker", config=nodes.config)
        async with aclosing(ImageClient(members, zone="zone-a")) as client:
            await publish(client, image, tmp_path)
        status, text = await run_here(nodes, names.ROLE_STORAGE, "verify")
        assert (status, "blobs: 12," in text, "good copies: 36" in text) == (0, True, True), text


async def check_what_needs_the_key(nodes, old, run_here):
    status, text = await run_here(nodes, names.ROLE_STORAGE, "show")
    assert (status, "base/5" in text) == (0, False)
    assert f"encrypted   with data keys: {nodes.keys.current_id.hex()}\n" in text
    assert text.endswith("run the command in an instance pod\n")
    status, text = await run_here(nodes, names.ROLE_STORAGE, "diff", old)
    assert (status, "run the command in an instance pod" in text) == (2, True)
    status, text = await run_here(nodes, names.ROLE_INSTANCE, "diff", old)
    assert (status, "base/5/16384  1      8.0 KiB  32.0 KiB  32.0 KiB\n" in text) == (0, True), text
    (nodes.key_folder / "key").write_bytes(bytes(32))
    status, text = await run_here(nodes, names.ROLE_INSTANCE, "show")
    assert (status, "spec.kmsKeyId" in text, "put that key back" in text) == (2, True, True)


async def test_a_damaged_copy_is_named_with_its_node_and_only_files_need_the_key(tmp_path: Path, run_here) -> None:
    async with StorageNodes(tmp_path).encrypt() as nodes:
        old, new = await publish_two(nodes, tmp_path)
        await check_what_needs_the_key(nodes, old, run_here)
        status, text = await run(nodes, "verify")
        assert (status, text[:9]) == (0, "all good;")
        manifest = parse_manifest(find_file(nodes, nodes.config.members[0], new).read_bytes())
        blob = manifest.tree[0].blob
        holder = places(blob, nodes.config)[1]
        path = find_file(nodes, holder, blob)
        path.write_bytes(bytes(path.stat().st_size))
        status, text = await run(nodes, "verify")
        assert status == 1
        assert text.startswith(f"{holder.name}: blob {blob[:12]}: it cannot be read there")


def find_file(nodes: StorageNodes, node: Member, blob: str) -> Path:
    """Return the file of a blob on the disk of a node."""
    data = nodes.data(nodes.config.members.index(node))
    return data / file_of(blob, stored_blobs(ReadOnlyDisk(data))[blob])


def test_the_files_of_an_unknown_engine_are_not_taken_for_those_of_postgresql() -> None:
    manifests = {"known": Mock(point=point(0)), "later": Mock(point=replace(point(0), engine="toy"))}
    library = ImageLibrary(members=Mock(), images=Mock(), lists={}, manifests=manifests)
    assert library.rules("known") is FILES
    with pytest.raises(ImagesUnavailable, match="image later is of the SQL engine toy: use a pod of a newer release"):
        library.rules("later")
