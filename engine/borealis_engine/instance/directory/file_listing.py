"""Lists the files of a data directory that belong in an image, with the times by which a change is recognised."""

import os
import stat
from collections.abc import Mapping, Set
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

from borealis_engine.instance.cache.fetching.deferred_files import DeferredFiles
from borealis_engine.instance.cache.fetching.lazy_files import COMPLETE, LazyFiles
from borealis_engine.instance.cache.fetching.missing_pages import FOLDER
from borealis_engine.instance.images.file_rules import FileRules
from borealis_engine.service.host.errors import CaptureFailed

MANY_FILES: Final = 4096  # with more, a start and a capture leave out the files of tables that they do not need
NO_TIME: Final = -1  # in place of the time of a tracked file, which changes with each fetch and eviction


class FileTimes(NamedTuple):
    """What changes when a file is written: its inode, its size in bytes, and its time of change in nanoseconds."""

    inode: int
    size: int
    changed_ns: int

    @property
    def has_time(self) -> bool:
        """Return whether the file's timestamp can be used to detect writes by the server.

        It cannot for a file that the disk cache manages, because fetching or evicting a page changes the timestamp too.
        """
        return self.changed_ns != NO_TIME

    @classmethod
    def of(cls, info: os.stat_result) -> FileTimes:
        """Return the inode, size and modification time from a `stat` result."""
        return cls(info.st_ino, info.st_size, info.st_mtime_ns)


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageFiles:
    """The directories and files that belong in an image, by their paths relative to the data directory."""

    directories: frozenset[str]
    files: dict[str, FileTimes]


def take_created(lazy: LazyFiles | DeferredFiles) -> dict[str, FileTimes]:
    """Return the files that were created from the page image since the last call, with their sizes in that image.

    `lazy` creates each such file in the data directory only when it is first needed.
    """
    return {path: FileTimes(inode, size, NO_TIME) for path, (inode, size) in lazy.take_created().items()}


def find_files(
    data: Path, rules: FileRules, lazy: LazyFiles = COMPLETE, limited: Mapping[str, Set[str]] | None = None
) -> ImageFiles:
    """List the files and directories that belong in a page image.

    For a folder in `limited`, only the entries given there are examined. Raise CaptureFailed for a symbolic link,
    because part of the database would lie elsewhere.

    `lazy` identifies the files whose pages are fetched on demand. These are listed without a timestamp.
    """
    directories = list[str]()
    files = dict[str, FileTimes]()
    left = [""]
    tracked = lazy.list_tracked()
    while left:
        folder = left.pop()
        names = limited[folder] if limited and folder in limited else set(os.listdir(data / folder))
        for name in rules.select(folder, names if folder else names - {FOLDER}):
            path = f"{folder}/{name}" if folder else name
            info = os.lstat(f"{data}/{path}")
            if stat.S_ISDIR(info.st_mode):
                directories.append(path)
                left.append(path)
            elif stat.S_ISREG(info.st_mode):
                files[path] = FileTimes.of(info)
            else:
                raise CaptureFailed(f"{data / path} is neither file nor directory, so no image can be made")
    if tracked := tracked | lazy.list_tracked():
        files |= {path: times._replace(changed_ns=NO_TIME) for path, times in files.items() if times.inode in tracked}
    return ImageFiles(directories=frozenset(directories), files=files)
