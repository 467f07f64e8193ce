"""Runs pg_dump, pg_restore and psql. An archive lies in a private temporary folder while it is needed."""

import hashlib
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from borealis_engine.contract.names import ENV_PG_BIN
from borealis_engine.postgres.binaries import PLACES

from borealis_local.errors import CommandError
from borealis_local.importing.entries import ArchiveEntry, parse_entries
from borealis_local.importing.record import SCHEMA
from borealis_local.importing.servers import SETTINGS, Database

_DUMP: Final = (
    "--format=custom", "--compress=1", "--encoding=UTF8", "--no-password", "--lock-wait-timeout=60s",
    "--no-publications", "--no-subscriptions", "--no-security-labels", f"--exclude-schema={SCHEMA}",
)  # fmt: skip
# Terse, because the context of an error quotes rows and statements
_PSQL: Final = ("--no-psqlrc", "--no-password", "--quiet", "--set=ON_ERROR_STOP=1", "--set=VERBOSITY=terse")
_VOLATILE: Final = re.compile(r"^(\\(un)?restrict |-- Dumped ).*\n+", re.MULTILINE)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientPrograms:
    """A directory with PostgreSQL's client programs."""

    directory: Path
    major: int


def find_programs(oldest: int, newest: int) -> ClientPrograms:
    """Return the newest programs within two major versions; CommandError says what to install."""
    usual = [str(folder) for each in PLACES for folder in Path("/").glob(each)]
    folders = [os.environ.get(ENV_PG_BIN, ""), *os.get_exec_path(), *usual]
    found = []
    for folder in map(Path, filter(None, folders)):
        if all(shutil.which(folder / name) for name in ("pg_dump", "pg_restore", "psql")):
            version = re.search(r"\d+", _run([folder / "pg_dump", "--version"]))
            if version and oldest <= int(version[0]) <= newest:
                found.append(ClientPrograms(directory=folder, major=int(version[0])))
    if not found:
        raise CommandError(
            f"pg_dump, pg_restore and psql of version {' or '.join(map(str, range(oldest, newest + 1)))} are needed: "
            f"install postgresql-client-{newest}, or set {ENV_PG_BIN} to their directory"
        )
    return max(found, key=lambda each: each.major)


@dataclass(frozen=True, slots=True, kw_only=True)
class Archive:
    """A file that pg_dump has written."""

    programs: Path
    path: Path

    def entries(self) -> list[ArchiveEntry]:
        """Return the table of contents."""
        return parse_entries(_run([self.programs / "pg_restore", "--list", "--verbose", self.path]))

    def digest(self) -> str:
        """Return a digest that is equal for equal dumps."""
        script = _run([self.programs / "pg_restore", "--file=-", self.path])
        return hashlib.sha256(_VOLATILE.sub("", script).encode()).hexdigest()

    def restore(self, target: Database, entries: Sequence[ArchiveEntry], *, atomically_with: str = "") -> None:
        """Restore some entries; with `atomically_with`, in one transaction that begins with those statements.

        The only COMMIT is then pg_restore's last statement, so a script that is cut short changes nothing.
        """
        listing, first, errors = (self.path.with_name(name) for name in ("list", "first.sql", "errors"))
        listing.write_text("".join(f"{entry.number};\n" for entry in entries))
        opening = f"begin; {atomically_with}" if atomically_with else ""
        first.write_text(f"{SETTINGS} set client_min_messages = error; {opening}", encoding="utf-8")
        read = [f"{self.programs}/pg_restore", "--file=-", "--no-tablespaces", f"--use-list={listing}", str(self.path)]
        read[1:1] = ["--single-transaction"] if atomically_with else []
        write = [f"{self.programs}/psql", *_PSQL, f"--output={os.devnull}", f"--file={first}", "--file=-"]
        with errors.open("w") as log, subprocess.Popen(read, stdout=subprocess.PIPE, stderr=log) as script:
            assert script.stdout is not None
            _run([*write, f"--dbname={target.conninfo}"], target.environment, script.stdout.fileno())
        if script.returncode:
            raise CommandError(f"pg_restore has failed: {errors.read_text().strip()}")


@contextmanager
def dump(programs: ClientPrograms, source: Database, *options: str) -> Iterator[Archive]:
    """Dump the source with further options of pg_dump, and delete the archive when the block ends."""
    with tempfile.TemporaryDirectory(prefix="borealis-import-") as folder:
        path, program = Path(folder, "archive"), programs.directory / "pg_dump"
        _run([program, *_DUMP, *options, f"--file={path}", f"--dbname={source.conninfo}"], source.environment)
        yield Archive(programs=programs.directory, path=path)


def _run(command: Sequence[str | Path], env: Mapping[str, str] | None = None, stdin: int = subprocess.DEVNULL) -> str:
    done = subprocess.run(
        command, env=env, stdin=stdin, capture_output=True, encoding="utf-8", errors="replace", check=False
    )
    if done.returncode:
        raise CommandError(f"{Path(command[0]).name} has failed: {done.stderr.strip()}")
    return done.stdout
