"""Turns the files of a page image into the data directory of a standby on this machine.

Invariant: a directory contains `standby.signal` before PostgreSQL's first start, and is started only once. So no
directory ever opens read-write except by promotion.
"""

import errno
import os
import struct
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.engines.postgres.formats import timelines
from borealis_engine.engines.postgres.hba import render_hba
from borealis_engine.engines.postgres.settings import (
    PostgresConfiguration,
    render_configuration,
    render_identities,
)
from borealis_engine.instance.sql_engine.setup import BY_PASSWORD, Admission
from borealis_engine.service.host.account import Account, own_name
from borealis_engine.service.paths import exists
from borealis_engine.volume.core.messages import History

STANDBY_SIGNAL: Final = "standby.signal"
WAL_DIRECTORY: Final = "pg_wal"
NO_BASE_BACKUP: Final = "no_base_backup"  # the tablespace of `refuse_base_backup`
NO_BASE_BACKUP_LINK: Final = "pg_tblspc/1"  # PostgreSQL gives no tablespace so low a number
# Offset in pg_control, behind system_identifier and pg_control_version (catalog/pg_control.h)
_CATALOG_VERSION_AT: Final = 12


def complete(
    data: Path, *, history: History, start: Lsn, durable: Lsn, configuration: PostgresConfiguration, binaries: Binaries
) -> None:
    """Turn the files extracted from a page image into the data directory of a standby.

    This adds `standby.signal`, the configuration, and timeline history files. The standby will replay from the LSN
    `start`, and follow the newest timeline that has begun as of the durable LSN.
    """
    data.chmod(0o700)
    (data / STANDBY_SIGNAL).touch()
    (data / "postgresql.auto.conf").touch()  # each process would log at each reload that it is missing
    configure(data, configuration, account=None)
    write_access(data, configuration.admission)
    refuse_base_backup(data, binaries.major)
    named = timelines.named_entries(history, durable)
    write_histories(data, timelines.standby_files(named, start), account=None)


def configure(data: Path, configuration: PostgresConfiguration, *, account: Account | None) -> None:
    """Replace postgresql.conf atomically. A running PostgreSQL reads it at its next reload."""
    put_file(data / "postgresql.conf", render_configuration(configuration).encode(), account)


def write_access(data: Path, admission: Admission = BY_PASSWORD, *, account: Account | None = None) -> None:
    """Replace pg_hba.conf and pg_ident.conf atomically. This process's user may connect as the superuser.

    `admission` has the client authentication settings, and `account` is the OS user that owns the files.
    """
    put_file(data / "pg_hba.conf", render_hba(admission).encode(), account)
    put_file(data / "pg_ident.conf", render_identities(own_name()).encode(), account)


def refuse_base_backup(data: Path, major: int) -> None:
    """Make the replication command BASE_BACKUP fail before it sends data, since it cannot be limited to superusers.

    BASE_BACKUP sends tablespaces before the main directory (perform_base_backup, basebackup.c), and users cannot create
    tablespaces. This function creates a dummy tablespace that contains a file that PostgreSQL cannot read. No other
    code of PostgreSQL opens files there except by their numeric names.
    """
    (catalog,) = struct.unpack_from("<I", (data / "global" / "pg_control").read_bytes(), _CATALOG_VERSION_AT)
    inside = data / NO_BASE_BACKUP / f"PG_{major}_{catalog}"
    inside.mkdir(parents=True)
    (inside / "refused").touch(mode=0)
    (data / NO_BASE_BACKUP_LINK).symlink_to(inside.parent.resolve())


def write_histories(data: Path, files: Iterable[tuple[str, bytes]], *, account: Account | None) -> None:
    """Write timeline history files into `pg_wal`, each atomically, without overwriting existing files.

    There may be thousands of empty history files, so they are created as hard links to a single file. That is safe
    because PostgreSQL never modifies an existing history file.
    """
    blank: Path | None = None
    for name, content in files:
        target = data / WAL_DIRECTORY / name
        if exists(target):
            continue
        if content or blank is None or not _linked(blank, target):
            put_file(target, content, account)
            blank = blank if content else target


def delete_histories(data: Path, below: Epoch) -> None:
    """Delete the history files of old timelines. PostgreSQL never does."""
    for file in (data / WAL_DIRECTORY).glob("*.history"):
        if int(file.stem, 16) < below:
            (file.parent / "archive_status" / f"{file.name}.done").unlink(missing_ok=True)  # the WAL receiver's mark
            file.unlink(missing_ok=True)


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
    """Return whether `data` contains `standby.signal`. PostgreSQL must never be started there except as a standby."""
    return exists(data / STANDBY_SIGNAL)


def put_file(target: Path, content: bytes, account: Account | None) -> None:
    """Create or replace a file of PostgreSQL atomically."""
    partial = target.with_name(f"{target.name}.partial")
    partial.write_bytes(content)
    partial.chmod(0o600)
    if account is not None:
        os.chown(partial, account.uid, account.gid)
    partial.rename(target)
