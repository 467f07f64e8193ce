"""Connects restored tables to live ones, by foreign keys, partitions and publications.

These statements lock live tables. Invariant: they run last, they acquire either all of their locks or none, and no
foreign key is validated while the locks are held.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

import psycopg

from borealis_manage.importing.postgres.servers import column
from borealis_manage.restoring.postgres.loader import ObjectLoader
from borealis_manage.restoring.postgres.sessions import try_statements
from borealis_manage.restoring.postgres.toc import DumpedObject
from borealis_manage.restoring.retries import LOCKS, retry_while_blocked

# Autovacuum yields its lock after deadlock_timeout. In a deadlock, this session is aborted before the application's
_SHORT_TIMEOUTS: Final = "set local lock_timeout = '500ms'; set local deadlock_timeout = '100ms'"
_KEY: Final = """
    select quote_ident(conname), pg_get_constraintdef(k.oid), conrelid::regclass::text, relkind = 'p'
    from pg_constraint k join pg_class c on c.oid = conrelid where k.oid = %s and convalidated
"""
_LEAVES: Final = "select relid::text from pg_partition_tree(to_regclass(%s)) where isleaf"


@dataclass(frozen=True, slots=True, kw_only=True)
class UncheckedKey:
    """A foreign key that was added as NOT VALID, and still has to be validated.

    For a partitioned table before PostgreSQL 18, it must be added to each partition separately.
    """

    entry: DumpedObject
    addition: str
    validations: Sequence[str]
    is_partitioned: bool


def link_objects(loader: ObjectLoader, entries: Sequence[DumpedObject]) -> list[UncheckedKey]:
    """Create the objects, such as foreign keys, that lock live tables. Call this last in the transaction.

    Return the foreign keys that were added as NOT VALID, for later validation.
    """
    for entry in entries:
        loader.borrow_owners(entry)
    keys = {entry.number: key for entry in entries if (key := _plan_key(loader, entry))}
    _create_briefly(loader, [replace(e, create=keys[e.number].addition) if e.number in keys else e for e in entries])
    return [key for number, key in keys.items() if number not in loader.failed]


def validate_keys(loader: ObjectLoader, keys: Sequence[UncheckedKey]) -> None:
    """Validate the NOT VALID foreign keys against existing rows, which blocks neither reads nor writes."""
    for key in keys:
        loader.show(f"validating {key.entry.title}")
        with loader.transaction():
            loader.borrow_owners(key.entry)
            if refusal := try_statements(loader.target, "set local lock_timeout = 0", *key.validations):
                loader.notes.append(f"{key.entry.title} is left as NOT VALID, and checks only new rows ({refusal})")
            elif key.is_partitioned:  # the parent adopts the keys of its partitions, without a scan
                _create_briefly(loader, [key.entry])


def _plan_key(loader: ObjectLoader, entry: DumpedObject) -> UncheckedKey | None:
    found = loader.past.execute(_KEY, (entry.oid,)).fetchone() if entry.kind == "FK CONSTRAINT" else None
    if found is None:
        return None
    name, definition, table, is_partitioned = found
    with loader.target.transaction(force_rollback=True):  # which releases the locks
        leaves = column(loader.target, _LEAVES, table) if is_partitioned else [table]
    return UncheckedKey(
        entry=entry,
        addition="".join(f"alter table {leaf} add constraint {name} {definition} not valid;" for leaf in leaves),
        validations=[f"alter table {leaf} validate constraint {name}" for leaf in leaves],
        is_partitioned=is_partitioned,
    )


def _create_briefly(loader: ObjectLoader, entries: Sequence[DumpedObject]) -> None:
    def attempt() -> bool:
        try:
            with loader.target.transaction():
                loader.target.execute(_SHORT_TIMEOUTS)
                for entry in entries:
                    if loader.failed.isdisjoint((entry.number, *entry.needs)) or entry.catalog:
                        loader.create(entry)
        except psycopg.errors.LockNotAvailable, psycopg.errors.DeadlockDetected:
            return False
        return True

    retry_while_blocked(attempt, LOCKS, loader.show)
