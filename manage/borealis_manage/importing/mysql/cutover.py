"""The cut-over, and its rehearsal while the applications still run.

Invariant: the target has no trigger while rows arrive, and no event runs there before its rows are compared.
"""

from collections.abc import Iterator
from dataclasses import replace

from borealis_engine.contract.mysql_names import quote_name

from borealis_manage.errors import CommandError, InvalidState
from borealis_manage.importing.importer import (
    STOP_WRITES,
    CutoverOptions,
    Phase,
    ServerAway,
    explain_not_started,
    require_no_writers,
)
from borealis_manage.importing.mysql import definitions, replay, rows, steps, survey
from borealis_manage.importing.mysql.definitions import ACTIVE, Definition, read_definitions
from borealis_manage.importing.mysql.job import Sitting
from borealis_manage.importing.mysql.tables import TargetTable, read_tables


def rehearse(sitting: Sitting) -> Phase:
    """Copy and create all that the cut-over will, and remove it again. Return the phase."""
    if sitting.phase > Phase.REHEARSED:
        return sitting.phase
    sitting.record.write(Phase.STARTED, sitting.plan)
    sitting.job.show("rehearsing the cut-over")
    steps.require_same_schema(sitting)
    try:
        rest = _copy_rest(sitting)
        notes = _create(sitting, map(definitions.disable, _read(sitting, *ACTIVE)))
    except ServerAway:
        raise
    except CommandError as error:
        error.add_context("the cut-over would fail")
        raise
    finally:
        if not sitting.target.is_lost():
            definitions.drop_all(sitting.target, sitting.plan.databases, ACTIVE)
    for table in rest:
        sitting.target.run(f"truncate table {table.name}")
    added = [note for note in notes if note not in sitting.plan.notes]
    sitting.record.write(Phase.REHEARSED, replace(sitting.plan, notes=sitting.plan.notes + added))
    return Phase.REHEARSED


def cut_over(sitting: Sitting, options: CutoverOptions) -> list[str]:
    """Complete the target, compare it with the source, and start its events. Return notes.

    Until the comparison has passed, a repeated cut-over copies again. So the source may have been in use meanwhile.
    """
    if sitting.phase is Phase.SCHEMA:
        raise explain_not_started()
    notes = list[str]()
    if sitting.phase < Phase.VERIFIED:
        _complete_rows(sitting, options)
        sitting.job.show("setting AUTO_INCREMENT counters, and creating triggers")
        for table in _read(sitting, "TABLE"):
            if table.counter:  # numbers of deleted rows must not come again
                sitting.target.run(
                    f"alter table {quote_name(table.database, table.name)} auto_increment = {table.counter}"
                )
        notes += _create(sitting, _read(sitting, "TRIGGER"))
        sitting.record.write(Phase.VERIFIED, sitting.plan)
    if sitting.phase < Phase.DONE:
        sitting.job.show("analyzing tables, and creating events")
        for name in read_tables(sitting.source, sitting.target, sitting.plan):
            sitting.target.run(f"analyze table {name}")
        present = definitions.list_objects(sitting.target, sitting.plan.databases, "EVENT")
        notes += _create(
            sitting, (each for each in _read(sitting, "EVENT") if (each.database, each.name) not in present)
        )
        sitting.record.write(Phase.DONE, sitting.plan)
    return list(dict.fromkeys(notes))


def _complete_rows(sitting: Sitting, options: CutoverOptions) -> None:
    verify = options.verify and not options.accept_differences

    def require_quiet() -> int:
        if not options.ignore_sessions:
            require_no_writers(survey.find_writers(sitting.source, sitting.plan.databases))
        changes = replay.catch_up(sitting, options.seconds)
        if not options.accept_differences:
            steps.require_same_schema(sitting)
        return changes

    require_quiet()
    _copy_rest(sitting)
    if verify:
        rows.require_equal(sitting, _find_tables(sitting))
    if require_quiet() and verify:
        raise InvalidState("the source still changes", remedy=STOP_WRITES, reason="SourceInUse")


def _find_tables(sitting: Sitting) -> list[TargetTable]:
    """Return the tables that both servers have."""
    there = survey.find_engines(sitting.source, sitting.plan.databases)
    return [table for name, table in read_tables(sitting.source, sitting.target, sitting.plan).items() if name in there]


def _copy_rest(sitting: Sitting) -> list[TargetTable]:
    definitions.drop_all(sitting.target, sitting.plan.databases, ACTIVE)
    replicated = set(sitting.plan.replicated)
    rest = [table for table in _find_tables(sitting) if table.name not in replicated]
    rows.copy_now(sitting, rest)
    return rest


def _read(sitting: Sitting, *kinds: str) -> Iterator[Definition]:
    return read_definitions(sitting.source, sitting.plan.databases, kinds, sitting.plan.leave_out)


def _create(sitting: Sitting, found: Iterator[Definition]) -> list[str]:
    return definitions.create_all(sitting.target, found, legacy=sitting.source.is_legacy)
