"""Test doubles: images and spilled pages in memory, and the file rules of an SQL engine that does not exist."""

import asyncio
import hashlib
import json
from collections.abc import Callable, Mapping, Sequence, Set
from concurrent.futures import Future
from pathlib import Path
from typing import Final

from crc32c import crc32c

from borealis_engine.contract.volume import Epoch, Lsn, MemberId
from borealis_engine.instance.images.extraction import OnProgress, as_failed_attach, write_files
from borealis_engine.instance.images.file_rules import FileRules
from borealis_engine.instance.images.image_reader import read_tree
from borealis_engine.instance.images.piece_reader import Read
from borealis_engine.instance.images.tree.file_tree import FileTree
from borealis_engine.volume.client.blob_names import read_names
from borealis_engine.volume.client.errors import BlobAbsent, BlobsLost, BlobUnavailable
from borealis_engine.volume.core.messages import HeldImage, ImageList
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.image import Image
from borealis_engine.volume.proto.manifest import Manifest, Piece, parse_manifest
from borealis_engine.volume.proto.pages import PAGE


class MemoryStream:
    """A test double that uploads blobs into a dictionary, and records in `released` those no longer needed."""

    def __init__(self, blobs: dict[str, bytes]) -> None:
        self._blobs = blobs
        self.kept: set[str] = set()
        self.released: set[str] = set()

    def send(
        self, blob: str, path: Path, *, is_encrypted: bool, on_full: Callable[[], None] = lambda: None
    ) -> Future[None]:
        """Store a blob immediately."""
        self._blobs[blob] = path.read_bytes()
        self.kept.add(blob)
        stored = Future[None]()
        stored.set_result(None)
        return stored

    def mark_away(self, members: Set[MemberId]) -> None:
        """Do nothing: no upload waits for a member."""

    def keep_only(self, blobs: Set[str]) -> None:
        """Mark all uploaded blobs except `blobs` as no longer needed."""
        self.released |= self.kept - blobs
        self.kept -= self.released

    async def aclose(self) -> None:
        """Release all blobs."""
        self.keep_only(frozenset())


class MemoryImages:
    """An in-memory store of page images. Publishing blocks while the event `takes` is clear."""

    def __init__(self, keys: KeyRing | None = None) -> None:
        self.keys = keys
        self.blobs: dict[str, bytes] = {}
        self.images: list[HeldImage] = []  # oldest first
        self.lost: set[str] = set()  # blobs that the test has removed
        self.used: list[str] = []  # images that instances said they attach to
        self.stream = MemoryStream(self.blobs)
        self.takes = asyncio.Event()
        self.takes.set()

    async def list_images(self, *, using: str = "", reading: str = "", enough: int = 1) -> dict[MemberId, ImageList]:
        """Return all page images, as the answer of a single storage node.

        `using` names an image that the caller uses, and is appended to `used`. The other arguments are ignored.
        """
        if using:
            self.used.append(using)
        listed = ImageList(images=tuple(self.images), epoch=Epoch(1), floor=Lsn(0), retained=(), revision=1)
        return {MemberId("0" * 16): listed}

    async def read(self, piece: Piece) -> bytes:
        """Return the bytes of a piece. Raise BlobAbsent if it is missing or fails its checksum."""
        data = self.blobs.get(piece.blob, b"")[piece.offset : piece.offset + piece.size]
        if len(data) != piece.size or crc32c(data) != piece.crc:
            raise BlobAbsent(f"blob {piece.blob} is not here")
        return data

    def locate(self, blob: str) -> None:
        """Return None: no storage node has the blob, so pages are fetched through `read` and not by the C fast path."""

    async def read_blob(self, name: str) -> bytes:
        """Return a whole blob."""
        if name not in self.blobs:
            raise BlobUnavailable(f"blob {name} is not here")
        return self.blobs[name]

    def open_stream(self) -> MemoryStream:
        """Return the single `MemoryStream` that all callers share."""
        return self.stream

    async def publish_if_space(
        self, manifest: bytes, blobs: Mapping[str, Path], on_stored: Callable[[str], None]
    ) -> str:
        """Publish an image: there is always space."""
        return await self.publish(manifest, blobs)

    async def release(self, blobs: Sequence[str]) -> None:
        """Delete blobs immediately."""
        for blob in blobs:
            self.blobs.pop(blob, None)

    async def publish(self, manifest: bytes, blobs: Mapping[str, Path]) -> str:
        """Store an image. Raise BlobsLost if it references a lost blob, and AssertionError for any other absent one."""
        await self.takes.wait()
        self.blobs |= {name: path.read_bytes() for name, path in blobs.items()}
        parsed = parse_manifest(manifest)
        name = hashlib.sha256(manifest).hexdigest()
        named = await read_names(parsed, self.read)
        if self.lost & named.keys():
            raise BlobsLost("blobs are lost")
        if missing := named.keys() - self.blobs.keys():
            raise AssertionError(f"the image names blobs that nobody has uploaded: {missing}")
        self.blobs[name] = manifest
        point = parsed.point
        self.images.append(
            HeldImage(
                manifest=name,
                epoch=point.epoch,
                redo=point.redo,
                end=point.end,
                made_at=point.made_at,
                replay_rate=point.replay_rate,
                complete=True,
                unused=1e9,
            )
        )
        return name


async def extract_files(
    manifest: Manifest,
    data: Path,
    read: Read,
    progress: OnProgress,
    *,
    keys: KeyRing | None = None,
) -> FileTree:
    """Write all files of an image into an empty directory, without a cache. Return the image's tree."""
    with as_failed_attach():
        tree = await read_tree(manifest, read, keys)
        await tree.nodes.load_large(tree.visit_nodes())
    await write_files(tree, await tree.read_sizes(), data, read, progress)
    return tree


class MemorySpill:
    """An in-memory store of spilled pages. A test can set `failure` to an exception, which `put` then raises."""

    def __init__(self, lease: str | None = None) -> None:
        self.lease = lease or "lease"
        self.limit = 1 << 40
        self.blobs: dict[str, bytes] = {}
        self.failure: Exception | None = None
        self.is_whole = True

    async def protect(self, epoch: int, image: str = "") -> None:
        """Do nothing: only a test deletes blobs."""

    async def put(self, blob: bytes, *, for_replay: bool = False) -> str:
        """Store a blob of spilled pages in memory, and return its name. `for_replay` is ignored."""
        await asyncio.sleep(0)
        if self.failure is not None:
            raise self.failure
        name = hashlib.sha256(blob).hexdigest()
        self.blobs[name] = blob
        return name

    async def read(self, piece: Piece) -> bytes:
        """Return the bytes of a piece."""
        await asyncio.sleep(0)
        if piece.blob not in self.blobs:
            raise BlobAbsent(f"blob {piece.blob} is not here")
        return self.blobs[piece.blob][piece.offset : piece.offset + piece.size]

    def release(self, name: str) -> None:
        """Delete a blob."""
        self.blobs.pop(name, None)

    def dump(self) -> str:
        """Return the content of all blobs as JSON, for `load`."""
        return json.dumps({name: blob.hex() for name, blob in self.blobs.items()})

    def load(self, text: str) -> None:
        """Replace the stored blobs with those in `text`, the JSON that `dump` has returned."""
        self.blobs = {name: bytes.fromhex(blob) for name, blob in json.loads(text).items()}

    async def aclose(self) -> None:
        """Delete all blobs."""
        self.blobs.clear()


class ToyFiles:
    """File rules of a fictitious engine: table files are `tables/NAME[.SUFFIX]`, and the log is in `journal`.

    Files that end in `.tmp` are local to one instance. A page of a table is damaged if it begins with ROTTEN.
    """

    reads_all_files = False
    survives_io_errors = True
    rebases = True
    table_files = ("tables/*",)
    temporary_files = ("*.tmp",)
    status_files = ("*.status",)

    ROTTEN: Final = b"this page is rotten"

    def select(self, folder: str, names: Set[str]) -> Set[str]:
        """Return all entries but the log and temporary files."""
        return {name for name in names if folder != "journal" and not name.endswith(".tmp")}

    def table_of(self, path: str) -> str | None:
        """Return the path up to its first dot, or None outside `tables`."""
        return path.partition(".")[0] if path.startswith("tables/") else None

    def may_lack_pages(self, path: str) -> bool:
        """Return whether the file belongs to a table."""
        return self.table_of(path) is not None

    def may_rebase(self, path: str) -> bool:
        """Return whether the file belongs to a table, and is not its `.map` file."""
        return self.may_lack_pages(path) and not path.endswith(".map")

    def find_damaged(self, path: str, offset: int, pages: bytes) -> int | None:
        """Return the offset of the first table page that begins with the corruption marker ROTTEN, or None."""
        starts = range(0, len(pages), PAGE) if self.table_of(path) else ()
        return next((offset + start for start in starts if pages.startswith(self.ROTTEN, start)), None)

    def write_initial_log(self, image: Image, data: Path) -> None:
        """Write the transaction log embedded in the initial page image to `journal/first` in the directory `data`."""
        (data / "journal" / "first").write_bytes(image.log)


TOY: Final[FileRules] = ToyFiles()
