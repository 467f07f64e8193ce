"""Loads a dump file as the `mysql` client would for the master user. Errors include the line number."""

import gzip
import hashlib
import io
import secrets
import time
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from borealis_engine.contract.engines import MYSQL

from borealis_manage import sql_files
from borealis_manage.errors import CommandError, InvalidArgument
from borealis_manage.importing.importer import FROM, SCHEMA, Phase, ServerUnreachable
from borealis_manage.importing.mysql import definitions
from borealis_manage.importing.mysql.definitions import ACTIVE, PASSIVE
from borealis_manage.importing.mysql.dump_end import explain_cut
from borealis_manage.importing.mysql.dump_loader import DumpLoader
from borealis_manage.importing.mysql.dump_session import DumpSession
from borealis_manage.importing.mysql.record import ImportRecord, MysqlPlan
from borealis_manage.importing.mysql.servers import ImportSession, MysqlServer
from borealis_manage.mysql_script import QUIT, ScriptSplitter
from borealis_manage.progress import Progress

SHOW_S: Final = 5.0


@dataclass(frozen=True, slots=True, kw_only=True)
class DumpFile:
    """A file of SQL statements, compressed by gzip or not."""

    path: Path

    @property
    def scope(self) -> str:
        """The key under which the target stores this import's state."""
        return f"/{self.path.name}"

    @contextmanager
    def open(self) -> Iterator[tuple[io.BufferedIOBase, Callable[[], float]]]:
        """Yield the decompressed stream, and a function that returns the fraction of the file read so far."""
        try:
            with self.path.open("rb") as raw:
                unpacked = gzip.GzipFile(fileobj=raw) if raw.peek(2).startswith(sql_files.GZIP) else raw
                if what := sql_files.explain_form(unpacked.peek(sql_files.HEAD_BYTES), MYSQL):
                    raise InvalidArgument(f"{self.path} {what}", field=FROM, reason="NotSql")
                size = max(1, self.path.stat().st_size)
                yield unpacked, lambda: raw.tell() / size
        except (OSError, EOFError, zlib.error) as error:
            raise InvalidArgument(
                f"cannot read {self.path} ({error})",
                field=FROM,
                remedy=("give ", FROM, " a whole dump, or a URI"),
                reason="Unreadable",
            ) from error

    def identify(self) -> str:
        """Return a fingerprint of the file, made of its size and a hash of its beginning."""
        with self.open() as (data, _):
            return f"a file of {self.path.stat().st_size} bytes ({hashlib.sha256(data.read(1 << 16)).hexdigest()[:8]})"

    def estimate_size(self) -> int:
        """Estimate from the file's size how many bytes the loaded databases will occupy, including indexes."""
        with self.open() as (data, _):
            return self.path.stat().st_size * (10 if isinstance(data, gzip.GzipFile) else 2)


def load(file: DumpFile, server: MysqlServer, target: ImportSession, leave_out: list[str], show: Progress) -> None:
    """Load a dump file into `server` from its beginning, and mark the import as done.

    The session `target` must hold the lock that excludes concurrent runs of the import. `leave_out` names the objects
    to skip.
    """
    record = ImportRecord(target, file.scope)
    found = record.read()
    owned = found[1].databases if found else []
    definitions.drop_all(target, owned, ACTIVE + PASSIVE)
    name = f"{SCHEMA}_{secrets.token_hex(4)}"
    plan = MysqlPlan(name=name, source=file.identify(), databases=owned, leave_out=leave_out)
    record.create(plan)
    show(f"loading {file.path.name}")
    with file.open() as (data, part), server.session(plain=True) as plain:
        splitter = ScriptSplitter()
        session = DumpSession(plain)
        shown = time.monotonic()
        loader = DumpLoader(target, session, record, plan, server.database)
        loader.resumed = bool(found)
        splitter.syntax = session.syntax
        for statement in splitter.read(data.read):
            loader.marks.read_comments(statement.comments, statement.line)
            if statement.text == QUIT:
                break
            with _naming_line(file, loader):
                loader.take_statement(statement)
            splitter.syntax = session.syntax
            if time.monotonic() - shown > SHOW_S:
                target.run("do 0")  # a tunnel or a firewall may end an idle connection
                show(f"loading {file.path.name}: {part():.0%}, at {loader.title or 'the settings'}")
                shown = time.monotonic()
        else:
            if splitter.rest:
                raise explain_cut(splitter.line, "the delimiter or the closing quote of the statement")
            loader.marks.read_comments(splitter.comments, splitter.line - 1)
        loader.require_complete(splitter.line - 1)
        with _naming_line(file, loader):
            plan = loader.finish()
    record.write(Phase.DONE, plan)


@contextmanager
def _naming_line(file: DumpFile, loader: DumpLoader) -> Iterator[None]:
    try:
        yield
    except ServerUnreachable:
        raise
    except CommandError as error:
        raise loader.explain(error).add_context(f"line {loader.line} of {file.path.name}") from None
