"""Engine-independent records of sessions and prepared transactions, and their arrangement into blocking trees."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

ACTIVE: Final = "active"
IDLE: Final = "idle"
IDLE_IN_TRANSACTION: Final = "idle in transaction"
LONGEST_STATEMENT: Final = 1024  # characters
type Key = tuple[str, int | str]  # an instance, and the ID of a session or of a prepared transaction


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientSession:
    """One session of one instance."""

    instance: str
    id: int  # PostgreSQL's process ID, or MySQL's connection ID
    user: str = ""
    database: str = ""
    client: str = ""
    application: str = ""
    state: str = ACTIVE
    wait: str = ""
    statement: str = ""  # the current one, or else the last one
    state_s: float = 0.0  # how long it has been in its state
    transaction_s: float | None = None  # None outside a transaction
    blocked_by: tuple[int, ...] = ()
    blocked_by_prepared: tuple[str, ...] = ()
    is_internal: bool = False  # it belongs to Borealis or to the server, and is never signalled
    token: str = ""  # differs between two sessions that have had the same ID

    @property
    def key(self) -> Key:
        """The instance and ID, which identify the session within a cluster."""
        return self.instance, self.id

    @property
    def blockers(self) -> list[Key]:
        """The keys of the sessions and prepared transactions that block this session."""
        names: tuple[int | str, ...] = (*self.blocked_by, *self.blocked_by_prepared)
        return [(self.instance, name) for name in names]

    def to_object(self) -> dict[str, Any]:
        """Return the session's entry in the JSON output of `borealis sessions`."""
        return {
            "instance": self.instance,
            "id": self.id,
            "user": self.user,
            "database": self.database,
            "client": self.client,
            "application": self.application,
            "state": self.state,
            "wait": self.wait,
            "statement": self.statement,
            "stateSeconds": self.state_s,
            "transactionSeconds": self.transaction_s,
            "blockedBy": list(self.blocked_by),
            "blockedByPrepared": list(self.blocked_by_prepared),
            "internal": self.is_internal,
        }


@dataclass(frozen=True, slots=True, kw_only=True)
class PreparedTransaction:
    """A transaction that is prepared for two-phase commit. MySQL reports only its `gid`."""

    instance: str
    gid: str
    user: str = ""
    database: str = ""
    age_s: float | None = None

    @property
    def key(self) -> Key:
        """The instance and GID, which identify the transaction within a cluster."""
        return self.instance, self.gid

    def to_object(self) -> dict[str, Any]:
        """Return the transaction's entry in the JSON output of `borealis sessions`."""
        return {"gid": self.gid, "user": self.user, "database": self.database, "ageSeconds": self.age_s}


type Holder = ClientSession | PreparedTransaction


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterSessions:
    """The sessions and prepared transactions read from some or all instances of a DBCluster."""

    cluster: str
    sessions: Sequence[ClientSession] = ()
    prepared: Sequence[PreparedTransaction] = ()
    unreachable: Mapping[str, str] = field(default_factory=dict)  # the reason, by instance

    def to_object(self) -> dict[str, Any]:
        """Return the JSON of `borealis sessions`."""
        return {
            "name": self.cluster,
            "sessions": [each.to_object() for _, each in self.arrange() if isinstance(each, ClientSession)],
            "preparedTransactions": [each.to_object() for each in self.prepared],
            "unreachable": [{"instance": name, "message": why} for name, why in self.unreachable.items()],
        }

    def arrange(self) -> list[tuple[int, Holder]]:
        """Arrange sessions and prepared transactions into trees, with each waiter below one of its blockers.

        Return the trees as a flat list of (depth, entry) rows, starting with the largest tree.
        """
        by_age = sorted(self.sessions, key=lambda each: (each.state == IDLE, -(each.transaction_s or each.state_s)))
        entries: list[Holder] = [*self.prepared, *by_age]
        waiters = defaultdict[Key, list[Holder]](list)
        for session in by_age:
            for blocker in session.blockers:
                waiters[blocker].append(session)
        blocked = {waiter.key for each in entries for waiter in waiters[each.key]}
        placed = set[Key]()
        roots = sorted(entries, key=lambda each: each.key in blocked)  # in a deadlock, a blocked session is the root
        trees = [_grow_tree(root, waiters, placed) for root in roots if root.key not in placed]
        return [line for tree in sorted(trees, key=len, reverse=True) for line in tree]


def _grow_tree(root: Holder, waiters: Mapping[Key, list[Holder]], placed: set[Key]) -> list[tuple[int, Holder]]:
    """Return (depth, entry) rows for `root` and for all sessions that it blocks, directly or indirectly.

    `placed` tracks the entries that are already in a tree, so that none appears twice. The function is iterative,
    because a lock queue can have thousands of sessions.
    """
    placed.add(root.key)
    lines = list[tuple[int, Holder]]()
    pending = [(0, root)]
    while pending:
        depth, entry = pending.pop()
        lines.append((depth, entry))
        below = [each for each in waiters[entry.key] if each.key not in placed]
        placed.update(each.key for each in below)
        pending += [(depth + 1, each) for each in reversed(below)]
    return lines
