"""Runs pg_upgrade from an old data directory to a new one, and explains its failures to the user."""

import asyncio
import os
import re
import shutil
import subprocess
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

from borealis_engine.contract.names import SUPERUSER
from borealis_engine.engines.postgres import directory
from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.engines.postgres.formats.wal import PAGE
from borealis_engine.engines.postgres.postmaster import LAUNCHER, release_memory
from borealis_engine.engines.postgres.settings import render_settings
from borealis_engine.instance.sql_engine.major_upgrade import Conversion
from borealis_engine.service.host.account import Account
from borealis_engine.service.host.errors import BinariesMissing, CommandFailed, UpgradeBlocked
from borealis_engine.service.host.process import end_all_in, reap
from borealis_engine.service.paths import exists

MOST_JOBS: Final = 4  # databases that are dumped and restored at once; each job has a session's memory
LONGEST: Final = 1200  # characters of a complaint
# These override what users have set by ALTER DATABASE
_SESSION: Final = (
    *("role=none", "default_transaction_read_only=off", "session_preload_libraries=", "local_preload_libraries="),
    "temp_file_limit=-1",
    *(f"{kind}_timeout=0" for kind in ("statement", "lock", "idle_session", "idle_in_transaction_session")),
)
_OUTPUT: Final = "pg_upgrade_output.d"  # in the new directory
_WARNINGS: Final = {  # by the name of a list in it
    "unicode_dependent_rels": "a new version of Unicode may affect these relations, so reindex or validate them"
}
_CHATTER: Final = re.compile(
    r".*\s(ok|skipped)|-+|Performing .*|Failure, exiting|Consult the last few lines.*|the probable cause.*|/.*"
    r"|If pg_upgrade fails after.*|new cluster before continuing\.|child process exited.*|\*failure\*"
)
_BYSTANDER: Final = "terminating connection due to administrator command"  # of a parallel job
_FOR_BOTH: Final = ("fsync", "max_locks_per_transaction", "dynamic_shared_memory_type")
_ERROR: Final = re.compile(r"\b(error|ERROR|FATAL|PANIC|DETAIL|HINT):")


def prepare_template(new: Binaries, data: Path, account: Account | None, statements: Iterable[str]) -> None:
    """Run statements in template0 of a new directory, and freeze what they have written. This blocks.

    pg_upgrade replaces pg_xact with that of the old directory, so unfrozen rows would lose their commit status. It
    freezes all other databases itself beforehand, but not template0.
    """
    lines = (text.replace("\n", " ") + "\n" for text in (*statements, "vacuum freeze"))  # a newline ends a statement
    command = [new.path("postgres"), "--single", "-D", str(data), "-c", "exit_on_error=on", "template0"]
    LAUNCHER.run(command, account, cwd=data.parent, stdin="".join(lines).encode())


async def run_pg_upgrade(
    old: Binaries,
    new: Binaries,
    conversion: Conversion,
    *,
    settings: Mapping[str, str],
    sockets: Path,
    account: Account | None,
) -> list[str]:
    """Run `pg_upgrade --link`, and return its warnings.

    `settings` is the whole postgresql.conf of the new server. The old server keeps its own configuration, and takes
    only those in `_FOR_BOTH` from `settings`.

    Raise UpgradeBlocked with pg_upgrade's own message if it fails, and CommandFailed if it is killed.
    """
    if not os.access(program := new.path("pg_upgrade"), os.X_OK):
        raise BinariesMissing(
            f"{program} is missing: use an engine image with all server programs of PostgreSQL {new.major}"
        )
    work = conversion.new.parent
    _open_old(conversion.old, settings, account)
    await asyncio.to_thread(_restore_unlogged_sequences, conversion, account)
    directory.put_file(conversion.new / "postgresql.conf", render_settings(settings).encode(), account)
    command = [
        *(program, "--link", "--no-sync", "--retain", "--username", SUPERUSER, "--socketdir", str(sockets)),
        *("--old-bindir", str(old.directory), "--old-datadir", str(conversion.old)),
        *("--new-bindir", str(new.directory), "--new-datadir", str(conversion.new)),
        *("--jobs", str(min(len(os.sched_getaffinity(0)), MOST_JOBS))),
    ]
    variables = {**conversion.environment, "PGOPTIONS": " ".join(f"-c {each}" for each in _SESSION)}
    child = LAUNCHER.spawn(command, account, work, pipes=subprocess.PIPE, variables=variables)
    try:
        output, errors = await asyncio.to_thread(child.communicate)
    finally:  # its servers are daemons
        for folder in (work, conversion.old):
            end_all_in(folder)
        reap(child)
        for data in (conversion.new, conversion.old):
            release_memory(data)
    if child.returncode < 0:
        raise CommandFailed(f"pg_upgrade was ended by signal {-child.returncode}: see the memory of spec.instance")
    if child.returncode:
        said = await asyncio.to_thread(explain_failure, (output + errors).decode(errors="replace"), conversion.new)
        if "unrecognized parameter" in said:  # a minor release can add an option to all major versions at once
            said += f"; use an engine image with the latest minor release of PostgreSQL {new.major}"
        raise UpgradeBlocked(f"pg_upgrade from {old.version} to {new.version} has failed: {said}")
    return await asyncio.to_thread(take_warnings, conversion.new)


def take_warnings(new: Path) -> list[str]:
    """Return the warnings in the report files of a successful pg_upgrade, and delete its output folder. This blocks."""
    notes = list[str]()
    for file in sorted((new / _OUTPUT).glob("*/*.txt")):
        meaning = _WARNINGS.get(file.stem, f"pg_upgrade warns of these objects ({file.stem})")
        notes.append(f"{meaning}: {' '.join(file.read_text(errors='replace').split())[:LONGEST]}")
    shutil.rmtree(new / _OUTPUT)
    return notes


def _open_old(data: Path, settings: Mapping[str, str], account: Account | None) -> None:
    """Configure the old server for pg_upgrade, with trust authentication on its private socket.

    The old server keeps its own preload libraries.
    """
    (data / directory.NO_BASE_BACKUP_LINK).unlink(missing_ok=True)
    directory.put_file(data / "pg_hba.conf", f"local all {SUPERUSER} trust\n".encode(), account)
    shared = {name: value for name, value in settings.items() if name in _FOR_BOTH}
    directory.put_file(data / "postgresql.auto.conf", render_settings(shared).encode(), account)


def _restore_unlogged_sequences(conversion: Conversion, account: Account | None) -> None:
    """Reset each unlogged sequence whose page is all zeros from its init fork, so that pg_dump can read it.

    Promotion copies init forks from disk, so it copies zeros if a replayed init fork was still only in shared buffers.
    The shutdown has since written the real init fork.

    Either fork's page may have been evicted from the local disk, and this process runs without the preloaded library
    that handles such pages. So the file is replaced instead of being overwritten in place. This blocks.
    """

    def read_page(path: Path) -> bytes:
        return b"".join(page for _, page in conversion.files.read(path, 0, 1))

    for init in conversion.old.glob("base/*/*_init"):
        main = init.with_name(init.name.removesuffix("_init"))
        if init.stat().st_size == PAGE and exists(main) and main.stat().st_size == PAGE and not any(read_page(main)):
            directory.put_file(main, read_page(init), account)


def explain_failure(output: str, new: Path) -> str:
    """Return pg_upgrade's error message, with details from the report files that it refers to. This blocks."""
    lines = [" ".join(line.split()) for line in output.splitlines()]
    told = [line.replace("is in the file:", "follows:") for line in lines if line and not _CHATTER.fullmatch(line)]
    said = [line for line in told if _ERROR.search(line)]  # first, since the text of a query may be long
    for file in sorted((new / _OUTPUT).glob("*/log/*.log")):
        if file.name in output:
            said += [line for line in file.read_text(errors="replace").splitlines() if _ERROR.search(line)][-3:]
    said = [line for line in said if _BYSTANDER not in line] + [line for line in told if not _ERROR.search(line)]
    for file in sorted((new / _OUTPUT).glob("*/*.txt")):
        said += file.read_text(errors="replace").splitlines()[:10]
    return " ".join(" ".join(said).split())[:LONGEST]
