"""The cut-over, which completes a PostgreSQL import, and its rehearsal while applications still use the source.

Invariant: the rehearsal restores the same objects as the cut-over, with the same statements, and then removes them.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from borealis_manage.errors import CommandError, InvalidState, OperationFailed
from borealis_manage.importing.importer import (
    IMPORT,
    LEAVE_OUT,
    RESTART,
    STOP_WRITES,
    Phase,
    ServerUnreachable,
    explain_not_started,
    name_some,
    require_no_writers,
)
from borealis_manage.importing.postgres import constraints, digests, roles, scaffold, schema, subscription, survey
from borealis_manage.importing.postgres.archive import Archive, Part
from borealis_manage.importing.postgres.entries import ArchiveEntry, Stage, split_constraints
from borealis_manage.importing.postgres.job import Import, exclusive, require_record
from borealis_manage.importing.postgres.progress import catch_up
from borealis_manage.importing.postgres.record import ImportPlan, forget_phase, render_phase
from borealis_manage.importing.postgres.servers import Session, attempt, column
from borealis_manage.phrases import Argument

CORRECT: Final = ("correct rows on the source, or give ", IMPORT, " a ", LEAVE_OUT, " (docs/guides/import.md)")
_UNANALYZED: Final = f"""
    select name from {survey.RELATIONS} where relkind in ('r', 'p', 'm') and pg_stat_get_autoanalyze_count(oid) = 0
"""


def rehearse(job: Import) -> Phase:
    """Test that the import's final step (the cut-over) will succeed, and return the import's phase.

    Foreign keys that are compatible with replication are added permanently. The other remaining objects are restored
    and then removed again. The target must have caught up with the source.
    """
    with job.source.session() as source, exclusive(job) as target:
        phase, plan = require_record(source, target)
        if phase > Phase.REHEARSED:
            return phase
        forget_phase(target, Phase.REHEARSED)
        job.show("rehearsing the cut-over")
        schema.require_same(job, source, target, plan)
        try:
            survey.require_readable(source)
            _try_rest(job, source, target, plan)
        except ServerUnreachable:
            raise
        except CommandError as error:
            error.add_context("the cut-over would fail").add_remedy((*CORRECT, ", and run this again"))
            raise
        target.execute(render_phase(Phase.REHEARSED, plan))
    return Phase.REHEARSED


def _try_rest(job: Import, source: Session, target: Session, plan: ImportPlan) -> None:
    rest = _find_rest(source, plan)
    plain, others = constraints.find_keys(source, plan.replicated)
    with _dump_rest(job, source, target, plan) as (archive, large_objects, missing):
        keys, entries = split_constraints(missing, plain)
        if keys:
            archive.restore(job.target, ["begin;", schema.render_lock(plan), keys, "commit;"])
        if plan.replicated:  # replicated tables are newer than the dump, so check these keys on the source
            keys, entries = split_constraints(entries, others)
            constraints.require_no_orphans(source, others & {key.oid for key in keys})
        parts = _arrange_rest(source, target, plan, archive, entries)
        try:
            archive.restore(job.target, schema.arrange(archive, large_objects))
            digests.digest_rest(target, rest)
            archive.restore(job.target, ["begin;", *parts, scaffold.render_removal(target, plan), "rollback;"])
        finally:
            _remove_large_objects(job, target)
            for table in rest:
                target.execute(f"vacuum full {table}")


def cut_over(
    job: Import, *, verify: bool, ignore_sessions: bool, seconds: float, accept_differences: bool = False
) -> list[str]:
    """Finish the import: copy the unreplicated data, verify the target, and stop the replication. Return warnings.

    Replication is stopped last, so the cut-over can be retried if it detects writes on the source. A retry does not
    copy the unreplicated data again, although the source may have changed since. It therefore compares that data even
    without `verify`.

    `ignore_sessions` skips the check for source sessions that could write. `seconds` limits each wait for the target to
    catch up. `accept_differences` skips the comparisons, even in a retry.
    """
    verify = verify and not accept_differences
    with job.source.session() as source, exclusive(job) as target:
        phase, plan = require_record(source, target)
        if phase is Phase.SCHEMA:
            raise explain_not_started()

        def require_quiet(*, complete: bool) -> None:
            if not ignore_sessions:
                require_no_writers(survey.find_writers(source))
            schema.require_same(job, source, target, plan, complete=complete, accepting=accept_differences)

        if phase < Phase.VERIFIED:
            rest = _find_rest(source, plan)
            resumed = phase is Phase.COPIED
            require_quiet(complete=resumed)
            if not resumed:
                catch_up(job, plan, seconds)
                _copy_rest(job, source, target, plan, rest, verify=verify)
            if verify or (resumed and not accept_differences):
                job.show("comparing what the cut-over has copied")
                if (verify and resumed) or survey.has_replica_triggers(target):
                    catch_up(job, plan, seconds)
                    _require_replicated(job, source, target, plan)
                _require_restored(source, target, rest)
            require_quiet(complete=True)
            catch_up(job, plan, seconds)
            target.execute(render_phase(Phase.VERIFIED, plan))
        return _clean_up(job, source, target, plan) if phase < Phase.DONE else []


def _clean_up(job: Import, source: Session, target: Session, plan: ImportPlan) -> list[str]:
    """Stop the replication, validate CHECK constraints, analyze the tables, and return warnings.

    The import's temporary role and settings are removed last, because the validation and ANALYZE depend on them.
    """
    job.show("cleaning up, validating checks, and analyzing tables")
    subscription.unsubscribe(target, plan.name)
    if plan.replicated:  # otherwise the source may be a standby
        subscription.unpublish(source, plan.name)
    notes = [*constraints.validate_checks(source, target), *_analyze(target)]
    notes += roles.find_changed_passwords(source, plan)
    target.execute(scaffold.render_removal(target, plan) + render_phase(Phase.DONE, plan))
    return notes


def _find_rest(source: Session, plan: ImportPlan) -> list[str]:
    return sorted(survey.find_tables(source).keys() - plan.replicated)


@contextmanager
def _dump_rest(
    job: Import, source: Session, target: Session, plan: ImportPlan
) -> Iterator[tuple[Archive, list[ArchiveEntry], list[ArchiveEntry]]]:
    """Dump everything from the source that logical replication does not copy.

    Yield the archive, its entries for large objects, and its other entries that the target still lacks.
    """
    without = plan.replicated + survey.find_left_out_tables(source, target)
    with schema.dump_source(job, plan, *(f"--exclude-table-data={table}" for table in without)) as archive:
        stages = schema.find_stages(source, archive, plan.replicated, plan.leave_out)
        _, missing = split_constraints(stages[Stage.CUTOVER], constraints.find_present_keys(source, target))
        _remove_large_objects(job, target)
        yield archive, stages[Stage.LARGE_OBJECTS], missing


def _arrange_rest(
    source: Session, target: Session, plan: ImportPlan, archive: Archive, entries: list[ArchiveEntry]
) -> list[Part]:
    checks = constraints.render_adding_checks(source, target)
    return [schema.render_lock(plan), *schema.arrange(archive, entries), checks]


def _remove_large_objects(job: Import, target: Session) -> None:
    while column(target, "select lo_unlink(oid) from pg_largeobject_metadata limit 1000"):
        job.show("removing the large objects of an earlier attempt")


def _copy_rest(
    job: Import, source: Session, target: Session, plan: ImportPlan, rest: list[str], *, verify: bool
) -> None:
    job.show("reading sequences, large objects and the tables that are not replicated")
    before = digests.digest_rest(source, rest) if verify else {}
    with _dump_rest(job, source, target, plan) as (archive, large_objects, entries):
        if verify:
            _require_replicated(job, source, target, plan)
            if changed := digests.find_differences(before, digests.digest_rest(source, rest)):
                raise InvalidState(
                    f"the source still changes ({name_some(changed)})", remedy=STOP_WRITES, reason="SourceInUse"
                )
        job.show("restoring them, with triggers, constraints and materialized views")
        parts = _arrange_rest(source, target, plan, archive, entries)
        try:
            archive.restore(job.target, schema.arrange(archive, large_objects))
            archive.restore(job.target, ["begin;", render_phase(Phase.COPIED, plan), *parts, "commit;"])
        except CommandError as error:
            error.add_remedy((*CORRECT, ", and run the cut-over again")).add_detail(
                "The applications can go on with the source"
            )
            raise


def _require_replicated(job: Import, source: Session, target: Session, plan: ImportPlan) -> None:
    for number, table in enumerate(plan.replicated, 1):
        job.show(f"comparing {table} ({number}/{len(plan.replicated)})")
        if not digests.is_table_equal(source, target, table):
            raise OperationFailed(
                f"{table} differs from the source",
                remedy=(f"{STOP_WRITES}. If it differs again, ", *RESTART),
                reason="RowsDiffer",
            )


def _require_restored(source: Session, target: Session, rest: list[str]) -> None:
    with digests.without_row_security(target, rest):
        restored = digests.digest_rest(target, rest)
    if changed := digests.find_differences(restored, digests.digest_rest(source, rest)):
        raise OperationFailed(
            f"changed since the cut-over copied them: {name_some(changed)}",
            remedy=(
                "make them equal and run the cut-over again, or ",
                *RESTART,
                ". ",
                Argument("accept-differences"),
                " gives the changes up",
            ),
            reason="RowsDiffer",
        )


def _analyze(target: Session) -> Iterator[str]:
    """Analyze the tables, and yield a warning for each failure, such as an error in a statistics expression."""
    for table in column(target, _UNANALYZED):
        yield from attempt(target, f"analyze {table}", f"not analyzed: {table}")
