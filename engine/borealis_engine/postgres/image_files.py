"""Which files of a data directory belong into an image: what a standby needs to start, and nothing of one instance.

The rules are those of a base backup (basebackup.c of PostgreSQL), and two more: no log, because the volume has it, and
no configuration, because each instance writes its own.
"""

import os
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

from borealis_engine.postgres.errors import CaptureFailed

# Directories whose content PostgreSQL makes anew, or that belongs to one instance
EMPTIED: Final = frozenset(
    {
        "pg_dynshmem", "pg_notify", "pg_replslot", "pg_serial", "pg_snapshots", "pg_stat", "pg_stat_tmp",
        "pg_subtrans", "pg_wal",
    }
)  # fmt: skip
_LEFT_OUT: Final = re.compile(  # by name, in any directory
    r"pgsql_tmp.*"
    r"|t\d+_\d+.*"  # temporary relations
    r"|pg_internal\.init.*"
    r"|postmaster\.(pid|opts)"
    r"|(standby|recovery)\.signal"
    r"|(backup_label|tablespace_map|backup_manifest|current_logfiles)(\.old|\.tmp)?"
    r"|(postgresql|postgresql\.auto|pg_hba|pg_ident)\.conf.*"
    r"|server\.(crt|key).*"
    r"|no_base_backup|missing_pages"
)
_NO_TABLESPACE: Final = "no_base_backup"  # what directory.refuse_base_backup links to
_RELATION: Final = re.compile(r"(\d+)(_fsm|_vm)?(\.\d+)?")


class FileTimes(NamedTuple):
    """What changes when a file is written: its inode, its size in bytes, and its time of change in nanoseconds."""

    inode: int
    size: int
    changed_ns: int


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageFiles:
    """The directories and files that belong into an image, by their paths relative to the data directory."""

    directories: frozenset[str]
    files: dict[str, FileTimes]


def find_files(data: Path) -> ImageFiles:
    """Look at every file of a data directory. Raise CaptureFailed if a part of the database lies elsewhere."""
    directories, files, left = list[str](), dict[str, FileTimes](), [""]
    while left:
        folder = left.pop()
        with os.scandir(data / folder) as entries:
            found = [entry for entry in entries if not _LEFT_OUT.fullmatch(entry.name)]
        unlogged = {entry.name.removesuffix("_init") for entry in found if entry.name.endswith("_init")}
        for entry in found:
            path = f"{folder}/{entry.name}" if folder else entry.name
            relation = _RELATION.fullmatch(entry.name)
            if entry.is_dir(follow_symlinks=False):
                directories.append(path)
                if path not in EMPTIED:
                    left.append(path)
            elif entry.is_symlink() and Path(entry).resolve() == (data / _NO_TABLESPACE).resolve():
                continue
            elif not entry.is_file(follow_symlinks=False):
                raise CaptureFailed(f"{data / path} is neither file nor directory, so no image can be made")
            elif not (relation and relation[1] in unlogged):
                info = entry.stat(follow_symlinks=False)
                files[path] = FileTimes(info.st_ino, info.st_size, info.st_mtime_ns)
    return ImageFiles(directories=frozenset(directories), files=files)
