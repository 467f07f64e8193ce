"""Follows what a server with clients changes in its data directory, in case its own files must become a page image.

Until then it costs one listing of the files and the marks of the preloaded library.
"""

from pathlib import Path
from typing import Final

from borealis_engine.encryption.ring import KeyRing
from borealis_engine.images.capture import Capture
from borealis_engine.images.changes import settle
from borealis_engine.images.data_directory import DataDirectory
from borealis_engine.images.file_listing import find_files
from borealis_engine.images.lazy.lazy_files import LazyFiles
from borealis_engine.images.write_notes import WriteNotes

SLOTS: Final = 1 << 16  # changed files, or extents of 8 MiB. With more, each changed file is copied whole


class ChangedFiles:
    """The changes of one directory since it was extracted."""

    def __init__(self, directory: DataDirectory, scratch: Path) -> None:
        """Create it before the server starts with `notes.environment`. This blocks. The caller deletes `scratch`."""
        self.notes = WriteNotes(scratch / "notes", SLOTS)
        self._directory, self._spool = directory, scratch / "spool"
        self._times = settle(find_files(directory.path, directory.rules).files) if directory.tree else {}

    def begin_capture(self, lazy: LazyFiles, keys: KeyRing | None) -> Capture:
        """Return what makes images that share the unchanged pages with the directory's own image. This blocks."""
        files = self._directory
        return Capture(
            files.path,
            self._spool,
            files.rules,
            base=files.tree,
            notes=self.notes,
            lazy=lazy,
            keys=keys,
            extracted=self._times,
        )
