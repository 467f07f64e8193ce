"""Orders the restore of the source's schema, and checks that source and target still have the same schema."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

from psycopg import sql

from borealis_manage.errors import InvalidState
from borealis_manage.importing.importer import ACCEPT, RESTART, name_some
from borealis_manage.importing.postgres import catalog, constraints, roles
from borealis_manage.importing.postgres.archive import Archive, Part, dump, find_programs
from borealis_manage.importing.postgres.entries import PG_CLASS, PG_CONSTRAINT, ArchiveEntry, Stage, plan_stages
from borealis_manage.importing.postgres.job import Import
from borealis_manage.importing.postgres.record import ImportPlan, update_plan
from borealis_manage.importing.postgres.servers import Session, column, major_of, render_block

# Lock all tables together. Retry after a deadlock with the subscription, which takes its locks in any order
_LOCK: Final = """
    declare name text;
    begin
        set local lock_timeout = '60s';
        loop
            begin
                foreach name in array {tables}::text[] loop
                    execute 'lock table only ' || name;
                end loop;
                return;
            exception when deadlock_detected then null;
            when lock_not_available then raise exception 'a session of the cluster holds a lock on %', name;
            end;
        end loop;
    end
"""
_VIEWS_OF_RULES: Final = "select ev_class from pg_rewrite where rulename = '_RETURN' and oid = any(%s::oid[])"


@contextmanager
def dump_source(job: Import, plan: ImportPlan, *options: str) -> Iterator[Archive]:
    """Dump the source with the version of pg_dump that the import began with."""
    with dump(find_programs(plan.dump_major, plan.dump_major), job.source, *options) as archive:
        yield archive


def find_stages(
    source: Session, archive: Archive, replicated: list[str], leave_out: list[str]
) -> dict[Stage, list[ArchiveEntry]]:
    """Group the archive's entries by the import stage in which they are restored.

    `replicated` names the tables that logical replication copies, and `leave_out` the objects to skip.
    """
    late = constraints.find_late(source)
    return plan_stages(archive.entries(), late_constraints=late, leave_out=leave_out, replicating=bool(replicated))


def arrange(archive: Archive, entries: Sequence[ArchiveEntry]) -> list[Part]:
    """Return a restore script in pg_restore's order: objects, then grants, then materialized view data."""
    grants = [entry for entry in entries if entry.is_grant]
    views = [entry for entry in entries if entry.is_view_data]
    others = [entry for entry in entries if not entry.is_grant and not entry.is_view_data]
    return [others, archive.render_grants(grants), views]


def render_lock(plan: ImportPlan) -> str:
    """Return a statement that locks the replicated tables, which blocks the subscription until the transaction ends."""
    return render_block(_LOCK.format(tables=sql.quote(plan.replicated)))


def accept_differences(job: Import, source: Session, target: Session, plan: ImportPlan) -> ImportPlan:
    """Record the current schema differences between source and target as accepted, and return the updated plan.

    Each new difference adds a warning to the plan. The first call warns only about privileges, because any other
    initial difference has been reported already, or is only a matter of formatting.
    """
    found = _find_differences(job, source, target, plan, complete=False)
    if plan.accepted is None:
        notes = [f"not imported exactly: {each}" for each in found if each.name.startswith(catalog.PRIVILEGE_PREFIXES)]
    else:
        notes = [f"accepted: {each}" for each in found if plan.accepted.get(each.name) != each.digest]
    plan = replace(plan, accepted={each.name: each.digest for each in found}, notes=plan.notes + notes)
    update_plan(target, plan)
    return plan


def require_same(
    job: Import, source: Session, target: Session, plan: ImportPlan, *, complete: bool = False, accepting: bool = False
) -> None:
    """Raise CommandError if the schema, privileges or roles have changed on the source or the target.

    Logical replication does not carry such changes. With `accepting`, or if an earlier release began the import, only a
    change of the source's schema is an error. With `complete`, the objects that are created after the rows are copied
    must exist on the target too.
    """
    found = _find_differences(job, source, target, plan, complete=complete)
    if not accepting and (changed := _describe_new(found, plan)):
        raise InvalidState(
            f"schema, privileges or roles are not the same: {changed}",
            remedy=("make them equal, and run this again. ", ACCEPT, " accepts them as they are"),
            reason="SchemaChanged",
        )


def _find_differences(
    job: Import, source: Session, target: Session, plan: ImportPlan, *, complete: bool
) -> list[catalog.Mismatch]:
    """Return the differences between the catalogs of the source and the target.

    With `complete`, the objects that are created after the rows are copied must exist on the target too. Raise
    CommandError if the source's schema has changed since the import began.
    """
    names = {*plan.roles, *roles.read_roles(source)}
    old, new = (
        catalog.read_facts(session, roles=names, master=target.info.user, maintain=major_of(source) >= 17)
        for session in (source, target)
    )
    with dump_source(job, plan, "--schema-only") as archive:
        unchanged = archive.digest() == plan.schema_digest
        stages = find_stages(source, archive, plan.replicated, plan.leave_out if unchanged else [])
    never, late = ({(each.catalog, each.oid) for each in stages[stage]} for stage in (Stage.NEVER, Stage.CUTOVER))
    late |= {(PG_CLASS, oid) for oid in column(source, _VIEWS_OF_RULES, [oid for _, oid in late])}
    late |= {(PG_CONSTRAINT, oid) for oid in constraints.find_late(source)}
    found = catalog.find_differences(old, new, late=late - {(0, 0)}, never=never - {(0, 0)}, complete=complete)
    if not unchanged:
        changed = _describe_new(found, plan)
        what = f" ({changed})" if changed else ""
        raise InvalidState(
            f"the source's schema has changed since the import began{what}",
            remedy=("undo that, or ", *RESTART),
            reason="SchemaChanged",
        )
    return found


def _describe_new(found: list[catalog.Mismatch], plan: ImportPlan) -> str:
    if plan.accepted is None:
        return ""
    return name_some([str(each) for each in found if plan.accepted.get(each.name) != each.digest])
