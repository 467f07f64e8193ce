"""MySQL's `FileRules`: which files belong in an image, and InnoDB's checksums.

A page image contains InnoDB's files, including the redo log unless the server was shut down. It omits the binlog, which
the volume already stores, and everything that identifies one server, such as its UUID.
"""

import re
import struct
from collections.abc import Callable, Set
from contextlib import suppress
from pathlib import Path
from typing import Final

from crc32c import crc32c

from borealis_engine.engines.mysql.settings import BINLOG, HOT_PAGES, PID_FILE, REDO, RELAY_LOG, TEMPORARY
from borealis_engine.instance.images.file_rules import FileRules
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.service.paths import exists
from borealis_engine.volume.proto.image import Image

INNODB_PAGE: Final = 16 << 10
_LEFT_OUT: Final = re.compile(  # by name, in the data directory itself
    rf"({BINLOG}|{RELAY_LOG})\..*|{re.escape(HOT_PAGES)}.*|{re.escape(PID_FILE)}|{TEMPORARY}"
    r"|#innodb_temp|ibtmp1|.*\.(dblwr|pem|cnf)|server\.(crt|key).*"
)
BINLOG_HEAD: Final = 1 << 20  # bytes, which hold the GTIDs of 25,000 UUIDs
_ENDLESS: Final = 1 << 62
_BINLOG_FILE: Final = re.compile(rf"{BINLOG}\.(\d+)")
_REDO_FILE: Final = re.compile(r"#ib_redo\d+")  # the spare ones end in _tmp
_TABLE: Final = re.compile(r"([^/]+)/(.+?)(#[pP]#.*)?\.ibd")
_TABLESPACE: Final = re.compile(r".*\.ibd|ibdata1|undo_\d+")
_PAGE_HEAD: Final = struct.Struct(">II12xIH")  # checksum, number, the low half of its LSN, type (fil0types.h)
_TRANSFORMED: Final = range(14, 18)  # types of pages that were compressed or encrypted after their checksum was made


class MysqlFiles:
    """Classifies the files of a MySQL data directory for page images and the cache."""

    reads_all_files = True
    survives_io_errors = False
    rebases = False
    table_files = ("*.ibd", "*.ibu", "ibdata1", "undo_[0-9][0-9][0-9]")
    # Page images omit the logs. `preload/refusals.c` exempts writes to them from the spill limit
    temporary_files = ("ibtmp1", "#innodb_temp/*", f"{TEMPORARY}/*", f"{BINLOG}.[0-9]*", f"{RELAY_LOG}.[0-9]*")
    status_files = ()

    def select(self, folder: str, names: Set[str]) -> Set[str]:
        """Return the entries of `folder` that belong in a page image."""
        if folder == REDO:
            return set(filter(_REDO_FILE.fullmatch, names))
        return names if folder else {name for name in names if not _LEFT_OUT.fullmatch(name)}

    def table_of(self, path: str) -> str | None:
        """Return `database.table`, in MySQL's file name encoding, for a table or partition file; otherwise None."""
        file = _TABLE.fullmatch(path)
        return f"{file[1]}.{file[2]}" if file else None

    def may_lack_pages(self, path: str) -> bool:
        """Return whether the file's pages may be fetched on demand, which is true only for tables.

        The data dictionary and the undo logs are fetched in advance, because mysqld reads much of them at startup.
        """
        return _TABLE.fullmatch(path) is not None

    def may_rebase(self, path: str) -> bool:
        """Return False: a MySQL file's local pages can never be replaced by those of a newer page image.

        Each mysqld arranges the same rows differently in its pages, so pages from two servers cannot be mixed.
        """
        return False

    def find_damaged(self, path: str, offset: int, pages: bytes) -> int | None:
        """Return the offset of the first page with a wrong checksum, or None.

        Only complete pages are checked whose page number matches their offset and whose trailer repeats their LSN.
        Compressed tables use a different page format.
        """
        view = memoryview(pages if _TABLESPACE.fullmatch(path) else b"")
        for at in range(-offset % INNODB_PAGE, len(view) - INNODB_PAGE + 1, INNODB_PAGE):
            page = view[at : at + INNODB_PAGE]
            checksum, number, lsn, kind = _PAGE_HEAD.unpack_from(page)
            plain = lsn and lsn == int.from_bytes(page[-4:]) and kind not in _TRANSFORMED
            if plain and number * INNODB_PAGE == offset + at and checksum != crc32c(page[4:26]) ^ crc32c(page[38:-8]):
                return offset + at
        return None

    def write_initial_log(self, image: Image, data: Path) -> None:
        """Do nothing: the log of the initial page image contains no transaction."""


FILES: Final[FileRules] = MysqlFiles()


def find_evictable(path: str, find_unread: Callable[[], tuple[int, int] | None]) -> range | None:
    """Return the byte range that the disk cache may evict from a binlog or an unlinked file; None for other files.

    The agent reads some parts directly, so they must stay on disk: the file's header, and binlog that is not sent to
    the volume yet. `find_unread` returns the file number and offset at which that binlog begins, or None on a replica.
    """
    if not path:
        return range(INNODB_PAGE, _ENDLESS)  # `sql.activity` recognizes a binlog cache by its beginning
    if (file := _BINLOG_FILE.fullmatch(path)) is None:
        return None
    unread = find_unread()
    if unread is None or int(file[1]) < unread[0]:
        return range(BINLOG_HEAD, _ENDLESS)
    return range(BINLOG_HEAD, unread[1] if int(file[1]) == unread[0] else 0)


def drop_redo(data: Path) -> None:
    """Delete the redo log after a clean shutdown. The next mysqld creates a new one."""
    for file in (data / REDO).iterdir():
        file.unlink()


def is_of_other_version(data: Path, version: str) -> bool:
    """Return whether mysqld `version` will upgrade the data directory at startup, not having opened it before."""
    history = data / "mysql_upgrade_history"
    spellings = (f'"{version}"', f'"{version}-')  # a distribution's build has a suffix
    return exists(history) and not any(each in history.read_text() for each in spellings)


def has_space_for_all(data: Path) -> bool:
    """Return whether fetching all missing table pages would use at most a quarter of the free disk space. Blocks."""
    missing = 0
    for file in data.glob("*/*.ibd"):
        with suppress(FileNotFoundError):
            info = file.stat()
            missing += max(0, info.st_size - 512 * info.st_blocks)
    return missing <= DiskSpace.of(data).spare // 4
