"""Estimates the space that the next page image needs, and tracks the blobs that failed attempts have uploaded. Pure.

A page image may be far larger than the log since the previous one: a vacuum writes some fifty bytes of WAL for each
page that it changes.
"""

from collections.abc import Mapping, Set

from borealis_engine.volume.proto.manifest import Manifest


class ImageSpace:
    """Estimates the upload size of a data directory's next page image. Sizes are bytes of a single copy."""

    def __init__(self, base: Manifest | None) -> None:
        self.rewritten = 0  # expected for new versions of the last image's pages
        self._logged = 0  # log since the last capture, which bounds the new pages
        self._database = base.point.size if base else 0
        self._stored = base.stored_size if base else 0  # the same after compression
        self._streamed = 0  # by the capture that is under way
        self._waiting: dict[str, int] = {}  # captured blobs that no storage node has yet
        self._unpublished: set[str] = set()  # blobs and manifests that storage nodes may have, of no complete image

    def expect(self, most_log: int) -> int:
        """Estimate how many bytes remain to be uploaded for the next page image.

        The part of the estimate that is derived from the amount of new log is capped at `most_log` bytes.
        """
        uncaptured = self.rewritten + min(self._logged, most_log)
        return max(0, uncaptured - self._streamed) + sum(self._waiting.values())

    def note_changes(self, *, written: int, logged: int) -> None:
        """Update the estimated size of the next page image.

        Since the last capture, the server has written `written` bytes to its files, and replayed `logged` bytes of log.
        """
        self._logged = logged
        changed = min(max(0, written - logged), self._database)
        self.rewritten = changed * min(self._stored, self._database) // max(1, self._database)

    def note_streamed(self, blob: str, size: int) -> None:
        """Record a blob of `size` bytes that is uploaded while its page image is still being created."""
        self._unpublished.add(blob)
        if self._waiting.pop(blob, None) is None:
            self._streamed += size

    def note_capture(self, name: str, manifest: Manifest, files: Mapping[str, int]) -> None:
        """Replace the estimated upload size with the actual one, once a page image has been created locally.

        `name` is the name of the image's manifest. `files` maps each blob that has to be uploaded to its size.
        """
        self._database = manifest.point.size
        self._stored = manifest.stored_size
        self.note_changes(written=0, logged=0)
        stored = self._unpublished - self._waiting.keys()
        self._waiting = {blob: size for blob, size in files.items() if blob not in stored}
        self._unpublished |= {name, *files}

    def note_stored(self, blob: str) -> None:
        """Record that a storage node has stored a captured blob."""
        self._waiting.pop(blob, None)

    def note_published(self) -> None:
        """Record that the last page image was published."""
        self._waiting = {}
        self._unpublished = set()

    def take_garbage(self, needed: Set[str]) -> list[str]:
        """Return and forget the blobs and manifests that failed attempts to create a page image have left unused.

        Call this once a new page image has been captured, with the names of its blobs in `needed`. The caller deletes
        the result.
        """
        garbage = self._unpublished - needed
        self._unpublished -= garbage
        self._streamed = 0
        return sorted(garbage)
