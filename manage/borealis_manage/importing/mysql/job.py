"""Helpers for all steps of a MySQL import: locking, reading its saved state, and retrying unreachable servers."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from hashlib import sha1
from typing import Final
from uuid import UUID

from borealis_manage.errors import InvalidState, NotFound
from borealis_manage.importing.importer import (
    AWAY_S,
    FROM,
    SCHEMA,
    SEE_HELP,
    Phase,
    ServerUnreachable,
    explain_busy,
    require_same_source,
)
from borealis_manage.importing.mysql.record import ImportRecord, MysqlPlan
from borealis_manage.importing.mysql.servers import ImportSession, MysqlServer, quote_text
from borealis_manage.progress import Progress

LOCK_S: Final = 10
RETRY_S: Final = 0.5
WHOLE_SERVER: Final = "/"  # the scope of an import of all databases


@dataclass(frozen=True, slots=True, kw_only=True)
class MysqlJob:
    """The source and target servers of an import, and its progress callback."""

    source: MysqlServer
    target: MysqlServer
    show: Progress

    @property
    def scope(self) -> str:
        """The key under which the target stores this import's state."""
        return self.source.database or WHOLE_SERVER


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportContext:
    """Open sessions with the source and the target, and the import's phase and plan as of when they were opened."""

    job: MysqlJob
    source: ImportSession
    target: ImportSession
    record: ImportRecord
    phase: Phase
    plan: MysqlPlan


@contextmanager
def exclusive(server: MysqlServer, scope: str, *, wait: bool = False) -> Iterator[ImportSession]:
    """Open a session on the target that holds the import's lock, which excludes other import commands.

    If another command holds the lock, raise CommandError, or wait for it if `wait` is set.
    """
    with server.session() as target:
        name = quote_text(f"{SCHEMA}_{sha1(scope.encode(), usedforsecurity=False).hexdigest()}")
        timeout = -1 if wait else LOCK_S
        if target.column(f"select get_lock({name}, {timeout})") != ["1"]:
            (holder,) = target.column(f"select is_used_lock({name})")
            raise explain_busy().add_detail(f"If its machine is gone, run CALL mysql.rds_kill({holder}) in the cluster")
        target.run("/*!80400 set restrict_fk_on_non_standard_key = 0 */")
        yield target


@contextmanager
def open_context(job: MysqlJob, *, locked: bool = True, wait: bool = False) -> Iterator[ImportContext]:
    """Connect to an import's source and target, and read its saved state.

    With `locked`, take the lock that excludes other import commands; with `wait`, wait for it instead of failing. Raise
    CommandError if the import has not begun, was aborted, or began with a different source server.
    """
    opening = exclusive(job.target, job.scope, wait=wait) if locked else job.target.session()
    with opening as target, job.source.session() as source:
        record = ImportRecord(target, job.scope)
        phase, plan = require_begun(record)
        require_resumable(phase, plan, identify(source))
        yield ImportContext(job=job, source=source, target=target, record=record, phase=phase, plan=plan)


def require_begun(record: ImportRecord) -> tuple[Phase, MysqlPlan]:
    """Return the import's recorded phase and plan. Raise CommandError if no import has begun."""
    if (found := record.read()) is None:
        raise NotFound(("no import of what ", FROM, " names has begun in the target"), field=FROM, remedy=SEE_HELP)
    return found


def require_resumable(phase: Phase, plan: MysqlPlan, source: str) -> None:
    """Raise CommandError if the import was aborted, or began with another source."""
    if phase is Phase.ABORTED:
        raise InvalidState(
            "this import was aborted",
            remedy=f"import into a new cluster, or drop its databases and {SCHEMA}",
            reason="Aborted",
        )
    require_same_source(plan.source, source)


def identify(source: ImportSession) -> str:
    """Return an identifier of the source server that does not depend on its network address.

    A resumed import checks it, because a saved binlog position is valid only on the same server.
    """
    number = source.column("select @@server_id")[0]
    if source.is_mariadb:
        return f"server {number}"
    uuid = source.column("select @@server_uuid")[0]
    # An instance of Borealis derives its UUID from its name. After a restart it has other binlog files, and another id
    is_derived = UUID(uuid).version == 5
    return f"server {uuid} with id {number}" if is_derived else f"server {uuid}"


def retry_while_unreachable[T](step: Callable[[], T], show: Progress) -> T:
    """Run `step` and return its result. Retry for a limited time while the source or the target is unreachable."""
    since = None
    while True:
        began = time.monotonic()
        try:
            return step()
        except ServerUnreachable as error:
            if since is None or time.monotonic() - began > AWAY_S:  # after such a long run, this is a new outage
                since = time.monotonic()
            if time.monotonic() - since > AWAY_S:
                raise
            show(f"waiting: {error}")
            time.sleep(RETRY_S)
