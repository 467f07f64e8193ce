"""What differs between two images is told by table, and only where pages really differ."""

import os
from pathlib import Path

import pytest
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.images.image_diff import Change, compare_images
from borealis_engine.instance.images.image_reader import read_tree
from borealis_engine.instance.images.testing import TOY, MemoryImages
from borealis_engine.instance.images.tree.file_tree import FileTree
from borealis_engine.volume.proto.manifest import ImagePoint, parse_manifest
from borealis_engine.volume.proto.pages import EXTENT, PAGE

POINT = ImagePoint(
    system_identifier=1, major="17", alignment=4 << 20, epoch=Epoch(2), redo=Lsn(5 << 20), end=Lsn(6 << 20),
    size=0, made_at=1.0, replay_rate=1.0,
)  # fmt: skip
LARGE = "tables/5/16384"  # of two extents


@pytest.fixture
def data(tmp_path: Path) -> Path:
    """Return a directory whose pages are random bytes."""
    data = tmp_path / "data"
    (data / "tables/5").mkdir(parents=True)
    (data / LARGE).write_bytes(os.urandom(EXTENT + 3 * PAGE))
    for name in (f"{LARGE}.free", "tables/5/2", "tables/5/3", "tables/5/4"):
        (data / name).write_bytes(os.urandom(2 * PAGE))
    return data


def write(path: Path, page: int) -> None:
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), os.urandom(PAGE), page * PAGE)


async def test_pages_that_were_written_anew_without_a_change_do_not_count(data: Path, tmp_path: Path) -> None:
    images, capture = (
        MemoryImages(),
        Capture(data, tmp_path / "spool", TOY),
    )  # without notes it copies changed files whole

    async def make() -> FileTree:
        made = capture.capture(POINT, largest_blob=64 << 20)
        await images.publish(made.manifest, made.blobs)
        capture.published(made)
        return await read_tree(parse_manifest(made.manifest), images.read)

    old = await make()
    write(data / LARGE, 5)
    write(data / LARGE, EXTENT // PAGE + 1)
    write(data / f"{LARGE}.free", 0)
    (data / "tables/5/2").write_bytes((data / "tables/5/2").read_bytes())
    (data / "tables/5/3").unlink()
    (data / "tables/5/5").write_bytes(os.urandom(PAGE))
    os.truncate(data / "tables/5/4", PAGE)
    new = await make()
    assert await compare_images(old, old, TOY, images.read) == []
    size = EXTENT + 5 * PAGE
    assert await compare_images(old, new, TOY, images.read) == [
        Change(table=LARGE, pages=3, old_size=size, new_size=size),
        Change(table="tables/5/3", pages=2, old_size=2 * PAGE),
        Change(table="tables/5/4", pages=1, old_size=2 * PAGE, new_size=PAGE),
        Change(table="tables/5/5", pages=1, new_size=PAGE),
    ]
