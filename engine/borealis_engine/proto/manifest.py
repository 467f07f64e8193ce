"""The manifest of an image: where the image stands in the log, the blobs that it needs, and the top of its file tree.

An image is immutable. Its content lies in blobs, files on storage nodes that are named by their SHA-256. A blob holds
many *pieces*, each with a checksum of its own, so that one piece can be read and verified alone. The manifest is a blob
as well, and names all others. Storage nodes do not read the tree, which is for instances and people.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass
from typing import Any, Final

import zstandard

from borealis_engine.contract.volume import Epoch, Lsn

FORMAT: Final = 1
MAGIC: Final = b"borealis-manifest\n"
MAX_TEXT: Final = 256 << 20  # bytes of the text that a manifest may unpack to


class ManifestMalformed(ValueError):
    """The bytes are not a manifest of a format known here."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImagePoint:
    """Where an image stands: replay begins at `redo`, and has made the database consistent at `end`."""

    system_identifier: int
    major: int  # of PostgreSQL
    segment_size: int  # of its WAL, in bytes
    epoch: Epoch  # that owns the log at `end`
    redo: Lsn
    end: Lsn
    size: int  # bytes of all files, unpacked
    made_at: float  # seconds since 1970
    replay_rate: float  # bytes of log a second that the maker replayed

    @property
    def log_start(self) -> Lsn:
        """The first byte of log that the image needs: PostgreSQL reads from the start of a segment on."""
        return Lsn(self.redo - self.redo % self.segment_size)


@dataclass(frozen=True, slots=True, kw_only=True)
class Piece:
    """A part of a blob: `size` bytes from `offset` on, with their CRC-32C."""

    blob: str
    offset: int
    size: int
    crc: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Loan:
    """The blobs that an image of a clone shares with an `image` of its origin. They may lie on that volume alone."""

    image: str = ""
    blobs: frozenset[str] = frozenset()

    def within(self, blobs: Iterable[str]) -> "Loan":
        """Return what is left of the loan in an image with these blobs."""
        left = self.blobs.intersection(blobs)
        return Loan(image=self.image if left else "", blobs=left)


NO_LOAN: Final = Loan()


@dataclass(frozen=True, slots=True, kw_only=True)
class Manifest:
    """One image. `tree` has the pieces that list its files; `blobs` has the size in bytes of each blob, by name."""

    point: ImagePoint
    tree: tuple[Piece, ...]
    blobs: Mapping[str, int]
    loan: Loan = NO_LOAN


def render_manifest(manifest: Manifest) -> bytes:
    """Return the bytes of a manifest. The same manifest always gives the same bytes."""
    raw = {
        "format": FORMAT,
        "point": asdict(manifest.point),
        "tree": [[piece.blob, piece.offset, piece.size, piece.crc] for piece in manifest.tree],
        "blobs": dict(sorted(manifest.blobs.items())),
    }
    if manifest.loan.blobs:
        raw["loan"] = [manifest.loan.image, *sorted(manifest.loan.blobs)]
    text = json.dumps(raw, separators=(",", ":")).encode()
    return MAGIC + zstandard.ZstdCompressor(level=3).compress(text)


def parse_manifest(data: bytes) -> Manifest:
    """Parse `render_manifest`. Raise ManifestMalformed for anything else."""
    if not data.startswith(MAGIC):
        raise ManifestMalformed(f"not a manifest: it begins with {data[: len(MAGIC)]!r}")
    try:
        raw: dict[str, Any] = json.loads(unpack(data[len(MAGIC) :], MAX_TEXT))
        if raw["format"] != FORMAT:
            raise ManifestMalformed(f"format {raw['format']!r} is unknown to this release, which knows {FORMAT}")
        lent, *borrowed = map(str, raw.get("loan", [""]))
        return Manifest(
            point=ImagePoint(**raw["point"]),
            tree=tuple(Piece(blob=blob, offset=offset, size=size, crc=crc) for blob, offset, size, crc in raw["tree"]),
            blobs={str(blob): int(size) for blob, size in raw["blobs"].items()},
            loan=Loan(image=lent, blobs=frozenset(borrowed)).within(raw["blobs"]),
        )
    except (KeyError, TypeError, ValueError, zstandard.ZstdError) as error:
        raise ManifestMalformed(f"unreadable manifest: {error}") from error


def unpack(data: bytes | memoryview, limit: int) -> bytes:
    """Unpack zstd. Raise ZstdError if the data is none, or says that it has more than `limit` bytes.

    The library allocates what the data says, whatever limit it is given.
    """
    if zstandard.frame_content_size(data) > limit:
        raise zstandard.ZstdError(f"more than {limit} bytes would come out")
    return zstandard.ZstdDecompressor(max_window_size=limit).decompress(data, limit)
