"""Lists the files of a data directory that belong in an image, with the times by which a change is recognised."""

import os
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

from borealis_engine.host.errors import CaptureFailed
from borealis_engine.images.file_rules import FileRules
from borealis_engine.images.lazy.lazy_files import COMPLETE, LazyFiles
from borealis_engine.images.lazy.missing_pages import FOLDER

NO_TIME: Final = -1  # in place of the time of a tracked file, which changes with each fetch and eviction


class FileTimes(NamedTuple):
    """What changes when a file is written: its inode, its size in bytes, and its time of change in nanoseconds."""

    inode: int
    size: int
    changed_ns: int

    @property
    def has_time(self) -> bool:
        """Return whether a write would change `changed_ns`, and nothing else would."""
        return self.changed_ns != NO_TIME

    @classmethod
    def of(cls, info: os.stat_result) -> "FileTimes":
        """Return the times in a file's status."""
        return cls(info.st_ino, info.st_size, info.st_mtime_ns)


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageFiles:
    """The directories and files that belong in an image, by their paths relative to the data directory."""

    directories: frozenset[str]
    files: dict[str, FileTimes]


def find_files(data: Path, rules: FileRules, lazy: LazyFiles = COMPLETE) -> ImageFiles:
    """Return what the rules select. Raise CaptureFailed for a link: a part of the database would lie elsewhere."""
    directories, files, left = list[str](), dict[str, FileTimes](), [""]
    tracked = lazy.list_tracked()
    while left:
        folder = left.pop()
        with os.scandir(data / folder) as found:
            entries = {entry.name: entry for entry in found if folder or entry.name != FOLDER}
        for name in rules.select(folder, entries.keys()):
            entry, path = entries[name], f"{folder}/{name}" if folder else name
            if entry.is_dir(follow_symlinks=False):
                directories.append(path)
                left.append(path)
            elif entry.is_file(follow_symlinks=False):
                files[path] = FileTimes.of(entry.stat(follow_symlinks=False))
            else:
                raise CaptureFailed(f"{data / path} is neither file nor directory, so no image can be made")
    if tracked := tracked | lazy.list_tracked():
        files |= {path: times._replace(changed_ns=NO_TIME) for path, times in files.items() if times.inode in tracked}
    return ImageFiles(directories=frozenset(directories), files=files)
