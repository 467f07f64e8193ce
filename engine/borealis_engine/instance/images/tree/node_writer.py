"""Writes the metadata nodes of a page image's file tree (`IndexedTree`) into the image's blobs."""

from collections import ChainMap
from collections.abc import Iterable, Sequence

from borealis_engine.instance.images.blob_writer import BlobWriter
from borealis_engine.instance.images.tree.node_store import NodeStore
from borealis_engine.volume.proto.manifest import Piece
from borealis_engine.volume.proto.tree import Extent, name_blob
from borealis_engine.volume.proto.tree_nodes import RecordCodec, join_items, render_node


class NodeWriter:
    """Writes the new nodes of a page image's file tree into blobs, and tracks the nodes that they replace.

    A node may refer to an unfinished blob by a provisional name, since a blob's real name is the hash of its content.
    """

    def __init__(self, nodes: NodeStore, blobs: BlobWriter) -> None:
        self.nodes = nodes
        self.blobs = blobs
        self.emptied = frozenset[str]()  # blobs in which no node may stay
        self.replaced = list[Piece]()
        self._written = dict[Piece, bytes]()
        self._codec = RecordCodec(ChainMap({}, nodes.codec.keys) if blobs.encryptor else {})

    def write(self, place: str, items: Sequence[bytes]) -> Piece:
        """Append a file tree node that consists of `items` to the current blob, and return the node's location.

        `place` identifies the node within the tree. It is the associated data (AAD) if the node is encrypted.
        """
        body = join_items(items)
        piece, text = self.blobs.write_linked(place, lambda home: render_node(self.blobs.resolve_names(body), home))
        self._written[piece] = text
        return piece

    def render_pieces(self, pieces: Sequence[Piece]) -> bytes:
        """Serialize `pieces`, the locations of file tree nodes in blobs, so that another node can refer to them."""
        self._name_keys(pieces)
        return self._codec.render_pieces(pieces)

    def render_extent(self, extent: Extent) -> bytes:
        """Serialize the locations in blobs at which the pages of an extent (8 MiB of a file) are stored."""
        self._name_keys(layer.piece for layer in extent)
        return self._codec.render_extent(extent)

    def list_written(self) -> dict[Piece, bytes]:
        """Return the content of each newly written file tree node, by location. All blobs must be finished first."""
        return {name_blob(piece, self.blobs.names): text for piece, text in self._written.items()}

    def _name_keys(self, pieces: Iterable[Piece]) -> None:
        """Record which key encrypts the newly written blobs that hold `pieces`. Do nothing without encryption."""
        if (encryptor := self.blobs.encryptor) is None:
            return
        for piece in pieces:
            if piece.blob in self.blobs.names or piece.blob == self.blobs.open_blob[0]:
                self._codec.keys[piece.blob] = encryptor.name
            assert piece.blob in self._codec.keys, "an encrypted image would name a blob without its key"
