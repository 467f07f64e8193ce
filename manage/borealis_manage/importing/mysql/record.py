"""The state of an import, which is stored in the target so that the import can be resumed from any machine.

Invariant: the position in the source's binlog is written in the transaction that applies the changes before it. Every
other step can be done twice, and is recorded after it is complete.
"""

import json
from dataclasses import dataclass, field
from typing import Final

from borealis_engine.contract.formats import Extensible, FormatTooNew, parse_value, render_value

from borealis_manage.importing.importer import SCHEMA, Phase, explain_newer_record
from borealis_manage.importing.mysql.servers import ImportSession, quote_text

TABLE: Final = f"{SCHEMA}.imports"
_CREATE: Final = f"""
    create database if not exists {SCHEMA};
    create table if not exists {TABLE} (
        scope varbinary(300) primary key, phase varchar(20) not null, reached timestamp not null, plan longblob not null
    );
    create table if not exists {SCHEMA}.positions (
        scope varbinary(300) primary key, file varbinary(512) not null, start bigint not null, applied bigint not null,
        copier varchar(20) not null default '', stopped blob
    )
"""


@dataclass(frozen=True, slots=True, order=True, kw_only=True)
class BinlogPosition:
    """The beginning of a transaction in the source's binlog, and how much of that transaction is applied."""

    number: int  # of the file; its name does not sort beyond 999999
    start: int
    file: str = field(compare=False)
    applied: int = field(default=0, compare=False)  # the end of the last applied event, if it is inside the transaction

    @classmethod
    def at(cls, file: str, start: int, applied: int = 0) -> BinlogPosition:
        """Return the position at offset `start` in the binlog file named `file`.

        If the transaction at `start` is partly applied, `applied` is the offset at which its last applied event ends.
        """
        return cls(number=int(file.rpartition(".")[2]), start=start, file=file, applied=applied)


@dataclass(frozen=True, slots=True, kw_only=True)
class MysqlPlan(Extensible):
    """The plan of an import, made when it began: which databases it imports, and which tables it replicates."""

    name: str
    source: str  # the identity of the server or the file
    databases: list[str]  # the import has found them empty, and may empty them again
    replicated: list[str] = field(default_factory=list)  # quoted names of tables; the cut-over copies the others
    # The tables that had a generated primary key on the source. Its binlog has that column, also after a later DROP
    generated_keys: list[str] = field(default_factory=list)
    leave_out: list[str] = field(default_factory=list)
    digests: dict[str, str] = field(default_factory=dict)  # of the source's tables, views and routines, by title
    notes: list[str] = field(default_factory=list)


@dataclass(frozen=True, slots=True, kw_only=True)
class Bookmark:
    """The replication progress of an import: the binlog position that the replicated tables have reached."""

    position: BinlogPosition
    copier: str  # names the command that copies the snapshot at `position`; empty once that is complete
    stopped: str  # why the replay has ended here, if it has failed


class ImportRecord:
    """Reads and writes the saved state of one import, which is kept in tables on the target.

    A cluster can have several imports. `scope` identifies each by its source: a database, a server or a dump file.
    """

    def __init__(self, target: ImportSession, scope: str) -> None:
        self._target = target
        self._scope = quote_text(scope)
        self._own = f"where scope = {self._scope}"

    def read(self) -> tuple[Phase, MysqlPlan] | None:
        """Return the import's saved phase and plan, or None if no import has begun."""
        made = f"select 1 from information_schema.tables where table_schema = '{SCHEMA}' and table_name = 'imports'"
        if not self._target.ask(made) or not (rows := self._target.ask(f"select phase, plan from {TABLE} {self._own}")):
            return None
        try:
            return Phase[rows[0][0]], parse_value(MysqlPlan, json.loads(rows[0][1]))
        except (FormatTooNew, KeyError) as error:
            raise explain_newer_record(error) from error

    def create(self, plan: MysqlPlan) -> None:
        """Create the tables that store the import's state, and record phase SCHEMA."""
        self._target.run(_CREATE)
        self.write(Phase.SCHEMA, plan)

    def write(self, phase: Phase, plan: MysqlPlan) -> None:
        """Save the import's current phase and its plan on the target."""
        text = quote_text(json.dumps(render_value(plan)))
        self._target.run(f"replace into {TABLE} values ({self._scope}, '{phase.name}', now(), {text})")

    def read_time(self) -> str:
        """Return when the import reached its phase, for a message."""
        return f"{self._target.column(f'select reached from {TABLE} {self._own}')[0]} UTC"

    def read_bookmark(self) -> Bookmark | None:
        """Return the replication progress, or None before the initial copy begins."""
        rows = self._target.ask(f"select file, start, applied, copier, stopped from {SCHEMA}.positions {self._own}")
        for file, start, applied, copier, stopped in rows:
            return Bookmark(position=BinlogPosition.at(file, int(start), int(applied)), copier=copier, stopped=stopped)
        return None

    def write_position(self, position: BinlogPosition, *, copier: str = "") -> None:
        """Record the binlog position, as part of the open transaction if there is one.

        `copier` is the random ID of the command that is making the initial copy of the rows; empty once that is done.
        """
        values = f"{self._scope}, {quote_text(position.file)}, {position.start}, {position.applied}, '{copier}', null"
        self._target.run(f"replace into {SCHEMA}.positions values ({values})")

    def write_stop(self, reason: str) -> None:
        """Record the error that stopped binlog replay at the saved position."""
        self._target.run(f"update {SCHEMA}.positions set stopped = {quote_text(reason)} {self._own}")
