"""Maintains the role memberships that a DatabaseRole's `spec.grants` and `spec.memberOf` require.

Invariant: Borealis tracks each membership that it has granted until PostgreSQL's catalog shows that it is revoked.
"""

from borealis_engine.contract.declared import Access, DeclaredRole
from borealis_engine.engines.postgres.sql.declared import memberships, owners, records
from borealis_engine.engines.postgres.sql.declared.master import OWNING_PREFIX, MasterSession, name_group
from borealis_engine.service.host.errors import SpecInvalid


async def join(home: MasterSession, name: str, group: str, field: str) -> None:
    """Make role `name` a member of role `group`, and record that its DatabaseRole has granted the membership.

    The membership is recorded even if it already existed, so that removing it from the DatabaseRole later revokes it.
    `home` is the SQL session to use, and `field` the spec field that an error names.
    """
    granted = await records.read_granted(home.connection, name) or set()
    async with home.blaming(field), home.connection.transaction():
        await memberships.grant(home, name, group)
        if group not in granted:
            await records.note_granted(home.connection, name, {*granted, group})


async def list_undeclared(home: MasterSession, role: DeclaredRole) -> list[str]:
    """Return the group roles that Borealis has granted to a role, but that its DatabaseRole no longer asks for."""
    given = await records.read_granted(home.connection, role.name) or set()
    given |= await records.read_owning(home.connection, role.name)
    for database, access in role.grants.items():
        if access is not Access.OWNER and await _was_made_owner(home, role.name, _name_owning(database)):
            given.add(_name_owning(database))
    wanted = {*role.member_of, *(name_group(database, access) for database, access in role.grants.items())}
    return sorted(given - wanted)


async def leave(home: MasterSession, name: str, group: str) -> None:
    """Revoke role `name`'s membership in role `group`, which its DatabaseRole had granted.

    If `group` is the role that owns a database, also transfer the leaving role's objects there to `group`.
    """
    granted = await records.read_granted(home.connection, name) or set()
    is_owning = group.startswith(OWNING_PREFIX)
    field = "spec.grants" if group.startswith(tuple(name_group("", access) for access in Access)) else "spec.memberOf"
    async with home.blaming(field):
        if not is_owning:
            await memberships.revoke(home, name, group, field)
        elif group in granted or await _was_made_owner(home, name, group):
            await owners.dismiss(home, name, group)
        if group in granted:
            await records.note_granted(home.connection, name, granted - {group})
        if is_owning and not await memberships.list_grantors(home, name, group):
            await owners.surrender_objects(home, name, group, field)


async def refuse_excess(home: MasterSession, name: str, database: str, access: Access) -> None:
    """Raise SpecInvalid if role `name` has more access to a database than its DatabaseRole specifies (`access`).

    Only direct membership in the group roles of the higher access levels is checked.
    """
    levels = list(Access)
    for higher in levels[levels.index(access) + 1 :]:
        group = name_group(database, higher)
        if not await memberships.list_grantors(home, name, group):
            continue
        if higher is Access.OWNER:  # so that its objects are transferred after the user has revoked the membership
            await records.note_owning(home.connection, name, group)
        raise SpecInvalid(
            f"spec.grants: role {name} has the access {higher} to database {database} by a membership that was not "
            f'declared; declare that access, or run REVOKE "{group}" FROM "{name}"'
        )


async def _was_made_owner(home: MasterSession, name: str, group: str) -> bool:
    """Return whether role `name` is a member of `group` because it owned a database that was transferred to `group`.

    Borealis 0.3.0 did not record this, so a per-database `role` setting of the role is accepted as evidence too.
    """
    is_recorded = await records.is_former_owner(home.connection, name, group)
    return is_recorded or bool(await owners.list_assuming(home, name, group))


def _name_owning(database: str) -> str:
    return name_group(database, Access.OWNER)
