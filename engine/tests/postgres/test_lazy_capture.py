"""An image of a directory with missing pages has no hole, and copies only what was written."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.postgres.capture import Capture, LazyFiles, compare
from borealis_engine.postgres.missing_pages import is_available
from borealis_engine.postgres.page_copier import find_runs
from borealis_engine.postgres.restore import restore
from borealis_engine.postgres.testing import MemoryImages
from borealis_engine.postgres.write_notes import WriteNotes
from borealis_engine.proto.manifest import ImagePoint, parse_manifest
from borealis_engine.proto.pages import PAGE

pytestmark = pytest.mark.skipif(not is_available(), reason="the preloaded library is not built here")
POINT = ImagePoint(
    system_identifier=1, major=15, segment_size=PAGE, epoch=Epoch(1), redo=Lsn(1), end=Lsn(1), size=0, made_at=0,
    replay_rate=1,
)  # fmt: skip
WRITE = "import os, sys\nfor path in sys.argv[1:]: os.pwrite(os.open(path, os.O_RDWR), b'x' * 8192, 8192)"


@pytest.mark.parametrize(("marks", "copied"), [(True, 1), (False, 40)], ids=["with marks", "without"])
async def test_what_is_copied_is_fetched_first(tmp_path: Path, marks: bool, copied: int) -> None:
    whole, lazy, images, fetched = tmp_path / "whole", tmp_path / "lazy", MemoryImages(), list[int]()
    whole.mkdir()
    lazy.mkdir()
    for name in ("read", "written"):
        (whole / name).write_bytes(os.urandom(20 * PAGE))
    first = Capture(whole, tmp_path / "spool").capture(POINT, largest_blob=1 << 22)
    await images.publish(first.manifest, first.blobs)
    tree = await restore(parse_manifest(first.manifest), lazy, images.read, lambda *_: None, lambda file: False)

    def fetch(path: str, extent: int, pages: int) -> None:
        fetched.append(pages.bit_count())
        with (lazy / path).open("r+b") as file:
            for start, size in find_runs(pages):
                os.pwrite(file.fileno(), (whole / path).read_bytes()[start : start + size], start)

    notes, files = WriteNotes(tmp_path / "notes"), LazyFiles(paths=frozenset(tree.files), fetch=fetch)
    capture = Capture(lazy, tmp_path / "spool", base=tree, notes=notes, lazy=files)
    fetch("read", 0, 1)
    command = [sys.executable, "-c", WRITE, lazy / "written", whole / "written"]
    subprocess.run(command, env={**os.environ, **(notes.environment if marks else {})}, check=True)  # noqa: ASYNC221
    second = capture.capture(POINT, largest_blob=1 << 22)
    await images.publish(second.manifest, second.blobs)
    assert await compare(parse_manifest(second.manifest), whole, images.read) == ()
    assert sum(fetched[1:]) == copied
