"""Applies Database and DatabaseRole resources in dependency order. A failure of one does not prevent the others."""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Protocol

from borealis_engine.contract.declared import DROPPED, NO_DATABASE, RENAMED, REWOUND, DeclaredDatabase, DeclaredRole
from borealis_engine.contract.status import DatabaseSpec
from borealis_engine.service.host.errors import SpecInvalid


class Catalog(Protocol):
    """Applies Database and DatabaseRole resources on a writer. No method writes if the server already matches them.

    SpecInvalid names the field and the remedy. No method drops anything that such a resource did not create or adopt.

    A database that has existed for a resource is never recreated for it, because applications would write to the empty
    one. Neither is a role that was renamed. The server keeps that record, so a backtrack or a restore rewinds it too.
    """

    async def keep_database(self, database: DeclaredDatabase) -> None:
        """Create the database of a Database resource, or take over an existing one if `spec.adopt` is set."""

    async def keep_role(self, role: DeclaredRole) -> None:
        """Create or adopt the role of a DatabaseRole, and set its password and privileges.

        Revoke only privileges that were granted for the DatabaseRole, and not those that users granted by SQL.
        """

    async def drop_role(self, name: str) -> None:
        """Drop a role, but nothing that it owns."""

    async def drop_database(self, name: str) -> None:
        """Drop a database."""


async def apply_declared(catalog: Catalog, spec: DatabaseSpec) -> dict[str, str]:
    """Apply all Database and DatabaseRole resources in `spec`.

    Return a mapping from the digest of each resource's settings to its error message, which is empty on success.
    """
    steps: dict[str, Callable[[], Awaitable[None]]] = {}
    for database in spec.databases:
        drop = partial(catalog.drop_database, database.name)
        keep = partial(catalog.keep_database, database)
        steps[database.digest] = drop if database.drop else keep
    for role in spec.roles:
        steps[role.digest] = partial(catalog.drop_role, role.name) if role.drop else partial(catalog.keep_role, role)
    problems = {digest: await _attempt(step) for digest, step in steps.items()}
    for role in spec.roles:  # retry: a role may be a member of one that was created after it
        if problems[role.digest] and role.member_of:
            problems[role.digest] = await _attempt(steps[role.digest])
    declared = {
        NO_DATABASE.format(each.name): f"spec.grants: there is no database {each.name}; see the status of its Database"
        for each in spec.databases
        if not each.drop
    }
    return {digest: declared.get(problem, problem) for digest, problem in problems.items()}


def describe_renamed(kind: str, name: str, new_name: str, remedy: str) -> SpecInvalid:
    """Build the error for a database or role that exists under another name. `remedy` renames it back."""
    return SpecInvalid(
        f"{RENAMED}{kind} {name} is now named {new_name}, and is not recreated. To undo that, {remedy}. To keep "
        "the new name, declare it with spec.adopt, and delete this object with spec.deletionPolicy Retain"
    )


def describe_dropped(name: str) -> SpecInvalid:
    """Build the error for a database that no longer exists. The operator adds the commands that restore it."""
    return SpecInvalid(f"{DROPPED}database {name} no longer exists, and is not recreated")


def refuse_rewound(declared: DeclaredDatabase | DeclaredRole) -> None:
    """Raise SpecInvalid if a missing database or role may have the name again that it had before its adoption."""
    if declared.adopt and declared.is_rewound:
        kind = "role" if isinstance(declared, DeclaredRole) else "database"
        raise SpecInvalid(
            f"{REWOUND}{kind} {declared.name} does not exist since the backtrack. It is not created, because it may "
            "have had another name at that time. If so, rename it again. For a new one, delete this object and "
            "create it again"
        )


async def _attempt(step: Callable[[], Awaitable[None]]) -> str:
    try:
        await step()
    except SpecInvalid as error:
        return str(error)[:1000]
    return ""
