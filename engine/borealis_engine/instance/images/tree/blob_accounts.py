"""Records how much of each blob a file tree of format 2 uses, so that no capture has to read the whole tree.

Three stored hash tables are keyed by blob name. BLOBS holds each blob's size, and how many of its bytes are used by
pages and extent lists. SPARSE repeats the entries of small and half-empty blobs, which are candidates for compaction.
USERS holds the hashes of the file sections (1 GiB ranges) that were written into each blob. The tables' own nodes are
not counted in them, because the tables' index pages already list those.

A blob is named by its hash, so the blob into which the tables are being written has no name yet. Its entry is stored in
USERS under the key LAST, and the next image moves it to the real name.

Invariant: the image references a blob if and only if the blob has used bytes, or contains the tree's root or a node of
a table.
"""

import struct
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping
from typing import Final

from crc32c import crc32c

from borealis_engine.instance.images.blob_writer import BlobWriter
from borealis_engine.instance.images.tree.blob_usage import BlobUse
from borealis_engine.instance.images.tree.hash_table import Entries, TableChanges
from borealis_engine.instance.images.tree.indexed_tree import BLOBS, SPARSE, USERS, IndexedTree
from borealis_engine.volume.proto.manifest import ManifestMalformed, Piece
from borealis_engine.volume.proto.tree_nodes import NAME_BYTES

LAST: Final = b"last"  # its value is the blob's name, its entry of BLOBS, and its entry of USERS
_USE: Final = struct.Struct("<QQ")
_HASH: Final = struct.Struct("<I")


class BlobAccounts:
    """Counts the used bytes of each blob while the next page image's file tree is built. Methods may block on I/O."""

    def __init__(self, last: IndexedTree, blobs: BlobWriter, inherited: Mapping[str, int]) -> None:
        """Start from the blob usage that is recorded in `last`, the previous page image's file tree.

        `inherited` has the sizes of blobs that the previous image references, but for which its file tree records no
        usage. `blobs` writes the new image's blobs.
        """
        self._last = last
        self._nodes = last.nodes
        self._blobs = blobs
        self._growth = Counter[str]()  # of the used bytes
        self._users = defaultdict[str, set[int]](set)  # of the blobs that have no entries yet
        self._uses = {blob: BlobUse(size, 0) for blob, size in inherited.items()}  # of all that were looked up
        self._unlisted = set(inherited)  # blobs without entries
        self._sparse = _parse_uses(self._nodes.wait_for(last.tables[SPARSE].read_all(self._nodes.codec)))
        self._uses |= self._sparse
        self._table_bytes = last.table_bytes or self._count_table_bytes()
        for record in self._find(USERS, [LAST]).values():
            blob = record[:NAME_BYTES].hex()
            self._uses[blob] = BlobUse(*_USE.unpack_from(record, NAME_BYTES))
            self._users[blob] = _parse_users(record[NAME_BYTES + _USE.size :])
            self._unlisted.add(blob)

    def list_sparse(self) -> dict[str, BlobUse]:
        """Return the blobs that may be worth compacting, each with its size and the bytes that the last image uses."""
        uses = {blob: BlobUse(size, used + self._table_bytes[blob]) for blob, (size, used) in self._uses.items()}
        return {blob: use for blob, use in uses.items() if use.used}

    def find_users(self, blobs: Collection[str]) -> dict[int, list[bytes]]:
        """Find the file sections (1 GiB ranges of files) that may have data in any of `blobs`.

        The result maps the hash of each section's key to the names of those blobs, in binary form.
        """
        stored = self._find(USERS, list(map(bytes.fromhex, blobs)))
        found = defaultdict[int, list[bytes]](list)
        for name in map(bytes.fromhex, blobs):
            for user in _parse_users(stored.get(name, b"")).union(self._users.get(name.hex(), ())):
                found[user].append(name)
        return found

    def add(self, key: bytes, used: Iterable[tuple[str, int]]) -> None:
        """Record that the file section (1 GiB range of a file) with this `key` uses the given (blob, bytes) pairs."""
        user = crc32c(key)
        for blob, size in used:
            self._growth[blob] += size
            self._users[blob].add(user)

    def subtract(self, used: Iterable[tuple[str, int]]) -> None:
        """Record that the new page image no longer uses some data, given as (blob name, byte count) pairs."""
        for blob, size in used:
            self._growth[blob] -= size

    def close(self) -> dict[str, TableChanges]:
        """Finish counting, and return the updates to the three hash tables in which a page image stores blob usage."""
        blobs = self._blobs
        home, size = blobs.open_blob
        self._uses[home] = BlobUse(size, self._growth.pop(home, 0))
        last = bytes.fromhex(home) + _USE.pack(*self._uses[home]) + _render_users(self._users[home])
        changes: dict[str, TableChanges] = {BLOBS: {}, SPARSE: {}, USERS: {LAST: last}}
        for provisional, blob in blobs.names.items():
            self._uses[blob] = BlobUse(blobs.blobs[blob], self._growth.pop(provisional, 0))
            self._users[blob] = self._users[provisional]
            self._unlisted.add(blob)
        grown = {blob for blob, growth in self._growth.items() if growth}
        left = {blob for blob, use in self._sparse.items() if not use.used and blob not in self._table_bytes}
        self._look_up(grown)
        for blob in grown | left | self._unlisted:
            self._close_account(blob, changes)
        for blob in left:  # the last image has given it up already
            del self._uses[blob]
        return changes

    def count_tables(self, written: Iterable[Piece], replaced: Iterable[Piece]) -> Counter[str]:
        """Return how many bytes of each blob hold the new file tree's own metadata (its root and hash tables).

        `written` are the tree nodes that this edit has added, and `replaced` those that it has made obsolete.
        """
        return self._table_bytes + _count_bytes(written) - _count_bytes(replaced)

    def find_unused(self, table_bytes: Mapping[str, int]) -> set[str]:
        """Return the blobs that the new page image no longer needs. Call this after all of its blobs are written.

        `table_bytes` has, for each blob, the number of bytes that hold the new file tree's own metadata.
        """
        self._look_up(self._table_bytes.keys() - table_bytes.keys())
        names = self._blobs.names
        return {names.get(blob, blob) for blob, use in self._uses.items() if not use.used} - table_bytes.keys()

    def _close_account(self, blob: str, changes: dict[str, TableChanges]) -> None:
        size, before = self._uses[blob]
        use = self._uses[blob] = BlobUse(size, before + self._growth[blob])
        if use.used < 0 or (use.used and not size):
            raise ManifestMalformed(f"the file tree has miscounted the used bytes of blob {blob[:12]}")
        key = bytes.fromhex(blob)
        may_have_nodes = blob in self._table_bytes or blob in self._blobs.blobs
        entry = _USE.pack(*use) if use.used or may_have_nodes else None
        changes[BLOBS][key] = entry
        if use.is_half_empty or use.is_small(self._blobs.largest):
            changes[SPARSE][key] = entry
        elif blob in self._sparse:
            changes[SPARSE][key] = None
        if not use.used:
            changes[USERS][key] = None
        elif blob in self._unlisted:
            changes[USERS][key] = _render_users(self._users[blob])

    def _look_up(self, blobs: Iterable[str]) -> None:
        """Load the stored size and used bytes of these blobs.

        The numbers come from hash tables in the previous page image. A blob that was created during the writing of
        those tables is not listed in them, and counts as unused.
        """
        unknown = [blob for blob in blobs if blob not in self._uses]
        self._uses |= dict.fromkeys(unknown, BlobUse(0, 0))
        self._uses |= _parse_uses(self._find(BLOBS, list(map(bytes.fromhex, unknown))))

    def _find(self, table: str, keys: Collection[bytes]) -> Entries:
        return self._nodes.wait_for(self._last.tables[table].find(self._nodes.codec, keys))

    def _count_table_bytes(self) -> Counter[str]:
        pieces = [self._last.root] if self._last.root else []
        for table in self._last.tables.values():
            pieces += self._nodes.wait_for(table.list_nodes(self._nodes.codec))
        return _count_bytes(pieces)


def _count_bytes(pieces: Iterable[Piece]) -> Counter[str]:
    counted = Counter[str]()
    for piece in pieces:
        counted[piece.blob] += piece.size
    return counted


def _parse_uses(entries: Entries) -> dict[str, BlobUse]:
    return {key.hex(): BlobUse(*_USE.unpack(value)) for key, value in entries.items()}


def _render_users(users: Iterable[int]) -> bytes:
    return b"".join(map(_HASH.pack, users))


def _parse_users(record: bytes) -> set[int]:
    return {user for (user,) in _HASH.iter_unpack(record)}
