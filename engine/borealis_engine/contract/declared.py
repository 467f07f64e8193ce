"""The databases and roles that users declare by objects of the kinds Database and DatabaseRole.

The operator computes a digest of each declaration. The writer reports, per digest, whether the server matches it.

See docs/design/operator.md#declared-roles.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from borealis_engine.contract.formats import JsonValue

OWN_PREFIX: Final = "borealis_"  # of the roles that Borealis creates for itself
NOT_ADOPTED: Final = "spec.adopt: {} exists already; set spec.adopt to true to manage it, or choose another spec.name"
NO_DATABASE: Final = (
    "spec.grants: there is no database {}; declare it with a Database, or correct the name: it is the one in SQL, "
    "which has _ where the name of a Database has -"
)
# How the writer's report begins if a database or role has existed for its object, and is not recreated
RENAMED: Final = "spec.name: renamed with SQL: "
DROPPED: Final = "spec.name: dropped with SQL: "
REWOUND: Final = "spec.name: missing since a backtrack: "


class Access(StrEnum):
    """What a grant allows in one database, also for tables that are created later."""

    READ = "read"
    WRITE = "write"  # also changes rows
    OWNER = "owner"  # also creates, alters and drops objects


@dataclass(frozen=True, slots=True, kw_only=True)
class DeclaredDatabase(JsonValue):
    """A declared database. The locales and the collation apply only when it is created."""

    name: str
    uid: str = ""  # of its object; empty from an operator of 0.4.0
    digest: str = ""
    locale: str = ""
    icu_locale: str = ""
    collation: str = ""
    adopt: bool = False  # it may exist already
    declared_at: float = 0.0  # when its object was created, in seconds since 1970; 0 from an operator of 0.4.0
    is_rewound: bool = False  # set by the writer: the cluster was backtracked since then
    drop: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class DeclaredRole(JsonValue):
    """A declared login role."""

    name: str
    uid: str = ""  # as for a database
    digest: str = ""
    password: str = field(default="", repr=False)
    connection_limit: int = 0  # 0: unlimited
    member_of: tuple[str, ...] = ()
    grants: Mapping[str, Access] = field(default_factory=dict)  # by database
    adopt: bool = False  # it may exist already
    declared_at: float = 0.0  # these two as for a database
    is_rewound: bool = False
    drop: bool = False
