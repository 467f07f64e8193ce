"""The parts of a DBCluster's status that describe its role in a global database."""

from dataclasses import dataclass
from enum import StrEnum


class RegionRole(StrEnum):
    """The value of `status.global.role`."""

    PRIMARY = "primary"
    SECONDARY = "secondary"


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerEntry:
    """The last known state of another region."""

    region: str = ""
    state: str = ""  # its own `status.global.state`, or `unreachable`
    operation: str = ""  # the kind of its operation
    message: str = ""  # why it is unreachable


@dataclass(frozen=True, slots=True, kw_only=True)
class GlobalState:
    """`status.global`: the cluster's role in a global database, and the state of the other regions.

    The fields `rebuilds` and `backup_uid` remain set after the cluster has left the global database.
    """

    region: str = ""
    role: str = ""  # a RegionRole; empty outside a global database
    primary: str = ""
    term: int = 0
    switching_to: str = ""
    state: str = ""
    address: str = ""
    certificate: str = ""
    gateway: str = ""  # the name of the gateway pod
    rebuilds: int = 0
    backup_uid: str = ""
    peers: tuple[PeerEntry, ...] = ()

    def find_peer(self, region: str) -> PeerEntry:
        """Return the entry of another region; an empty one if there is none."""
        return next((each for each in self.peers if each.region == region), PeerEntry())


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerLag:
    """How far a secondary is behind this primary. None means that a value is not known."""

    region: str = ""
    lag_seconds: float | None = None
    lag_bytes: int | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicationState:
    """`status.replication`: the replication lag between the regions of a global database.

    A secondary region reports its own lag. The primary region reports the lag of each secondary in `peers`.
    """

    lag_seconds: float | None = None
    lag_bytes: int | None = None
    last_contact: str = ""
    peers: tuple[PeerLag, ...] = ()

    def find_peer(self, region: str) -> PeerLag:
        """Return the lag of another region; an empty one if it is not known."""
        return next((each for each in self.peers if each.region == region), PeerLag())
