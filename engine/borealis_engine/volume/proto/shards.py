"""Shards: immutable lists of blob names that successive page images share.

A shard consists of a line that identifies the format, a line of JSON, and one record for each blob, sorted by name. So
a name is found without parsing the others. A *mask* is a set of positions in a shard, as the bits of a number.

See docs/design/images.md#shards.
"""

import hashlib
import json
import struct
from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from borealis_engine.contract.formats import find_unknown
from borealis_engine.volume.proto.manifest import KeyName, Manifest, ManifestMalformed, ShardUse

MAGIC: Final = b"borealis-shard-1\n"
MAX_NAMES: Final = 1 << 15  # of one shard
DIGEST: Final = 32  # bytes of a blob's name
SEARCH_COST: Final = 16  # a search for one name takes as long as reading so many
_RECORD: Final = struct.Struct(f"<{DIGEST}sQH")  # name, size, and the number of the key from 1 on, or 0


class BlobEntry(NamedTuple):
    """A page image's metadata for one blob: its size, its encryption key, and whether it is borrowed.

    A borrowed blob comes from the volume or backup from which this volume was cloned or restored.
    """

    size: int
    key: KeyName | None = None  # None if the blob is plain
    is_borrowed: bool = False


class SortedNames:
    """A table of fixed-width binary records that each begin with a blob's name, sorted by that name."""

    def __init__(self, records: bytes, width: int) -> None:
        """Wrap `records`, a sequence of `width`-byte records. Raise ValueError if the last one is incomplete."""
        self.records = records
        self._width = width
        self.count, rest = divmod(len(records), width)
        if rest:
            raise ValueError("its last record is cut short")

    def name_at(self, position: int) -> str:
        """Return the blob name in the record at index `position`."""
        start = position * self._width
        return self.records[start : start + DIGEST].hex()

    def find(self, blob: str) -> int | None:
        """Return the position of a blob, or None if it is not listed."""
        position = bisect_left(range(self.count), blob, key=self.name_at)
        return position if position < self.count and self.name_at(position) == blob else None

    def select(self, blobs: Collection[str]) -> int:
        """Return a bit mask with the positions in this table of all `blobs` that it contains."""
        if len(blobs) * SEARCH_COST < self.count:
            return make_mask(position for position in map(self.find, blobs) if position is not None)
        return make_mask(position for position in range(self.count) if self.name_at(position) in blobs)


class Shard(SortedNames):
    """A parsed shard: a sorted list of blob names with their sizes and keys."""

    def __init__(self, use: ShardUse, data: bytes) -> None:
        """Parse a shard. Raise ManifestMalformed unless it matches the manifest's digest, which authenticates it."""
        try:
            if hashlib.sha256(data).hexdigest() != use.name or not data.startswith(MAGIC):
                raise ValueError("its bytes are not those of that shard")
            self._head, _, records = data[len(MAGIC) :].partition(b"\n")
            find_unknown(json.loads(self._head), ("nonce", "keys"))
            super().__init__(records, _RECORD.size)
            if self.count != use.count or self.count > MAX_NAMES:
                raise ValueError(f"it lists {self.count} blobs")
        except (TypeError, ValueError) as error:
            raise ManifestMalformed(f"unreadable shard {use.name} of a manifest: {error}") from error

    def to_bytes(self) -> bytes:
        """Return the shard's original serialized form."""
        return MAGIC + self._head + b"\n" + self.records

    def size_at(self, position: int) -> int:
        """Return the size in bytes of the blob at a position."""
        return int(_RECORD.unpack_from(self.records, position * _RECORD.size)[1])

    def list_entries(self, mask: int, *, is_borrowed: bool = False) -> dict[str, BlobEntry]:
        """Return the entries of the blobs whose bits are set in `mask`, by name.

        `is_borrowed` marks all of them as coming from the source of a clone or restore.
        """
        records = (_RECORD.unpack_from(self.records, position * _RECORD.size) for position in list_positions(mask))
        try:
            listed = json.loads(self._head)["keys"]
            keys = [None, *(KeyName(key_id=bytes.fromhex(key_id), salt=bytes.fromhex(salt)) for key_id, salt in listed)]
            return {name.hex(): BlobEntry(size, keys[key], is_borrowed) for name, size, key in records}
        except (LookupError, TypeError, ValueError) as error:
            raise ManifestMalformed(f"unreadable keys in a shard of a manifest: {error}") from error


def render_shard(entries: Mapping[str, BlobEntry], nonce: bytes) -> bytes:
    """Serialize a shard, a sorted list of blob names with their sizes and keys.

    A shard is named by its digest, so the random `nonce` gives even shards with equal entries different names. The
    entries' `is_borrowed` flag is stored in the manifest, not here. Raise ValueError if `Shard` could not parse the
    result.
    """
    if len(entries) > MAX_NAMES:
        raise ValueError(f"a shard of {len(entries)} blobs exceeds the limit of {MAX_NAMES}")
    keys = sorted({entry.key for entry in entries.values() if entry.key is not None})
    numbers = {key: number for number, key in enumerate([None, *keys])}
    head = {"nonce": nonce.hex(), "keys": [[key.key_id.hex(), key.salt.hex()] for key in keys]}
    records = (_RECORD.pack(pack_name(blob), entry.size, numbers[entry.key]) for blob, entry in sorted(entries.items()))
    return MAGIC + json.dumps(head, separators=(",", ":")).encode() + b"\n" + b"".join(records)


def pack_name(blob: str) -> bytes:
    """Convert a blob's hexadecimal name to its binary digest. Raise ValueError if it is not a SHA-256."""
    name = bytes.fromhex(blob)
    if len(name) != DIGEST or name.hex() != blob:
        raise ValueError(f"{blob[:80]!r} is not the name of a blob")
    return name


def list_inline(manifest: Manifest) -> dict[str, BlobEntry]:
    """Return the blobs that a manifest lists directly, rather than through shards."""
    keys = manifest.encryption.keys if manifest.encryption else {}
    return {blob: BlobEntry(size, keys.get(blob), blob in manifest.loan.blobs) for blob, size in manifest.blobs.items()}


def list_live(use: ShardUse, data: bytes) -> dict[str, BlobEntry]:
    """Parse the shard in `data`, and return the blobs in it that the image uses. Raise ManifestMalformed if invalid."""
    return Shard(use, data).list_entries(use.live, is_borrowed=use.is_borrowed)


def make_mask(positions: Iterable[int]) -> int:
    """Return an integer with the bits at `positions` set, in linear time."""
    wanted = list(positions)
    bits = bytearray(max(wanted, default=0) // 8 + 1)
    for position in wanted:
        bits[position // 8] |= 1 << position % 8
    return int.from_bytes(bits, "little")


def list_positions(mask: int) -> Iterator[int]:
    """Yield the indexes of the bits that are set in `mask`, in ascending order."""
    bits = f"{mask:b}"[::-1]
    position = -1
    while (position := bits.find("1", position + 1)) >= 0:
        yield position
