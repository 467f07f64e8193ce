"""The `Importer` implementations for MySQL: one for a running server, and one for a dump file."""

import math
import time
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from borealis_manage.errors import InvalidState, OperationFailed
from borealis_manage.importing.importer import (
    CLOSE_S,
    IMPORT,
    BeginOptions,
    CutoverOptions,
    ImportOutline,
    Phase,
    require_abortable,
)
from borealis_manage.importing.mysql import cutover, dump_file, replay, rows, steps, survey
from borealis_manage.importing.mysql.dump_file import DumpFile
from borealis_manage.importing.mysql.job import (
    ImportContext,
    MysqlJob,
    exclusive,
    open_context,
    require_begun,
    require_resumable,
    retry_while_unreachable,
)
from borealis_manage.importing.mysql.record import ImportRecord
from borealis_manage.importing.mysql.servers import MysqlServer
from borealis_manage.progress import Progress

FOLLOW_S: Final = 2.0  # between two rounds of --follow; a cut-over takes the lock meanwhile


class RecordedImporter:
    """Base class for MySQL importers, with the steps that need only the import's saved state in the target."""

    when_interrupted = "Nothing is imported meanwhile"
    when_caught_up = "the cluster has caught up; it gets later changes only while a command runs: see --follow"

    def __init__(self, target: MysqlServer, scope: str) -> None:
        self._target = target
        self._scope = scope

    def read_outline(self) -> ImportOutline:
        with self._target.session() as target:
            phase, plan = require_begun(ImportRecord(target, self._scope))
        require_resumable(phase, plan, plan.source)
        return ImportOutline(
            name=plan.name, phase=phase, databases=plan.databases, replicated=len(plan.replicated), notes=plan.notes
        )

    def abort(self) -> None:
        with exclusive(self._target, self._scope) as target:
            record = ImportRecord(target, self._scope)
            phase, plan = require_begun(record)
            require_abortable(phase)
            record.write(Phase.ABORTED, plan)


class ServerImporter(RecordedImporter):
    """The import from a running MySQL or MariaDB."""

    def __init__(self, job: MysqlJob) -> None:
        super().__init__(job.target, job.scope)
        self._job = job

    def begin(self, options: BeginOptions) -> ImportOutline:
        steps.begin(self._job, options)
        return self.read_outline()

    def await_rehearsal(self) -> Phase:
        rows.copy_replicated(self._job)
        self._follow_closely()
        phase = self._persist(cutover.rehearse)
        self._follow_closely()
        return phase

    def keep_following(self) -> Phase:
        while self._follow_closely():
            self._job.show("following the source, until the cut-over or Ctrl-C")
            time.sleep(FOLLOW_S)
        return self.read_outline().phase

    def _follow_closely(self) -> bool:
        """Apply the source's binlog in rounds, until a round is so short that little replication lag remains.

        Return whether the import is replicating at all.
        """

        def follow(context: ImportContext) -> bool:
            began = -math.inf
            runs = _is_replicating(context)
            while runs and time.monotonic() - began > CLOSE_S:
                began = time.monotonic()
                replay.catch_up(context)
            return runs

        return self._persist(follow, wait=True)

    def _persist[T](self, step: Callable[[ImportContext], T], *, wait: bool = False) -> T:
        def attempt() -> T:
            with open_context(self._job, wait=wait) as context:
                return step(context)

        return retry_while_unreachable(attempt, self._job.show)

    def check_replication(self) -> str:
        with open_context(self._job, locked=False) as context:
            if not _is_replicating(context):
                return ""
            if (bookmark := context.record.read_bookmark()) is None or bookmark.copier:
                return "the first copy of the rows is not complete"
            if bookmark.stopped:
                raise OperationFailed(
                    f"{replay.STOPPED}: {bookmark.stopped}",
                    remedy=(IMPORT, " tries again, and says what to do"),
                    reason="ReplicationStopped",
                )
            backlog = survey.measure_backlog(context.source, bookmark.position)
            return f"all tables are copied; {replay.describe_backlog(backlog)}"

    def read_time(self, phase: Phase) -> str:
        with self._target.session() as target:
            return ImportRecord(target, self._scope).read_time()

    def check_schema(self) -> None:
        with open_context(self._job, locked=False) as context:
            if Phase.STARTED <= context.phase < Phase.VERIFIED:
                steps.require_same_schema(context)

    def cut_over(self, options: CutoverOptions) -> list[str]:
        with open_context(self._job, locked=False):  # a wrong address or password fails immediately
            return self._persist(lambda context: cutover.cut_over(context, options))


def _is_replicating(context: ImportContext) -> bool:
    return bool(context.plan.replicated) and Phase.STARTED <= context.phase < Phase.VERIFIED


class FileImporter(RecordedImporter):
    """Imports a MySQL dump file. There is no replication or cut-over: `begin` loads the whole file."""

    def __init__(self, file: DumpFile, target: MysqlServer, show: Progress) -> None:
        super().__init__(target, file.scope)
        self._file = file
        self._show = show

    def read_outline(self) -> ImportOutline:
        return replace(super().read_outline(), from_file=True)

    def read_time(self, phase: Phase) -> str:
        return ""

    def begin(self, options: BeginOptions) -> ImportOutline:
        def load() -> None:
            with exclusive(self._target, self._scope) as target:
                found = ImportRecord(target, self._scope).read()
                if found and found[0] is not Phase.SCHEMA:  # until then, a corrected file may take its place
                    require_resumable(*found, self._file.identify())
                else:
                    dump_file.load(self._file, self._target, target, options.leave_out, self._show)

        with self._target.session():  # a wrong address or password fails immediately
            retry_while_unreachable(load, self._show)
        return self.read_outline()

    def await_rehearsal(self) -> Phase:
        return self.read_outline().phase

    def keep_following(self) -> Phase:
        return self.read_outline().phase

    def check_replication(self) -> str:
        return ""

    def check_schema(self) -> None:
        """Do nothing. Unlike a running server's schema, a dump file's cannot change during the import."""

    def cut_over(self, options: CutoverOptions) -> list[str]:
        if self.read_outline().phase is not Phase.DONE:
            raise InvalidState(
                "a file needs no cut-over, and this one is not loaded",
                remedy=("run ", IMPORT, " again"),
                reason="NotStarted",
            )
        return []
