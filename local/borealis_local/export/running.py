"""Checks that this machine can open a backup, and runs the export. It starts its own asyncio event loop."""

import asyncio
import errno
import os
import platform
import shutil
import sys
from pathlib import Path
from typing import Final

from borealis_engine.contract.backup import BackupPlace
from borealis_engine.contract.engines import ENGINES
from borealis_engine.contract.names import ENV_ENGINE_VERSION
from borealis_engine.instance.agent.travel.restoration import FAILURES
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.main.engines import open_engine, open_stock_conversion
from borealis_engine.offsite.backup.store.errors import StoreFailed
from borealis_engine.offsite.export.destination import Destination
from borealis_engine.offsite.export.procedure import Exported, ExportRequest, export_backup
from borealis_engine.service.heap import map_large_blocks, share_one_heap
from borealis_engine.service.host.errors import BinariesMissing, PlaceUnusable, SpecInvalid
from borealis_engine.service.paths import exists
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_manage.errors import InvalidArgument, InvalidState, NotInstalled, OperationFailed
from borealis_manage.operations.export.source import ExportSource
from borealis_manage.operations.object_stores import StoreAccess, mount_keys
from borealis_manage.phrases import Argument
from borealis_manage.progress import Progress

ALLOW_OLDER: Final = Argument("allow-older-server")
SUPERUSER: Final = Argument("superuser")
FULL: Final = 32 << 20  # free bytes below which a failure is blamed on the disk
WITHOUT_LZ4: Final = b"compressed with LZ4 not supported by build"
CONTINUES: Final = "The directory is not usable yet. The same command continues the export"


def require_destination(directory: Path) -> None:
    """Raise a CommandError unless this machine can write an export into `directory`."""
    if sys.platform != "linux":
        raise NotInstalled("an export runs the database server, which requires Linux", remedy="use a Linux machine")
    try:
        Destination(directory).require_empty()
    except (PlaceUnusable, OSError) as error:
        raise InvalidArgument(str(error)) from error


def check_machine(source: ExportSource, *, allows_older: bool) -> list[str]:
    """Raise a CommandError unless this machine's server can open the backup. Return what could not be checked."""
    engine = _open_engine(source)
    recorded = source.platform
    if recorded is None:
        return [
            "an earlier release has written this backup, and has not recorded its processor architecture or minor "
            f"release: check that the cluster ran on {platform.machine()}, and on no later one than {engine.version}"
        ]
    if recorded.architecture != platform.machine():
        raise InvalidState(
            f"the backup was written on {recorded.architecture}, and this machine is {platform.machine()}, where its "
            "indexes may be in the wrong order",
            remedy=f"export it on {recorded.architecture}, and move it with a dump",
            reason="OtherArchitecture",
        )
    if recorded.is_later_than(engine.version, engine.major) and not allows_older:
        raise NotInstalled(
            f"the backup was written by {engine.title} {recorded.version}, and {engine.program} is {engine.version}, "
            "which may not replay its log correctly",
            remedy=(f"install {recorded.version} or a later minor release, or add ", ALLOW_OLDER),
            reason="OlderServer",
        )
    return []


def run_export(
    store: StoreAccess,
    cluster: str,
    source: ExportSource,
    directory: Path,
    *,
    keys: KeyRing | None,
    superuser: str,
    progress: Progress,
) -> Exported:
    """Write the data directory, or continue an interrupted export."""
    share_one_heap()
    map_large_blocks()
    about = source.about
    place = BackupPlace(url=store.url, cluster=cluster, master_username=about.master_username, uid=about.uid)
    conversion = open_stock_conversion(ENGINES[about.engine], _choose_version(source))
    with mount_keys(store.keys) as secret:
        request = ExportRequest(
            place=place, secret=secret, point=source.point, keys=keys, directory=directory, superuser=superuser
        )
        try:
            return asyncio.run(export_backup(request, _open_engine(source), conversion, progress))
        except PlaceUnusable as error:
            raise InvalidArgument(str(error)) from error
        except SpecInvalid as error:
            raise InvalidArgument(str(error), field=SUPERUSER).add_detail(CONTINUES) from error
        except (*FAILURES, StoreFailed) as error:
            if isinstance(error, OSError) and error.errno in (errno.EACCES, errno.EROFS):
                raise InvalidArgument(str(error), remedy="choose a directory that this user can write") from error
            raise _explain_failure(error, Destination(directory)) from error


def _explain_failure(error: Exception, destination: Destination) -> OperationFailed:
    """Return the failure of a recovery. If this machine is at fault, its remedy replaces that of the error."""
    has_log = exists(destination.log) and destination.log.stat().st_size > 0
    problem = str(error)
    if exists(destination.log) and shutil.disk_usage(destination.path).free < FULL:
        problem = f"{problem.partition('; name ')[0]}. The disk of {destination.path} is full: free space"
    elif has_log and WITHOUT_LZ4 in destination.log.read_bytes():
        problem = "this PostgreSQL was built without LZ4, which the WAL needs: install another build"
    failure = OperationFailed(problem, reason=type(error).__name__)
    if has_log:
        failure.add_detail(f"The server's log is in {destination.log}")
    return failure.add_detail(CONTINUES)


def _open_engine(source: ExportSource) -> SqlEngine:
    try:
        return open_engine(ENGINES[source.about.engine], _choose_version(source))
    except BinariesMissing as error:
        raise NotInstalled(str(error)) from error


def _choose_version(source: ExportSource) -> dict[str, str]:
    return {**os.environ, ENV_ENGINE_VERSION: source.about.major}
