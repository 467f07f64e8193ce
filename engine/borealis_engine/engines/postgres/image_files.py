"""PostgreSQL's `FileRules`: which files belong in an image, and which of them are relations.

A page image has the files of a base backup (PostgreSQL's basebackup.c), with two exceptions: no WAL, because the volume
stores it, and no configuration, because each instance writes its own.
"""

import re
from collections.abc import Set
from pathlib import Path
from typing import Final

from borealis_engine.engines.postgres.directory import NO_BASE_BACKUP, NO_BASE_BACKUP_LINK, WAL_DIRECTORY
from borealis_engine.engines.postgres.initdb import segment_name
from borealis_engine.engines.postgres.page_checksums import find_wrong_checksum
from borealis_engine.instance.images.file_rules import FileRules
from borealis_engine.volume.proto.image import Image
from borealis_engine.volume.proto.pages import PAGE

SEGMENT_PAGES: Final = 131072  # in one file of a relation: 1 GiB
# Directories whose content PostgreSQL recreates, or that belongs to one instance
EMPTIED: Final = frozenset(
    {
        "pg_dynshmem", "pg_notify", "pg_replslot", "pg_serial", "pg_snapshots", "pg_stat", "pg_stat_tmp",
        "pg_subtrans", WAL_DIRECTORY,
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
)
# A file of a relation (common/relpath.c). `relation` is what pg_relation_filepath() returns.
_RELATION: Final = re.compile(
    r"(?P<relation>(?:global|base/\d+|pg_tblspc/.+)/\d+)(?P<fork>_fsm|_vm|_init)?(?:\.(?P<segment>\d+))?"
)
_INIT: Final = "_init"  # the fork from which PostgreSQL resets an unlogged relation


class PostgresFiles:
    """Classifies the files of a PostgreSQL 15 to 19 data directory for page images and the cache."""

    reads_all_files = False
    survives_io_errors = True
    rebases = True
    table_files = ("base/[0-9]*/[0-9]*", "global/[0-9]*", "pg_tblspc/*/*/*/[0-9]*")
    temporary_files = (
        "base/pgsql_tmp/*",
        "base/*/t[0-9]*",
        "pg_tblspc/*/pgsql_tmp/*",
        "pg_tblspc/*/t[0-9]*",
        "pg_replslot/*.spill",
        "pg_notify/*",
    )
    status_files = ("pg_xact/*", "pg_multixact/*", "pg_commit_ts/*", "pg_subtrans/*", "pg_serial/*")

    def select(self, folder: str, names: Set[str]) -> Set[str]:
        """Return the entries of `folder` that belong in a page image. Unlogged relations keep only their init fork."""
        if folder in EMPTIED:
            return frozenset()
        paths = {name: f"{folder}/{name}" if folder else name for name in names if not _LEFT_OUT.fullmatch(name)}
        unlogged = {path.removesuffix(_INIT) for path in paths.values() if path.endswith(_INIT)}

        def is_wanted(path: str) -> bool:
            if unlogged and (file := _match_data(path)):
                return file["relation"] not in unlogged
            return path not in (NO_BASE_BACKUP, NO_BASE_BACKUP_LINK)

        return {name for name, path in paths.items() if is_wanted(path)}

    def table_of(self, path: str) -> str | None:
        """Return the pg_relation_filepath() of the relation to which a fork or segment file belongs, or None."""
        file = _RELATION.fullmatch(path)
        return file["relation"] if file else None

    def may_lack_pages(self, path: str) -> bool:
        """Return whether the file's pages may be fetched on demand, which is true for relations under `base/`.

        Shared catalogs are excluded, because every start reads them.
        """
        return path.startswith("base/") and _match_data(path) is not None

    def may_rebase(self, path: str) -> bool:
        """Return whether a later page image may replace the file's pages, which is true only for main forks.

        Other forks are excluded because, for example, each server maintains its own free space maps.
        """
        file = _RELATION.fullmatch(path)
        return file is not None and not file["fork"]

    def find_damaged(self, path: str, offset: int, pages: bytes) -> int | None:
        """Return the offset of the first page with a wrong checksum, or None. Only relations have checksums."""
        file = _match_data(path)
        if file is None:
            return None
        wrong = find_wrong_checksum(pages, int(file["segment"] or 0) * SEGMENT_PAGES + offset // PAGE)
        return None if wrong is None else offset + wrong * PAGE

    def write_initial_log(self, image: Image, data: Path) -> None:
        """Write the initial page image's WAL into `pg_wal`, as whole segments. Streaming then starts at its end."""
        description = image.head.description
        size = description.alignment
        for start in range(description.log_start, description.log_end, size):
            piece = image.log[start - description.log_start :][:size]
            (data / WAL_DIRECTORY / segment_name(1, start, size)).write_bytes(piece.ljust(size, b"\0"))


FILES: Final[FileRules] = PostgresFiles()


def _match_data(path: str) -> re.Match[str] | None:
    """Match the path of a relation's data file. Return None for an init fork, and for all other files."""
    file = _RELATION.fullmatch(path)
    return file if file and file["fork"] != _INIT else None
