"""Skips unmodified table files when a page image is captured from a data directory with very many files.

Invariant: a file is *quiet*, and so skipped, only while no write to it was recorded and it keeps its name and inode.
The last page image then has its current content. A capture neither examines such a file nor counts it as deleted.
"""

import os
from collections.abc import Iterable, Mapping, Set
from dataclasses import dataclass, field
from pathlib import Path

from borealis_engine.instance.directory.changes import settle
from borealis_engine.instance.directory.file_listing import FileTimes
from borealis_engine.instance.directory.write_notes import WrittenPages, reduce_inode


@dataclass(slots=True)
class _QuietFolder:
    files: dict[str, FileTimes] = field(default_factory=dict)  # the quiet ones, by name
    others: set[str] = field(default_factory=set)  # all other names in it
    listed_at: FileTimes | None = None  # the folder's own times when it was last listed


class QuietFiles:
    """The unmodified files that the capture of a page image can skip without calling `stat`.

    The `wake` methods remove files from this set, and return the file times that were recorded for them.
    """

    def __init__(self) -> None:
        self._folders: dict[str, _QuietFolder] = {}
        self._paths: dict[int, str] = {}  # by `reduce_inode`

    def __len__(self) -> int:
        return len(self._paths)

    @property
    def others(self) -> Mapping[str, Set[str]]:
        """Return, by folder, the names that the capture of a page image must still check for changes.

        Only folders in which some unmodified files are skipped are listed. The result is as of the last `wake_changed`.
        """
        return {path: folder.others for path, folder in self._folders.items()}

    def add(self, path: str, times: FileTimes) -> bool:
        """Let later captures skip a file that matches the newest page image, until it is written again.

        Return False, and do not skip it, if write tracking cannot tell its inode from that of another skipped file.
        """
        if self._paths.setdefault(reduce_inode(times.inode), path) != path:
            return False
        parent, _, name = path.rpartition("/")
        folder = self._folders.get(parent) or self._folders.setdefault(parent, _QuietFolder())
        folder.files[name] = times
        folder.others.discard(name)
        return True

    def wake(self, paths: Iterable[str]) -> dict[str, FileTimes]:
        """Make the next page image check these files for changes again, instead of skipping them as unmodified.

        Return the recorded timestamps of those files that were being skipped.
        """
        woken = dict[str, FileTimes]()
        for path in paths:
            parent, _, name = path.rpartition("/")
            folder = self._folders.get(parent)
            if folder is not None and name in folder.files:
                woken[path] = folder.files.pop(name)
                folder.others.add(name)
                del self._paths[reduce_inode(woken[path].inode)]
        return woken

    def wake_changed(self, data: Path, written: WrittenPages | None) -> dict[str, FileTimes]:
        """Stop skipping the files that were written, deleted or replaced, and return their recorded times.

        If write tracking is unavailable or has overflowed, stop skipping all files.
        """
        if written is None or written.full:
            woken = self.wake(list(self._paths.values()))
            self._folders.clear()
            return woken
        stale = [self._paths[inode] for inode in written.inodes if inode in self._paths]
        listings = {parent: _list_if_changed(data / parent, folder) for parent, folder in self._folders.items()}
        changed = {parent: listing for parent, listing in listings.items() if listing is not None}
        for parent, (_, inodes) in changed.items():
            quiet = self._folders[parent].files
            stale += (os.path.join(parent, name) for name, times in quiet.items() if inodes.get(name) != times.inode)
        woken = self.wake(stale)
        for parent, (listed_at, inodes) in changed.items():
            folder = self._folders[parent]
            folder.listed_at = listed_at
            folder.others = inodes.keys() - folder.files.keys()
        self._folders = {parent: folder for parent, folder in self._folders.items() if folder.files}
        return woken


def _list_if_changed(path: Path, folder: _QuietFolder) -> tuple[FileTimes | None, dict[str, int]] | None:
    """Return a folder's times and the inode of each entry, or None if it has the same entries as last time."""
    try:
        times = FileTimes.of(path.stat())
        if times == folder.listed_at:
            return None
        settled = settle({"": times}).get("")
        with os.scandir(path) as entries:
            return settled, {entry.name: entry.inode() for entry in entries}
    except FileNotFoundError, NotADirectoryError:
        return None, {}
