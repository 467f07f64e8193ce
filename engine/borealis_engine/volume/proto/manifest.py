"""The manifest of a page image: its position in the log, the blobs that it needs, and the root of its file tree.

An image is immutable. Its content lies in blobs, files on storage nodes that are named by their SHA-256. A blob holds
many *pieces*, each with a checksum of its own, so that one piece can be read and verified alone. The manifest is a blob
as well, and lists all other blobs of the image, either directly (*inline*) or, in format 2, through shared lists
(`proto.shards`). Storage nodes do not read the file tree, which is only for instances and for inspection.

The manifest is never encrypted. In an encrypted image, checksums and blob names are computed from the ciphertext.
"""

import json
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

import zstandard

from borealis_engine.contract.formats import REQUIRED, Extensible, add_unknown, keep_unknown
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.volume.proto.engine_tag import UNTAGGED, parse_stored, render_stored

FORMAT: Final = 2  # the newest one
MAGIC: Final = b"borealis-manifest\n"
MAX_TEXT: Final = 256 << 20  # bytes of the text that a manifest may unpack to
MAX_SHARDED: Final = 1 << 28  # names in all shards of a manifest; each takes a bit of memory
_ENCRYPTION: Final = "encryption"


class ManifestMalformed(ValueError):
    """The bytes are not a manifest of a format known here."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImagePoint(Extensible):
    """A page image's position in the log: replay begins at `redo`, and the database is consistent at `end`."""

    system_identifier: int  # generated with the volume; distinguishes its images from those of another attempt
    engine: str = UNTAGGED
    major: str
    alignment: int  # of the log, in bytes; see `client.log.log_format`
    epoch: Epoch  # that owns the log at `end`
    redo: Lsn
    end: Lsn
    size: int  # bytes of all files, unpacked
    made_at: float  # seconds since 1970
    replay_rate: float  # bytes of log per second that the image's creator replayed

    @property
    def log_start(self) -> Lsn:
        """The first LSN needed to replay from this page image: `redo`, rounded down to the log's alignment."""
        return Lsn(self.redo - self.redo % self.alignment)


@dataclass(frozen=True, slots=True, kw_only=True)
class Piece:
    """A part of a blob: `size` bytes from `offset` on, with their CRC-32C."""

    blob: str
    offset: int
    size: int
    crc: int


@dataclass(frozen=True, slots=True, kw_only=True)
class ShardUse:
    """A manifest's reference to a shard (a shared list of blob names), with a mask of the blobs that the image uses."""

    piece: Piece  # the whole shard
    count: int  # of all its names
    dead: int = field(default=0, repr=False)  # the mask of those that the image does not have
    size: int  # bytes of the blobs that it has
    is_borrowed: bool = False  # all of them are part of the image's loan

    @property
    def name(self) -> str:
        """The name of the blob in which this shard (a list of blob names) is itself stored."""
        return self.piece.blob

    @property
    def live(self) -> int:
        """A bit mask over the shard's list of blob names, which selects the blobs that this page image uses."""
        return ((1 << self.count) - 1) ^ self.dead

    @property
    def live_count(self) -> int:
        """The number of blobs in the shard's list that this page image uses."""
        return self.count - self.dead.bit_count()


@dataclass(frozen=True, slots=True, kw_only=True)
class Loan:
    """The blobs that a clone's page image shares with `image` of its source. They may exist only on the source."""

    image: str = ""
    blobs: frozenset[str] = frozenset()  # the inline ones


NO_LOAN: Final = Loan()


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class KeyName:
    """Identifies a blob encryption key by the data key ID and the salt from which it is derived.

    All blobs that are written for one page image share such a key. Neither value is secret.
    """

    key_id: bytes
    salt: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class Encryption(Extensible):
    """How an image is encrypted. `images.blob_cipher` makes and checks the `tag`, which authenticates the manifest."""

    keys: Mapping[str, KeyName]  # of every inline blob
    tag: bytes
    shard_key_ids: frozenset[bytes] = frozenset()  # the data keys that the blobs in shards may need

    @property
    def key_ids(self) -> frozenset[bytes]:
        """The IDs of the data keys that are needed to decrypt the page image's blobs."""
        return self.shard_key_ids.union(name.key_id for name in self.keys.values())


@dataclass(frozen=True, slots=True, kw_only=True)
class Manifest(Extensible):
    """The description of one page image.

    `tree` references the blob ranges that hold the image's file listing. Use `client.blob_names` to list all its blobs.
    """

    format: int = 1
    point: ImagePoint
    tree: tuple[Piece, ...]
    blobs: Mapping[str, int]  # the bytes of each inline blob; those of `tree` are always inline
    shards: tuple[ShardUse, ...] = ()  # the oldest first
    loan: Loan = NO_LOAN
    encryption: Encryption | None = None  # None if the image is plain
    log: bytes = b""  # of a Snapshot's own image: all log up to its end. It has positions, and no data

    @property
    def blob_count(self) -> int:
        """The number of the page image's blobs, including those that only hold lists of blob names (shards)."""
        return len(self.blobs) + sum(use.live_count + 1 for use in self.shards)

    @property
    def stored_size(self) -> int:
        """The total size in bytes of the image's blobs, including its shards."""
        return sum(self.blobs.values()) + sum(use.size + use.piece.size for use in self.shards)


@dataclass(frozen=True, slots=True, kw_only=True)
class BaseImage:
    """The page image on which incremental images are based.

    `read` blocks, and returns the verified bytes of a piece.
    """

    manifest: Manifest
    read: Callable[[Piece], bytes]
    kept: dict[Piece, bytes] = field(default_factory=dict, repr=False)  # its shards, once the volume may drop them


def render_manifest(manifest: Manifest) -> bytes:
    """Return the bytes of a manifest. The same manifest always gives the same bytes."""
    raw: dict[str, Any] = {
        "format": manifest.format,
        "point": render_stored(manifest.point),
        "tree": [[piece.blob, piece.offset, piece.size, piece.crc] for piece in manifest.tree],
        "blobs": dict(sorted(manifest.blobs.items())),
    }
    if manifest.shards:
        _check_shards(manifest.shards, manifest.format)
        raw["shards"] = list(map(_render_use, manifest.shards))
    if manifest.loan != NO_LOAN:
        raw["loan"] = [manifest.loan.image, *sorted(manifest.loan.blobs)]
    if manifest.log:
        raw["log"] = manifest.log.hex()
    raw = add_unknown(raw, manifest.unknown)
    if manifest.encryption is not None:
        raw[_ENCRYPTION] = _render_encryption(manifest.encryption, sorted(manifest.blobs))
        raw[REQUIRED] = sorted({_ENCRYPTION, *raw.get(REQUIRED, ())})
    text = json.dumps(raw, separators=(",", ":")).encode()
    return MAGIC + pack(text, MAX_TEXT, level=3)


def parse_manifest(data: bytes) -> Manifest:
    """Parse the output of `render_manifest`. Raise ManifestMalformed for anything else."""
    if not data.startswith(MAGIC):
        raise ManifestMalformed(f"not a manifest: it begins with {data[: len(MAGIC)]!r}")
    try:
        raw: dict[str, Any] = json.loads(unpack(data[len(MAGIC) :], MAX_TEXT))
        if raw["format"] not in range(1, FORMAT + 1):
            raise ManifestMalformed(f"format {raw['format']!r} is unknown to this release, which knows {FORMAT}")
        if raw.get(REQUIRED) == [_ENCRYPTION]:
            del raw[REQUIRED]
        unknown = keep_unknown(raw, ("format", "point", "tree", "blobs", "shards", "loan", "log", _ENCRYPTION))
        lent, *borrowed = map(str, raw.get("loan", [""]))
        shards = tuple(map(_parse_use, raw.get("shards", ())))
        _check_shards(shards, raw["format"])
        return Manifest(
            format=raw["format"],
            point=parse_stored(ImagePoint, raw["point"]),
            tree=tuple(Piece(blob=blob, offset=offset, size=size, crc=crc) for blob, offset, size, crc in raw["tree"]),
            blobs={str(blob): int(size) for blob, size in raw["blobs"].items()},
            shards=shards,
            loan=Loan(image=lent, blobs=frozenset(borrowed).intersection(raw["blobs"])),
            encryption=_parse_encryption(raw[_ENCRYPTION], sorted(raw["blobs"])) if _ENCRYPTION in raw else None,
            log=bytes.fromhex(raw.get("log", "")),
            unknown=unknown,
        )
    except (IndexError, KeyError, TypeError, ValueError, zstandard.ZstdError) as error:
        raise ManifestMalformed(f"unreadable manifest: {error}") from error


def _render_use(use: ShardUse) -> list[Any]:
    return [use.name, use.piece.size, use.piece.crc, use.count, f"{use.dead:x}", use.size, use.is_borrowed]


def _parse_use(raw: Iterable[Any]) -> ShardUse:
    name, length, crc, count, dead, size, is_borrowed = raw
    piece = Piece(blob=str(name), offset=0, size=int(length), crc=int(crc))
    return ShardUse(piece=piece, count=int(count), dead=int(dead, 16), size=int(size), is_borrowed=bool(is_borrowed))


def _check_shards(shards: tuple[ShardUse, ...], image_format: int) -> None:
    if shards and image_format == 1:  # an earlier release would ignore them, and drop their blobs
        raise ValueError("format 1 has no shards")
    if len({use.name for use in shards} - {""}) != len(shards):
        raise ValueError("a shard has no name of its own")
    if any(use.count < 1 or use.dead >> use.count for use in shards):
        raise ValueError("a mask does not fit its shard")
    if sum(use.count for use in shards) > MAX_SHARDED:
        raise ValueError(f"the shards exceed the limit of {MAX_SHARDED} blobs")


def _render_encryption(encryption: Encryption, blobs: Iterable[str]) -> dict[str, Any]:
    """Return the manifest's encryption object: the distinct key names, and for each blob the index of its key."""
    places = {name: place for place, name in enumerate(sorted(set(encryption.keys.values())))}
    raw = {
        "keys": [[name.key_id.hex(), name.salt.hex()] for name in places],
        "blobs": [places[encryption.keys[blob]] for blob in blobs],
        "tag": encryption.tag.hex(),
    }
    if encryption.shard_key_ids:
        raw["shard_key_ids"] = sorted(key_id.hex() for key_id in encryption.shard_key_ids)
    return add_unknown(raw, encryption.unknown)


def _parse_encryption(raw: Mapping[str, Any], blobs: Iterable[str]) -> Encryption:
    unknown = keep_unknown(raw, ("keys", "blobs", "tag", "shard_key_ids"))
    names = [KeyName(key_id=bytes.fromhex(key_id), salt=bytes.fromhex(salt)) for key_id, salt in raw["keys"]]
    keys = {blob: names[place] for blob, place in zip(blobs, raw["blobs"], strict=True)}
    key_ids = frozenset(map(bytes.fromhex, raw.get("shard_key_ids", ())))
    return Encryption(keys=keys, tag=bytes.fromhex(raw["tag"]), shard_key_ids=key_ids, unknown=unknown)


def pack(data: bytes | bytearray, limit: int, *, level: int) -> bytes:
    """Compress with zstd. Raise ValueError if `unpack` would refuse the result with this `limit`."""
    if len(data) > limit:
        raise ValueError(f"an object of {len(data)} bytes exceeds the limit of {limit}")
    return zstandard.ZstdCompressor(level=level).compress(data)


def unpack(data: bytes | memoryview, limit: int) -> bytes:
    """Unpack zstd. Raise ZstdError if the data is not zstd, or says that it has more than `limit` bytes.

    The declared size is checked here, because the zstd library would allocate that much memory regardless of any limit
    passed to it.
    """
    if zstandard.frame_content_size(data) > limit:
        raise zstandard.ZstdError(f"more than {limit} bytes would come out")
    return zstandard.ZstdDecompressor(max_window_size=limit).decompress(data, limit)
