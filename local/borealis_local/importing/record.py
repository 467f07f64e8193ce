"""What the target remembers of an import, so that any machine can continue it.

Invariant: a phase is written in the transaction that does its work. Its key keeps that work from being done twice.
"""

import json
from dataclasses import asdict, dataclass
from enum import IntEnum
from typing import Final

from psycopg import sql

from borealis_local.importing.servers import Session, column

SCHEMA: Final = "borealis_import"
CREATE: Final = f"""
    create schema {SCHEMA};
    create table {SCHEMA}.phases (phase text primary key, reached timestamptz default now(), plan jsonb not null);
"""


class Phase(IntEnum):
    """How far an import is."""

    SCHEMA = 1  # the target has roles and schema
    STARTED = 2  # the subscription runs, if there is one; its slot must never be made again
    COPIED = 3  # the target also has all that is not replicated
    VERIFIED = 4  # only the removal of the replication is left
    DONE = 5
    ABORTED = 6


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportPlan:
    """What was decided when the import began."""

    name: str  # of publication, slot and subscription
    source: str  # its system identifier and database
    replicated: list[str]  # quoted names of tables; the cut-over copies the others
    leave_out: list[str]
    dump_major: int  # of pg_dump, on which `schema_digest` depends
    schema_digest: str
    notes: list[str]


def render_phase(phase: Phase, plan: ImportPlan) -> str:
    """Return the statement that records a phase."""
    return f"insert into {SCHEMA}.phases (phase, plan) values ('{phase.name}', {sql.quote(json.dumps(asdict(plan)))});"


def read_record(target: Session) -> tuple[Phase, ImportPlan] | None:
    """Return the last phase and the plan, or None if no import has begun."""
    if column(target, f"select to_regclass('{SCHEMA}.phases')") == [None]:
        return None
    plans = {Phase[name]: plan for name, plan in target.execute(f"select phase, plan from {SCHEMA}.phases")}
    return max(plans), ImportPlan(**plans[max(plans)])


def read_copy_time(target: Session) -> str:
    """Return when the cut-over copied what is not replicated, for a message. It must have done so."""
    (reached,) = column(target, f"select reached from {SCHEMA}.phases where phase = %s", Phase.COPIED.name)
    return f"{reached:%Y-%m-%d %H:%M:%S %Z}"
