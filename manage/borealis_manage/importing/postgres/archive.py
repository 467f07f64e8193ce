"""Runs pg_dump, pg_restore and psql. Archives are kept in a private temporary directory."""

import hashlib
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Final

from borealis_engine.contract.names import ENV_PG_BIN

from borealis_manage.errors import NotInstalled, OperationFailed
from borealis_manage.importing.importer import SCHEMA
from borealis_manage.importing.postgres.entries import ArchiveEntry, parse_entries
from borealis_manage.importing.postgres.servers import SETTINGS, Database, render
from borealis_manage.programs import list_folders

type Part = str | Sequence[ArchiveEntry]  # of a script: text for psql, or entries of the archive
_DUMP: Final = ("--format=custom", "--compress=1", "--encoding=UTF8", "--no-password", "--lock-wait-timeout=60s")
_NOT_IMPORTED: Final = ("--no-publications", "--no-subscriptions", "--no-security-labels", f"--exclude-schema={SCHEMA}")
# Terse, because the context of an error quotes rows and statements
_PSQL: Final = (
    "--no-psqlrc",
    "--no-password",
    "--quiet",
    "--set=ON_ERROR_STOP=1",
    "--set=VERBOSITY=terse",
    "--echo-errors",
    f"--output={os.devnull}",
    "--file=-",
)
_ERROR: Final = re.compile(r"^psql:\S+ ERROR:  (.*?)(?: at character \d+)?\n(?:.*\n)*?.*STATEMENT:  (.*)", re.MULTILINE)
_GRANT_HEADER: Final = re.compile(r"-- Name: (.*); Type: (?:DEFAULT )?ACL; Schema: .*; Owner: (.*)")
_VOLATILE: Final = re.compile(r"^(\\(un)?restrict |-- Dumped ).*\n+", re.MULTILINE)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientPrograms:
    """A directory with PostgreSQL's client programs."""

    directory: Path
    major: int


def find_programs(oldest: int, newest: int) -> ClientPrograms:
    """Return the newest client programs with a major version in the given range. Raise NotInstalled if none exist."""
    found = []
    for folder in list_folders():
        if all(shutil.which(folder / name) for name in ("pg_dump", "pg_restore", "psql")):
            # In the engine image, Debian's wrappers in /usr/bin lack Perl's modules and print nothing
            said = subprocess.run([folder / "pg_dump", "--version"], capture_output=True, check=False).stdout
            version = re.search(rb"\d+", said)
            if version and oldest <= int(version[0]) <= newest:
                found.append(ClientPrograms(directory=folder, major=int(version[0])))
        if found and found[-1].major == newest:
            break
    if not found:
        raise NotInstalled(
            f"pg_dump, pg_restore and psql of version {' or '.join(map(str, range(oldest, newest + 1)))} are needed",
            remedy=f"install postgresql-client-{newest}, or set {ENV_PG_BIN} to their directory",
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
        """Return a hash of the archive's SQL, ignoring the parts that vary between dumps of an unchanged database."""
        script = _run([self.programs / "pg_restore", "--file=-", self.path])
        return hashlib.sha256(_VOLATILE.sub("", script).encode()).hexdigest()

    def render_grants(self, entries: Sequence[ArchiveEntry]) -> str:
        """Return the GRANT and REVOKE statements of archive entries, with a SET ROLE to the original grantor of each.

        pg_dump's own script assumes a superuser. It uses SET SESSION AUTHORIZATION, and relies on a superuser's grants
        being recorded as made by the object's owner. The master user is not a superuser, so without SET ROLE its grants
        could be recorded as made by any role that it belongs to.
        """
        lines = []
        as_owner = ""
        for line in _run(self._prepare_reading(entries)).split("\n") if entries else ():
            if header := _GRANT_HEADER.fullmatch(line):
                # Borealis gives the master user the grant option of a wrapper, whose owner is the superuser
                master = header[2] == "-" or header[1].startswith("FOREIGN DATA WRAPPER ")
                as_owner = "reset role;" + ("" if master else render(" set role {};", header[2]))
            if header or line == "RESET SESSION AUTHORIZATION;":
                lines.append(as_owner)
            else:
                lines.append(re.sub(r"^SET SESSION AUTHORIZATION ", "set role ", line))
        return "\n".join([*lines, "reset role;"])

    def restore(self, target: Database, parts: Sequence[Part]) -> None:
        """Run `parts`, which are SQL text or archive entries, on the target as one psql script.

        If the script is interrupted, its final COMMIT is never sent.
        """
        command = [f"{self.programs}/psql", *_PSQL, f"--dbname={target.conninfo}"]
        errors = self.path.with_name("errors")
        env = target.environment | {"LC_ALL": "C"}
        with errors.open("w") as log, subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stderr=log) as psql:
            assert psql.stdin is not None
            with suppress(BrokenPipeError), psql.stdin:  # psql has exited after an error
                for part in (f"{SETTINGS} set client_min_messages = error;", *parts):
                    if part:
                        self._write(part, psql.stdin)
        if psql.returncode:
            raise OperationFailed(f"psql has failed: {_explain(errors.read_text(errors='replace'), psql.returncode)}")

    def _write(self, part: Part, script: IO[bytes]) -> None:
        if isinstance(part, str):
            script.write(f"{part}\n".encode())
        else:
            with subprocess.Popen(self._prepare_reading(part), stdout=subprocess.PIPE, stderr=subprocess.PIPE) as read:
                assert read.stdout is not None
                shutil.copyfileobj(read.stdout, script)
                complaint = read.communicate()[1]
            if read.returncode:
                raise OperationFailed(f"pg_restore has failed: {complaint.decode(errors='replace').strip()}")

    def _prepare_reading(self, entries: Sequence[ArchiveEntry]) -> list[str]:
        """Return a pg_restore command line that prints the SQL of the given archive entries.

        The command reads a list file that the next call overwrites.
        """
        listing = self.path.with_name("list")
        listing.write_text("".join(f"{entry.number};\n" for entry in entries))
        return [f"{self.programs}/pg_restore", "--file=-", "--no-tablespaces", f"--use-list={listing}", str(self.path)]


def _explain(errors: str, status: int) -> str:
    """Return psql's last error, and the first line of its statement, which names the object."""
    if status == 3 and (found := _ERROR.findall(errors)):  # 3 is an error of the script, and 2 a lost connection
        message, statement = found[-1]
        return message if statement.startswith("do ") else f"{message}, in `{statement[:200].rstrip(' (;')}`"
    return " ".join(errors.strip().splitlines()[-4:])


def dump(programs: ClientPrograms, source: Database, *options: str) -> AbstractContextManager[Archive]:
    """Run pg_dump on the source, excluding the objects that an import never copies.

    Return a context manager that yields the archive, and deletes it on exit.
    """
    return dump_all(programs, source, *_NOT_IMPORTED, *options)


@contextmanager
def dump_all(programs: ClientPrograms, source: Database, *options: str) -> Iterator[Archive]:
    """Dump the source with further options of pg_dump, and delete the archive when the block ends."""
    with tempfile.TemporaryDirectory(prefix="borealis-import-") as folder:
        path = Path(folder, "archive")
        program = programs.directory / "pg_dump"
        _run([program, *_DUMP, *options, f"--file={path}", f"--dbname={source.conninfo}"], source.environment)
        yield Archive(programs=programs.directory, path=path)


def _run(command: Sequence[str | Path], env: Mapping[str, str] | None = None) -> str:
    done = subprocess.run(
        command, env=env, stdin=subprocess.DEVNULL, capture_output=True, encoding="utf-8", errors="replace", check=False
    )
    if done.returncode:
        raise OperationFailed(f"{Path(command[0]).name} has failed: {done.stderr.strip()}")
    return done.stdout
