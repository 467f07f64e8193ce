"""The cut-over, which completes a MySQL import, and its trial run while applications still use the source.

Invariant: the target has no triggers while rows are being copied, and its scheduled events do not run until its rows
have been compared with the source's.
"""

from collections.abc import Iterator
from dataclasses import replace

from borealis_engine.contract.mysql_names import quote_name

from borealis_manage.errors import CommandError, InvalidState
from borealis_manage.importing.importer import (
    STOP_WRITES,
    CutoverOptions,
    Phase,
    ServerUnreachable,
    explain_not_started,
    require_no_writers,
)
from borealis_manage.importing.mysql import definitions, replay, rows, steps, survey
from borealis_manage.importing.mysql.definitions import ACTIVE, Definition, read_definitions
from borealis_manage.importing.mysql.job import ImportContext
from borealis_manage.importing.mysql.tables import TargetTable, read_tables


def rehearse(context: ImportContext) -> Phase:
    """Do a trial run of the import's cut-over, and return the phase that the import has reached.

    This copies the tables that replication does not cover to the target, creates the triggers and scheduled events
    there, and then undoes both.
    """
    if context.phase > Phase.REHEARSED:
        return context.phase
    context.record.write(Phase.STARTED, context.plan)
    context.job.show("rehearsing the cut-over")
    steps.require_same_schema(context)
    try:
        rest = _copy_rest(context)
        notes = _create(context, map(definitions.disable, _read(context, *ACTIVE)))
    except ServerUnreachable:
        raise
    except CommandError as error:
        error.add_context("the cut-over would fail")
        raise
    finally:
        if not context.target.is_lost():
            definitions.drop_all(context.target, context.plan.databases, ACTIVE)
    for table in rest:
        context.target.run(f"truncate table {table.name}")
    added = [note for note in notes if note not in context.plan.notes]
    context.record.write(Phase.REHEARSED, replace(context.plan, notes=context.plan.notes + added))
    return Phase.REHEARSED


def cut_over(context: ImportContext, options: CutoverOptions) -> list[str]:
    """Finish the import: copy the remaining data, verify it, and create triggers and events. Return warnings.

    If the cut-over is repeated before the verification has passed, the data is copied again. It is therefore safe for
    applications to resume writing to the source between such attempts.
    """
    if context.phase is Phase.SCHEMA:
        raise explain_not_started()
    notes = list[str]()
    if context.phase < Phase.VERIFIED:
        _complete_rows(context, options)
        context.job.show("setting AUTO_INCREMENT counters, and creating triggers")
        for table in _read(context, "TABLE"):
            if table.counter:  # the IDs of deleted rows must not be reused
                context.target.run(
                    f"alter table {quote_name(table.database, table.name)} auto_increment = {table.counter}"
                )
        notes += _create(context, _read(context, "TRIGGER"))
        context.record.write(Phase.VERIFIED, context.plan)
    if context.phase < Phase.DONE:
        context.job.show("analyzing tables, and creating events")
        for name in read_tables(context.source, context.target, context.plan):
            context.target.run(f"analyze table {name}")
        present = definitions.list_objects(context.target, context.plan.databases, "EVENT")
        notes += _create(
            context, (each for each in _read(context, "EVENT") if (each.database, each.name) not in present)
        )
        context.record.write(Phase.DONE, context.plan)
    return list(dict.fromkeys(notes))


def _complete_rows(context: ImportContext, options: CutoverOptions) -> None:
    verify = options.verify and not options.accept_differences

    def require_quiet() -> int:
        if not options.ignore_sessions:
            require_no_writers(survey.find_writers(context.source, context.plan.databases))
        changes = replay.catch_up(context, options.seconds)
        if not options.accept_differences:
            steps.require_same_schema(context)
        return changes

    require_quiet()
    _copy_rest(context)
    if verify:
        rows.require_equal(context, _find_tables(context))
    if require_quiet() and verify:
        raise InvalidState("the source still changes", remedy=STOP_WRITES, reason="SourceInUse")


def _find_tables(context: ImportContext) -> list[TargetTable]:
    """Return the imported tables that exist in both the source and the target database."""
    there = survey.find_engines(context.source, context.plan.databases)
    return [table for name, table in read_tables(context.source, context.target, context.plan).items() if name in there]


def _copy_rest(context: ImportContext) -> list[TargetTable]:
    definitions.drop_all(context.target, context.plan.databases, ACTIVE)
    replicated = set(context.plan.replicated)
    rest = [table for table in _find_tables(context) if table.name not in replicated]
    rows.copy_now(context, rest)
    return rest


def _read(context: ImportContext, *kinds: str) -> Iterator[Definition]:
    return read_definitions(context.source, context.plan.databases, kinds, context.plan.leave_out)


def _create(context: ImportContext, found: Iterator[Definition]) -> list[str]:
    return definitions.create_all(context.target, found, legacy=context.source.is_legacy)
