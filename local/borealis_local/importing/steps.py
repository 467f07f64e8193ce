"""The order of an import: begin, catch up, and cut over or abort.

Each function can be interrupted anywhere and called again. The source gets a publication and slots, and only after the
target has recorded their name; nothing else is changed there.
"""

import math
import secrets
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final

import psycopg

from borealis_local.errors import CommandError
from borealis_local.importing import digests, roles, subscription, survey
from borealis_local.importing.archive import Archive, dump, find_programs
from borealis_local.importing.entries import EXTENSION_COMMENT, ArchiveEntry, Stage, plan_stages
from borealis_local.importing.record import CREATE, SCHEMA, ImportPlan, Phase, read_record, render_phase
from borealis_local.importing.servers import Database, ServerAway, Session, column, major_of, render
from borealis_local.importing.subscription import POLL_S, RESTART

AWAY_S: Final = 120.0  # for which a server may be away during a wait, as in a failover
CLOSE_S: Final = 15.0
SLOWEST_POLL_S: Final = 5.0
STOP_WRITES: Final = "stop all that writes to the source, and run the cut-over again"
_UNANALYZED: Final = f"""
    select name from {survey.RELATIONS} where relkind in ('r', 'p', 'm') and pg_stat_get_autoanalyze_count(oid) = 0
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Import:
    """The two databases, and a function that shows progress."""

    source: Database
    target: Database
    show: Callable[[str], None]


def check_source(source: Session, *, by_dump: bool) -> list[str]:
    """Return the tables to replicate; CommandError if the source cannot be imported that way."""
    survey.require_readable(source)
    tables = [] if by_dump else [name for name, why in survey.find_tables(source).items() if not why]
    if tables:
        subscription.require_publisher(source, tables)
    return tables


def begin(job: Import, *, by_dump: bool, leave_out: list[str], inside: Mapping[str, str]) -> tuple[Phase, ImportPlan]:
    """Copy roles and schema, and start the replication. Return the record."""
    with job.source.session() as source, _exclusive(job) as target:
        if read_record(target) is None:
            _copy_schema(job, source, target, by_dump=by_dump, leave_out=leave_out)
        phase, plan = require_record(source, target)
        if by_dump and plan.replicated:
            raise CommandError(f"this import began without --dump: leave it out, or {RESTART}")
        if added := sorted(set(leave_out) - set(plan.leave_out)):
            raise CommandError(f"this import began without --leave-out {added[0]!r}: do not give it, or {RESTART}")
        if phase is Phase.SCHEMA:
            if plan.replicated:
                require_same_schema(job, plan)  # a table may have lost its replica identity
                job.show("creating the slot, which waits for the source's open transactions")
                subscription.prepare(source, target, plan, inside)
            enable = render("alter subscription {} enable;", plan.name) if plan.replicated else ""
            target.execute(enable + render_phase(Phase.STARTED, plan))
        return require_record(source, target)


def _copy_schema(job: Import, source: Session, target: Session, *, by_dump: bool, leave_out: list[str]) -> None:
    survey.require_empty(target)
    if major_of(target) < major_of(source):
        raise CommandError(f"the target is older than the source: use spec.engineVersion {major_of(source)} or newer")
    if replicated := check_source(source, by_dump=by_dump):
        subscription.require_subscriber(target)
    programs = find_programs(major_of(source), major_of(target))
    job.show("copying roles and schema")
    with dump(programs, job.source, "--schema-only") as archive:
        stages = _plan_stages(source, archive, replicated, leave_out)
        notes = [*_describe_plan(source, stages[Stage.NEVER], replicated), *survey.find_notes(source, target)]
        plan = ImportPlan(
            name=f"{SCHEMA}_{secrets.token_hex(4)}",
            source=survey.identify(source),
            replicated=replicated,
            leave_out=leave_out,
            dump_major=programs.major,
            schema_digest=archive.digest(),
            notes=notes + roles.copy_roles(source, target),
        )
        first = CREATE + render_phase(Phase.SCHEMA, plan) + roles.render_schema_access(source, target, plan.name)
        try:
            archive.restore(job.target, stages[Stage.SCHEMA], atomically_with=first)
        except CommandError as error:
            raise CommandError(
                f"{error}\nName an extension in spec.extensions, or do without an object, as in "
                "--leave-out 'EXTENSION - pgaudit' (docs/import.md). Then run this again"
            ) from error


def _describe_plan(source: Session, never: list[ArchiveEntry], replicated: list[str]) -> Iterator[str]:
    yield from (f"not imported: {entry.title}" for entry in never if not entry.title.startswith(EXTENSION_COMMENT))
    if not replicated:
        return
    for name, why in survey.find_tables(source).items():
        if why:
            (size,) = column(source, "select pg_size_pretty(pg_table_size(%s))", name)
            yield f"copied at the cut-over: {name} ({size}, {why})"
    if column(source, "show max_slot_wal_keep_size") == ["-1"]:
        yield "WARNING: the source keeps log for this import without a limit: set max_slot_wal_keep_size there"


def _plan_stages(
    source: Session, archive: Archive, replicated: list[str], leave_out: list[str]
) -> dict[Stage, list[ArchiveEntry]]:
    late = survey.find_late_constraints(source, replicated)
    return plan_stages(archive.entries(), late_constraints=late, leave_out=leave_out, replicating=bool(replicated))


def catch_up(job: Import, plan: ImportPlan, seconds: float = math.inf) -> None:
    """Wait until all replicated tables are copied, and have what the source had committed by then."""
    began = answered = time.monotonic()
    goal = 0
    while plan.replicated:
        try:
            with job.source.session() as source, job.target.session() as target:
                state = subscription.read_state(source, target, plan)
                if state.copied and not goal:
                    goal = subscription.mark_log(source)
            if goal and state.confirmed >= goal:
                return
            answered, summary = time.monotonic(), state.summary
        except ServerAway as error:
            if time.monotonic() - answered > AWAY_S:
                raise
            summary = f"waiting: {error}"
        job.show(summary)
        if (waited := time.monotonic() - began) > seconds:
            raise CommandError(f"the target has not caught up ({summary}): try later, or raise --timeout")
        time.sleep(min(POLL_S + waited / 20, SLOWEST_POLL_S))


def follow_closely(job: Import, plan: ImportPlan) -> None:
    """Wait until the target is at most CLOSE_S behind. During one long catch-up a busy source may get further ahead."""
    began = -math.inf
    while time.monotonic() - began > CLOSE_S:
        began = time.monotonic()
        catch_up(job, plan)


def cut_over(
    job: Import, *, verify: bool, ignore_sessions: bool, seconds: float, accept_differences: bool = False
) -> None:
    """Complete the target, compare it with the source, and end the replication.

    The replication ends last, so a cut-over that finds writes can be repeated. It copies only once, and the
    source may have been in use since. So a resumed cut-over compares that copy even without `verify`.
    """
    verify = verify and not accept_differences
    with job.source.session() as source, _exclusive(job) as target:
        phase, plan = require_record(source, target)
        if phase is Phase.SCHEMA:
            raise CommandError("the import has not started yet: run `borealis import` again")
        if phase < Phase.VERIFIED:
            _require_quiet(job, source, plan, ignore_sessions=ignore_sessions)
            rest = sorted(survey.find_tables(source).keys() - plan.replicated)
            resumed = phase is Phase.COPIED
            if not resumed:
                catch_up(job, plan, seconds)
                _copy_rest(job, source, target, plan, rest, verify=verify)
            if verify or (resumed and not accept_differences):
                job.show("comparing what the cut-over has copied")
                if (verify and resumed) or survey.has_replica_triggers(target):
                    catch_up(job, plan, seconds)
                    _require_replicated(job, source, target, plan)
                _require_restored(source, target, rest)
            _require_quiet(job, source, plan, ignore_sessions=ignore_sessions)
            catch_up(job, plan, seconds)
            target.execute(render_phase(Phase.VERIFIED, plan))
        if phase < Phase.DONE:
            job.show("cleaning up, and analyzing tables")
            _clean_target(target, plan)
            _clean_source(source, plan)
            for table in column(target, _UNANALYZED):
                target.execute(f"analyze {table}")
            target.execute(render_phase(Phase.DONE, plan))


def _require_quiet(job: Import, source: Session, plan: ImportPlan, *, ignore_sessions: bool) -> None:
    if not ignore_sessions and (writers := survey.find_writers(source)):
        raise CommandError(
            f"the source has sessions that may write ({survey.name_some(writers)}): {STOP_WRITES}; "
            "add --ignore-sessions if they only read"
        )
    require_same_schema(job, plan)


def _copy_rest(
    job: Import, source: Session, target: Session, plan: ImportPlan, rest: list[str], *, verify: bool
) -> None:
    job.show("reading sequences, large objects and the tables that are not replicated")
    before = digests.digest_rest(source, rest) if verify else {}
    options = (
        f"--exclude-table-data={table}" for table in plan.replicated + survey.find_left_out_tables(source, target)
    )
    with dump(find_programs(plan.dump_major, plan.dump_major), job.source, *options) as archive:
        if verify:
            _require_replicated(job, source, target, plan)
            if changed := digests.find_differences(before, digests.digest_rest(source, rest)):
                raise CommandError(f"the source still changes ({survey.name_some(changed)}): {STOP_WRITES}")
        job.show("restoring them, with triggers, constraints and materialized views")
        stages = _plan_stages(source, archive, plan.replicated, plan.leave_out)
        while column(target, "select lo_unlink(oid) from pg_largeobject_metadata limit 1000"):
            job.show("removing the large objects of an interrupted cut-over")
        archive.restore(job.target, stages[Stage.LARGE_OBJECTS])
        try:
            archive.restore(job.target, stages[Stage.CUTOVER], atomically_with=render_phase(Phase.COPIED, plan))
        except CommandError as error:
            raise CommandError(
                f"{error}\nThe applications can go on with the source. Correct rows there, or functions in the "
                "cluster (docs/import.md), and run the cut-over again"
            ) from error


def _require_replicated(job: Import, source: Session, target: Session, plan: ImportPlan) -> None:
    for number, table in enumerate(plan.replicated, 1):
        job.show(f"comparing {table} ({number}/{len(plan.replicated)})")
        if not digests.is_table_equal(source, target, table):
            raise CommandError(f"{table} differs from the source: {STOP_WRITES}. If it differs again, {RESTART}")


def _require_restored(source: Session, target: Session, rest: list[str]) -> None:
    with digests.without_row_security(target, rest):
        restored = digests.digest_rest(target, rest)
    if changed := digests.find_differences(restored, digests.digest_rest(source, rest)):
        raise CommandError(
            f"changed since the cut-over copied them: {survey.name_some(changed)}. "
            f"Make them equal and run the cut-over again, or {RESTART}. --accept-differences gives the changes up"
        )


def abort(job: Import) -> None:
    """End the replication, even if the source is away, and then clean the source. The target keeps its rows."""
    with _exclusive(job) as target:
        phase, plan = _require_begun(target)
        if phase in (Phase.VERIFIED, Phase.DONE):
            raise CommandError("the target is complete, so nothing can be aborted: `borealis import cutover` cleans up")
        if phase is not Phase.ABORTED:
            target.execute(render_phase(Phase.ABORTED, plan))
        _clean_target(target, plan)
    try:
        with job.source.session() as source:
            _require_source(source, plan)
            _clean_source(source, plan)
    except CommandError as error:
        raise CommandError(f"{error}\nThe source keeps log for {plan.name} until the abort succeeds") from error


def _clean_target(target: Session, plan: ImportPlan) -> None:
    subscription.unsubscribe(target, plan.name)
    roles.revoke_schema_access(target, plan.name)


def _clean_source(source: Session, plan: ImportPlan) -> None:
    if plan.replicated:  # otherwise the source may be a standby
        subscription.unpublish(source, plan.name)


def require_record(source: Session, target: Session) -> tuple[Phase, ImportPlan]:
    """Return the target's record; CommandError if it has none, an aborted one, or that of another source."""
    phase, plan = _require_begun(target)
    _require_source(source, plan)
    if phase is Phase.ABORTED:
        raise CommandError("this import was aborted: import into a new cluster or database")
    return phase, plan


def _require_begun(target: Session) -> tuple[Phase, ImportPlan]:
    if (found := read_record(target)) is None:
        raise CommandError(f"no import into database {target.info.dbname} has begun: see `borealis import --help`")
    return found


def _require_source(source: Session, plan: ImportPlan) -> None:
    if (found := survey.identify(source)) != plan.source:
        raise CommandError(f"the target imports {plan.source}, but --from leads to {found}: correct --from")


def require_same_schema(job: Import, plan: ImportPlan) -> None:
    """Raise CommandError if the source's schema has changed, which logical replication does not carry."""
    with dump(find_programs(plan.dump_major, plan.dump_major), job.source, "--schema-only") as archive:
        if archive.digest() != plan.schema_digest:
            raise CommandError(f"the source's schema has changed since the import began: undo that, or {RESTART}")


@contextmanager
def _exclusive(job: Import) -> Iterator[Session]:
    """Open a session of the target, and keep other commands of the import out meanwhile."""
    with job.target.session() as target:
        try:
            target.execute("select pg_advisory_lock(hashtext(%s))", (SCHEMA,))
        except psycopg.errors.LockNotAvailable:
            raise CommandError("another `borealis import` is at work on the target: wait for it, or end it") from None
        yield target
