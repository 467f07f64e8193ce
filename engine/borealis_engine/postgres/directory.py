"""A data directory that is made from an image and the volume's log, and deleted after use.

Invariant: a directory contains `standby.signal` before PostgreSQL's first start, and is started only once. So no
directory ever opens read-write except by promotion.
"""

import array
import asyncio
import errno
import fcntl
import os
import shutil
import struct
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.core.messages import History
from borealis_engine.postgres import timelines
from borealis_engine.postgres.account import Account, make_private, own_name
from borealis_engine.postgres.binaries import Binaries
from borealis_engine.postgres.settings import (
    ServerConfiguration,
    render_access,
    render_configuration,
    render_identities,
)

STANDBY_SIGNAL: Final = "standby.signal"
WAL_DIRECTORY: Final = "pg_wal"
# Offset in pg_control, behind system_identifier and pg_control_version (catalog/pg_control.h)
_CATALOG_VERSION_AT: Final = 12
_GET_FLAGS: Final = 0x80086601  # FS_IOC_GETFLAGS (linux/fs.h)
_SET_FLAGS: Final = 0x40086602  # FS_IOC_SETFLAGS
_TOP: Final = 0x00020000  # FS_TOPDIR_FL


def make_empty(data: Path, account: Account | None) -> None:
    """Create `data` for the files of an image. An existing directory is replaced."""
    discard(data)
    make_private(data, account)


def complete(
    data: Path, *, history: History, durable: Lsn, configuration: ServerConfiguration, binaries: Binaries
) -> None:  # fmt: skip
    """Make the files of an image in `data` a standby that follows the newest timeline at or below `durable`."""
    data.chmod(0o700)
    (data / STANDBY_SIGNAL).touch()
    (data / "postgresql.auto.conf").touch()  # each process would log at each reload that it is missing
    configure(data, configuration, account=None)
    write_access(data)
    refuse_base_backup(data, binaries.major)
    named = timelines.named_entries(history, durable)
    write_histories(data, timelines.standby_files(named), account=None)


def configure(data: Path, configuration: ServerConfiguration, *, account: Account | None) -> None:
    """Replace postgresql.conf atomically. A running PostgreSQL reads it at its next reload."""
    _put(data / "postgresql.conf", render_configuration(configuration).encode(), account)


def write_access(data: Path) -> None:
    """Write pg_hba.conf and pg_ident.conf. This process's user may connect as the superuser."""
    (data / "pg_hba.conf").write_text(render_access())
    (data / "pg_ident.conf").write_text(render_identities(own_name()))


def refuse_base_backup(data: Path, major: int) -> None:
    """Make BASE_BACKUP fail before it sends any data, because no privilege restricts it to superusers.

    BASE_BACKUP sends tablespaces before the main directory (perform_base_backup, basebackup.c), and users cannot create
    tablespaces. The one created here contains a file that PostgreSQL cannot read. No other code of PostgreSQL opens
    files there except by their numeric names.
    """
    (catalog,) = struct.unpack_from("<I", (data / "global" / "pg_control").read_bytes(), _CATALOG_VERSION_AT)
    inside = data / "no_base_backup" / f"PG_{major}_{catalog}"
    inside.mkdir(parents=True)
    (inside / "refused").touch(mode=0)
    (data / "pg_tblspc" / "1").symlink_to(inside.parent.resolve())


def write_histories(data: Path, files: Iterable[tuple[str, bytes]], *, account: Account | None) -> None:
    """Write history files into `pg_wal`, each atomically. Existing files stay.

    Empty files are hard links to one file, because there may be thousands. PostgreSQL never writes into an existing
    one.
    """
    blank: Path | None = None
    for name, content in files:
        target = data / WAL_DIRECTORY / name
        if target.exists():
            continue
        if content or blank is None or not _linked(blank, target):
            _put(target, content, account)
            blank = blank if content else target


def _linked(source: Path, target: Path) -> bool:
    """Create a hard link. Return False if the file system supports none, or no more for this file."""
    try:
        os.link(source, target)
    except OSError as error:
        if error.errno not in (errno.EMLINK, errno.EPERM, errno.EOPNOTSUPP):
            raise
        return False
    return True


def read_history(data: Path, timeline: Epoch) -> tuple[int, Lsn]:
    """Return (parent timeline, switchpoint) of a timeline that this PostgreSQL has begun.

    Raise OSError if it has not.
    """
    return timelines.parse_switchpoint((data / WAL_DIRECTORY / f"{timeline:08X}.history").read_text())


def startable(data: Path) -> bool:
    """Return whether PostgreSQL may start in `data`, which it may only as a standby."""
    return (data / STANDBY_SIGNAL).exists()


def discard(data: Path) -> None:
    """Delete a directory.

    `standby.signal` goes first, so that an interrupted deletion leaves nothing that can start.
    """
    (data / STANDBY_SIGNAL).unlink(missing_ok=True)
    shutil.rmtree(data, ignore_errors=True)


class Trash:
    """Deletes directories in the background, one at a time. That takes most of a second for each GB."""

    def __init__(self) -> None:
        self._deleting: asyncio.Task[None] | None = None

    async def put(self, data: Path) -> None:
        """Begin to delete a directory, once the last one is gone."""
        await self.wait_empty()
        self._deleting = asyncio.create_task(asyncio.to_thread(discard, data))

    async def wait_empty(self) -> None:
        """Wait until the last directory is gone."""
        if self._deleting is not None:
            await asyncio.shield(self._deleting)


def spread(parent: Path) -> None:
    """Ask ext4 to spread the directories in `parent` over the disk (chattr +T). Other file systems ignore it.

    Without a journal, ext4 skips recently deleted inodes one by one for each new file. A directory beside one that was
    just deleted would take four times as long to create.
    """
    descriptor = os.open(parent, os.O_RDONLY | os.O_DIRECTORY)
    try:
        with suppress(OSError):
            flags = array.array("l", [0])
            fcntl.ioctl(descriptor, _GET_FLAGS, flags)
            flags[0] |= _TOP
            fcntl.ioctl(descriptor, _SET_FLAGS, flags)
    finally:
        os.close(descriptor)


def _put(target: Path, content: bytes, account: Account | None) -> None:
    partial = target.with_name(f"{target.name}.partial")
    partial.write_bytes(content)
    partial.chmod(0o600)
    if account is not None:
        os.chown(partial, account.uid, account.gid)
    partial.rename(target)
