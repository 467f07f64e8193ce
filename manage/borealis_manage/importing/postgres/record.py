"""The state of an import, which is stored in the target so that the import can be resumed from any machine.

Invariant: each phase is recorded in the same transaction as its work. The phase is the key of its row, so a transaction
that would repeat the work fails.
"""

import json
from dataclasses import dataclass, field
from typing import Final

from borealis_engine.contract.formats import Extensible, FormatTooNew, parse_value, render_value
from psycopg import sql

from borealis_manage.importing.importer import SCHEMA, Phase, explain_newer_record
from borealis_manage.importing.postgres.servers import Session, column

CREATE: Final = f"""
    create schema {SCHEMA};
    create table {SCHEMA}.phases (phase text primary key, reached timestamptz default now(), plan jsonb not null);
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportPlan(Extensible):
    """The plan of an import, made when it began: which tables it replicates, and which objects it omits."""

    name: str  # of publication, slot and subscription
    source: str  # its system identifier and database
    replicated: list[str]  # quoted names of tables; the cut-over copies the others
    leave_out: list[str]
    dump_major: int  # the version of pg_dump, on which `schema_digest` depends
    schema_digest: str
    notes: list[str]
    # Records of release 0.1.0 lack the following
    roles: dict[str, str] = field(default_factory=dict)  # the source's, each with a digest of its password
    master_settings: dict[str, str | None] = field(default_factory=dict)  # settings that `scaffold` has replaced
    accepted: dict[str, str] | None = None  # digests of the differences in `catalog`; None before the first comparison


def render_phase(phase: Phase, plan: ImportPlan) -> str:
    """Return the SQL that records in the target that the import has reached `phase`."""
    recorded = sql.quote(json.dumps(render_value(plan)))
    return f"insert into {SCHEMA}.phases (phase, plan) values ('{phase.name}', {recorded});"


def forget_phase(target: Session, phase: Phase) -> None:
    """Mark a phase of the import as not reached, by deleting it from the saved state in the target."""
    target.execute(f"delete from {SCHEMA}.phases where phase = %s", (phase.name,))


def update_plan(target: Session, plan: ImportPlan) -> None:
    """Replace the import plan that is saved in the target database."""
    target.execute(f"update {SCHEMA}.phases set plan = %s", (json.dumps(render_value(plan)),))


def read_record(target: Session) -> tuple[Phase, ImportPlan] | None:
    """Return the latest phase that the import has reached, and its saved plan; None if no import has begun."""
    if column(target, f"select to_regclass('{SCHEMA}.phases')") == [None]:
        return None
    rows = target.execute(f"select phase, plan from {SCHEMA}.phases")
    plans = {Phase[name]: plan for name, plan in rows if name in Phase.__members__}  # a later release may add phases
    try:
        return max(plans), parse_value(ImportPlan, plans[max(plans)])
    except FormatTooNew as error:
        raise explain_newer_record(error) from error


def read_time(target: Session, phase: Phase) -> str:
    """Return the formatted time at which the import reached `phase`, which must be recorded."""
    (reached,) = column(target, f"select reached from {SCHEMA}.phases where phase = %s", phase.name)
    return f"{reached:%Y-%m-%d %H:%M:%S %Z}"
