"""Starts and aborts an import. `progress` monitors it, and `cutover` completes it.

Each function can be interrupted anywhere and called again. The source gets a publication and slots, and only after the
target has recorded their name; nothing else is changed there.
"""

import itertools
import secrets
from collections.abc import Iterator, Mapping
from dataclasses import replace

from borealis_manage.errors import CommandError, InvalidArgument
from borealis_manage.importing.importer import (
    DUMP,
    LEAVE_OUT,
    SCHEMA,
    Phase,
    explain_late_argument,
    require_abortable,
)
from borealis_manage.importing.postgres import constraints, roles, scaffold, schema, subscription, survey
from borealis_manage.importing.postgres.archive import Archive, Part, dump, find_programs
from borealis_manage.importing.postgres.entries import EXTENSION_COMMENT, ArchiveEntry, Stage
from borealis_manage.importing.postgres.job import (
    Import,
    exclusive,
    require_begun,
    require_record,
    require_source,
)
from borealis_manage.importing.postgres.record import (
    CREATE,
    ImportPlan,
    read_record,
    render_phase,
    update_plan,
)
from borealis_manage.importing.postgres.servers import Session, column, major_of, render
from borealis_manage.phrases import Argument


def check_source(source: Session, *, by_dump: bool) -> list[str]:
    """Return the tables to replicate. Raise CommandError if the source does not support the chosen import method."""
    survey.require_readable(source)
    tables = [] if by_dump else [name for name, why in survey.find_tables(source).items() if not why]
    if tables:
        subscription.require_publisher(source, tables)
    return tables


def begin(
    job: Import, *, by_dump: bool, leave_out: list[str], inside: Mapping[str, str], accept_differences: bool = False
) -> tuple[Phase, ImportPlan]:
    """Copy roles and schema, and start the replication. Return the import's phase and plan.

    With `by_dump`, rows are copied by a dump instead of logical replication. `leave_out` lists objects to omit.
    `inside` overrides the connection parameters with which the target reaches the source. With `accept_differences`,
    the current differences between the two schemas become warnings instead of errors.
    """
    with job.source.session() as source, exclusive(job) as target:
        if read_record(target) is None:
            _copy_schema(job, source, target, by_dump=by_dump, leave_out=leave_out)
        phase, plan = require_record(source, target)
        if by_dump and plan.replicated:
            raise explain_late_argument(DUMP)
        if added := sorted(set(leave_out) - set(plan.leave_out)):
            plan = _leave_out_more(job, source, target, plan, added, phase)
        if phase < Phase.VERIFIED and (plan.accepted is None or accept_differences):
            plan = schema.accept_differences(job, source, target, plan)
        elif phase is Phase.SCHEMA:
            schema.require_same(job, source, target, plan)  # a table may have lost its replica identity
        if phase is Phase.SCHEMA:
            if plan.replicated:
                job.show("creating the slot, which waits for the source's open transactions")
                subscription.prepare(source, target, plan, inside)
            enable = render("alter subscription {} enable;", plan.name) if plan.replicated else ""
            target.execute(enable + render_phase(Phase.STARTED, plan))
        elif phase < Phase.VERIFIED and plan.replicated:
            subscription.repair_connection(source, target, plan.name, inside)
        return require_record(source, target)


def _copy_schema(job: Import, source: Session, target: Session, *, by_dump: bool, leave_out: list[str]) -> None:
    survey.require_empty(target)
    if major_of(target) < major_of(source):
        raise InvalidArgument(
            "the target is older than the source",
            field="spec.engineVersion",
            remedy=f"use spec.engineVersion {major_of(source)} or newer",
        )
    if replicated := check_source(source, by_dump=by_dump):
        subscription.require_subscriber(target)
    programs = find_programs(major_of(source), major_of(target))
    job.show("copying roles and schema")
    with dump(programs, job.source, "--schema-only") as archive:
        stages = schema.find_stages(source, archive, replicated, leave_out)
        notes = [*_describe_left_out(stages[Stage.NEVER]), *_describe_replication(source, replicated)]
        plan = ImportPlan(
            name=f"{SCHEMA}_{secrets.token_hex(4)}",
            source=survey.identify(source),
            replicated=replicated,
            leave_out=leave_out,
            dump_major=programs.major,
            schema_digest=archive.digest(),
            notes=[*notes, *survey.find_notes(source, target), *roles.copy_roles(source, target)],
            roles=roles.read_roles(source),
            master_settings=scaffold.read_master_settings(target) if replicated else {},
        )
        try:
            archive.restore(job.target, list(_arrange_schema(source, target, plan, archive, stages[Stage.SCHEMA])))
        except CommandError as error:
            error.add_remedy(
                (
                    "name an extension in spec.extensions, or do without an object, as in ",
                    Argument("leave-out", "'EXTENSION - pgaudit'"),
                    " (docs/guides/import.md). Then run this again",
                )
            )
            raise


def _arrange_schema(
    source: Session, target: Session, plan: ImportPlan, archive: Archive, entries: list[ArchiveEntry]
) -> Iterator[Part]:
    """Yield one transaction that creates the schema, the import's temporary role and settings, and its saved state."""
    yield f"begin; {CREATE} {render_phase(Phase.SCHEMA, plan)} {scaffold.render_role(source, target, plan.name)}"
    search_paths = scaffold.render_search_paths(source)
    objects = (entry for entry in entries if not entry.is_grant)
    for functions, run in itertools.groupby(objects, lambda entry: entry.is_function):
        yield list(run)
        yield search_paths if functions else ""  # immediately, because even an empty index evaluates a function body
    # A rejected grant does not stop the import: the comparison of privileges reports it
    grants = archive.render_grants([entry for entry in entries if entry.is_grant])
    yield f"\\set ON_ERROR_STOP off\n\\set ON_ERROR_ROLLBACK on\n{grants}\n\\set ON_ERROR_STOP on"
    yield "\\set ON_ERROR_ROLLBACK off"
    yield scaffold.render_lending(plan.name) + scaffold.render_worker_settings(target, plan)
    yield constraints.render_dropping_checks(source) + "commit;"


def _leave_out_more(
    job: Import, source: Session, target: Session, plan: ImportPlan, added: list[str], phase: Phase
) -> ImportPlan:
    """Omit more objects from the import, and return the new plan. Raise CommandError if one is already imported."""
    with schema.dump_source(job, plan, "--schema-only") as archive:
        before, after = (
            schema.find_stages(source, archive, plan.replicated, titles)
            for titles in (plan.leave_out, plan.leave_out + added)
        )
    if phase >= Phase.COPIED or before[Stage.SCHEMA] != after[Stage.SCHEMA]:
        raise explain_late_argument(LEAVE_OUT, added[0])
    notes = _describe_left_out([entry for entry in after[Stage.NEVER] if entry not in before[Stage.NEVER]])
    plan = replace(plan, leave_out=plan.leave_out + added, notes=plan.notes + notes)
    update_plan(target, plan)
    return plan


def _describe_left_out(entries: list[ArchiveEntry]) -> list[str]:
    """Return a "not imported" warning for each archive entry, except for grants, which are reported separately."""
    listed = (entry for entry in entries if not entry.is_grant and not entry.title.startswith(EXTENSION_COMMENT))
    return [f"not imported: {entry.title}" for entry in listed]


def _describe_replication(source: Session, replicated: list[str]) -> Iterator[str]:
    if not replicated:
        return
    for name, why in survey.find_tables(source).items():
        if why:
            (size,) = column(source, "select pg_size_pretty(pg_table_size(%s))", name)
            yield f"copied at the cut-over: {name} ({size}, {why})"
    if column(source, "show max_slot_wal_keep_size") == ["-1"]:
        yield "WARNING: the source retains WAL for this import without a limit: set max_slot_wal_keep_size there"


def abort(job: Import) -> None:
    """Stop replicating, even if the source is unreachable, then clean up the source. The target keeps its rows."""
    with exclusive(job) as target:
        phase, plan = require_begun(target)
        require_abortable(phase)
        if phase is not Phase.ABORTED:
            target.execute(render_phase(Phase.ABORTED, plan))
        subscription.unsubscribe(target, plan.name)
        target.execute(scaffold.render_removal(target, plan))
    try:
        with job.source.session() as source:
            require_source(source, plan)
            if plan.replicated:  # otherwise the source may be a standby
                subscription.unpublish(source, plan.name)
    except CommandError as error:
        error.add_detail(f"The source retains WAL for {plan.name} until the abort succeeds")
        raise
