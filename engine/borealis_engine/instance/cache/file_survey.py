"""Finds the files of a data directory whose pages can be spilled."""

import fnmatch
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from borealis_engine.instance.cache.fetching.missing_pages import FOLDER
from borealis_engine.instance.images.file_rules import FileRules


class SpillableFiles:
    """Matches paths against an SQL engine's patterns for spillable files, as preload/disk_space.c does."""

    def __init__(self, data: Path, rules: FileRules) -> None:
        self._data = f"{data.resolve()}/"
        patterns = (*rules.table_files, *rules.temporary_files, *rules.status_files)
        self._pattern = re.compile("|".join(map(fnmatch.translate, patterns)))
        self._temporary = rules.temporary_files
        self._status = re.compile("|".join(map(fnmatch.translate, rules.status_files)))

    def has(self, path: str) -> bool:
        """Return whether the file at this relative path can be spilled."""
        return self._pattern.match(path) is not None

    def is_temporary(self, path: str) -> bool:
        """Return whether the path is that of a temporary file."""
        return any(fnmatch.fnmatchcase(path, pattern) for pattern in self._temporary)

    def is_status(self, path: str) -> bool:
        """Return whether the path is that of a transaction status file, whose writes must not fail."""
        return self._status.fullmatch(path) is not None

    def find_path(self, descriptor: int) -> str | None:
        """Return the relative path of an open file, or None unless it is a spillable file of the data directory."""
        place = os.readlink(f"/proc/self/fd/{descriptor}")
        path = place.removeprefix(self._data)
        return path if path != place and self.has(path) else None

    def list(self) -> Iterator[tuple[str, os.stat_result]]:
        """Yield the path and `stat` of each spillable file. Concurrent deletions are tolerated. This blocks."""
        folders = [""]
        while folders:
            folder = folders.pop()
            with suppress(FileNotFoundError), os.scandir(self._data + folder) as entries:
                for entry in entries:
                    path = folder + entry.name
                    if entry.is_dir(follow_symlinks=False) and path != FOLDER:
                        folders.append(f"{path}/")
                    elif entry.is_file(follow_symlinks=False) and self.has(path):
                        with suppress(FileNotFoundError):
                            yield path, entry.stat()
