"""A global database: clusters in several regions that share one log, which only the primary writes.

`GlobalConfig` is part of each volume's configuration. A gateway sends a `RegionReport` to the other gateways, and a
`GatewayStatus` to its operator.

See docs/design/regions.md#regions.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from borealis_engine.contract.formats import JsonValue
from borealis_engine.contract.operations import Operation

MAX_SECONDARIES: Final = 5
GATEWAY_PROGRAM: Final = "borealis-gateway"
REGION: Final = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")  # a region's name
_ADDRESS: Final = re.compile(r"(?:[A-Za-z0-9][-A-Za-z0-9.]*|\[[0-9A-Fa-f:.]+\]):([0-9]{1,5})")


def is_address(text: str) -> bool:
    """Return whether `text` is a host with a port, as a peer's address must be."""
    found = _ADDRESS.fullmatch(text)
    return found is not None and 0 < int(found[1]) < 1 << 16


class UnfitReason(StrEnum):
    """Why a secondary region cannot become the primary of its global database."""

    STORAGE_FULL = "StorageFull"
    NO_QUORUM = "NoQuorum"
    NO_SUCCESSOR = "NoSuccessor"
    NOT_SEEDED = "NotSeeded"
    STOPPING = "Stopping"
    DELETING = "Deleting"
    FINAL_BACKUP = "FinalBackup"  # it is being deleted, but still needs the primary's log


# Do not reword these: operators and gateways of release 0.2.0 send the message without its code
UNFIT_MESSAGES: Final[Mapping[str, str]] = {
    UnfitReason.STORAGE_FULL: "its storage nodes are full; see its condition StorageSpace",
    UnfitReason.NO_QUORUM: "fewer than 4 of its storage nodes work; see its condition StorageHealthy",
    UnfitReason.NO_SUCCESSOR: "it has no reader that serves and could become the writer; see `borealis status` there",
    UnfitReason.NOT_SEEDED: "it has no copy of the database yet; see its condition GlobalReplication",
    UnfitReason.STOPPING: "its spec.stopped is true",
    UnfitReason.DELETING: "it is being deleted",
    UnfitReason.FINAL_BACKUP: "it is being deleted, and its backup needs the last commits",
}


def read_unfit_reason(region: GlobalConfig | RegionReport | None) -> str:
    """Return why a region cannot become the primary, as an `UnfitReason`; empty if it can, or the reason is unknown.

    Older releases send only the message, from which the code is derived.
    """
    if region is None or not region.unfit:
        return ""
    return region.unfit_reason or next((code for code, text in UNFIT_MESSAGES.items() if text == region.unfit), "")


@dataclass(frozen=True, slots=True, kw_only=True)
class Mandate(JsonValue):
    """The authorization of one region to be the primary and accept writes.

    Each cluster remembers the highest-ranking mandate that it has seen.
    """

    failovers: int = 0  # compared first, so a failover outranks any decision of a partitioned region
    term: int = 0  # of the request that granted it; 0: a new secondary has seen none yet
    primary: str = ""  # name of the region

    @property
    def rank(self) -> tuple[int, int, str]:
        """The sort key by which all regions agree on which of two competing claims to be the primary wins."""
        return self.failovers, self.term, self.primary


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerRegion(JsonValue):
    """Another region of the global database."""

    name: str
    address: str  # host:port of its gateway
    certificate: str  # PEM; the gateway must present one of these certificates


@dataclass(frozen=True, slots=True, kw_only=True)
class Handover(JsonValue):
    """A region switchover in progress: the primary has stopped writing, and waits for `to` to replicate its log."""

    to: str  # empty: the primary is being deleted, and waits for all regions without giving the mandate away
    generation: int  # the first generation of the volume's configuration under which no writer is elected
    since: float  # seconds since 1970


@dataclass(frozen=True, slots=True, kw_only=True)
class GlobalConfig(JsonValue):
    """A cluster's role and peers in a global database.

    A change of role, a switchover between regions (`handover`) or a rebuild of the volume increments the generation of
    the volume's configuration.
    """

    region: str
    mandate: Mandate = Mandate()
    heeded: int = 0  # the highest term that this cluster has acted on
    handover: Handover | None = None
    seeded: bool = False  # instances can start: the volume has an image of the database, or may create it
    peers: tuple[PeerRegion, ...] = ()
    max_rpo: float = 0.0  # seconds by which all secondaries may lag before commits wait; 0: they never wait
    gateway: str = ""  # address of the gateway's pod
    unfit: str = ""  # why this secondary could not write if it took over; empty if it could
    unfit_reason: str = ""  # the same as an `UnfitReason`
    operation: str = ""  # `status.operation.kind` of the cluster
    granting: bool = False  # it has given the mandate away, and no other region has confirmed that yet
    announced: float = 0.0  # when `unfit_reason` became `DELETING`, in seconds since 1970; 0 before that
    deleted_peers: tuple[str, ...] = ()  # regions whose last report announced their deletion
    rebuilds: int = 0  # how often the volume has been recreated. A running process never adopts another value
    rebuilt_after: int = 0  # the highest epoch before the last rebuild
    keep: Mapping[str, int] = field(default_factory=dict, hash=False)  # LSN by Snapshot that has to outlive a rebuild

    @property
    def writes(self) -> bool:
        """Whether this region may run a writer. If not, its gateway is the volume's leader in place of a writer."""
        return self.mandate.primary == self.region and self.seeded and self.handover is None

    @property
    def drains(self) -> bool:
        """Whether this primary is being deleted: writes have stopped, and other regions fetch its remaining log."""
        return self.handover is not None and not self.handover.to

    def find_peer(self, name: str) -> PeerRegion | None:
        """Return the other region of the global database that has this name; None if there is none."""
        return next((peer for peer in self.peers if peer.name == name), None)


@dataclass(frozen=True, slots=True, kw_only=True)
class Tip(JsonValue):
    """Identifies the content of a transaction log, so that regions can compare their logs.

    It consists of the end LSN, and the timeline and salt (random bytes unique to a writer's epoch) under which the last
    byte was written.
    """

    timeline: int = 0
    salt: str = ""
    end: int = 0  # 0: there is no log

    def matches(self, other: Tip) -> bool:
        """Return whether both tips identify the same log.

        A missing salt matches any salt, because storage nodes of release 0.1.0 dropped salts. That release had no
        regions, so the timeline alone identifies its writers.
        """
        same_salt = self.salt == other.salt or not (self.salt and other.salt)
        return (self.timeline, self.end) == (other.timeline, other.end) and same_salt


class RelayState(StrEnum):
    """The replication state of a region's gateway."""

    PRIMARY = "primary"  # a writer leads the volume, so the gateway does not
    HOLDING = "holding"  # it leads and appends nothing, for a switchover
    DISCONNECTED = "disconnected"  # it gets no log from the primary
    SEEDING = "seeding"  # it gets log, and copies the first image
    FOLLOWING = "following"
    OUTDATED = "outdated"  # the primary has dropped the log that is needed next, or has backtracked
    DIVERGED = "diverged"  # this volume may have commits that the primary lacks


@dataclass(frozen=True, slots=True, kw_only=True)
class RegionReport(JsonValue):
    """The state of a region, as its gateway reports it to the other regions."""

    region: str
    mandate: Mandate
    state: RelayState
    engine: str
    major: str
    encrypted: bool
    architecture: str = ""  # of the gateway's processor
    system_identifier: int = 0  # of the database; 0 while the volume is empty
    tip: Tip = Tip()  # of the log that is durable there
    unfit: str = ""  # these three are copied from `GlobalConfig`
    unfit_reason: str = ""
    operation: str = ""

    @property
    def drains(self) -> bool:
        """Whether the region has stopped writing because it is being deleted.

        An empty `operation` counts as a deletion, because gateways of release 0.2.0 do not send that field.
        """
        is_deleted = read_unfit_reason(self) == UnfitReason.DELETING and self.operation in ("", Operation.DELETE)
        return self.state is RelayState.HOLDING and is_deleted


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerStatus(JsonValue):
    """A gateway's view of another region. The lag is measured against the gateway's own volume."""

    name: str
    address: str = ""  # at which the gateway contacts the peer
    report: RegionReport | None = None  # the latest report; None if there is none, or it is for another database
    silent_s: float | None = None  # since the last report; None if this process has had none
    trouble: str = ""  # why the peer is unreachable, with field and remedy; empty if it is reachable
    lag_bytes: int | None = None
    lag_s: float | None = None
    reached: int = 0  # the peer has all complete records of this volume up to this LSN; 0: its log differs or is empty

    @property
    def unfit(self) -> str:
        """A message on why the peer could not become the primary; empty if it could, or is unreachable."""
        why = self.report.unfit if self.report and not self.trouble else ""
        return why and f"region {self.name} could not write: {why}"


@dataclass(frozen=True, slots=True, kw_only=True)
class GatewayStatus(JsonValue):
    """The replication status that a region's gateway reports to its operator.

    The lag is how far this region's volume was behind the primary region's volume at their last contact.
    """

    state: RelayState = RelayState.DISCONNECTED
    tip: Tip = Tip()
    elected_under: int = 0  # the generation under which its relay was elected; 0 unless the relay is the leader now
    seeded: bool = False  # it has found or published an image from which instances start
    lag_bytes: int | None = None
    lag_s: float | None = None
    silent_s: float | None = None  # since the primary last sent anything; None if it never has to this process
    peers: tuple[PeerStatus, ...] = ()
    asking: bool = False  # it still waits for the first report of a peer
    kept: Mapping[str, str] = field(default_factory=dict)  # name of the image, by Snapshot of `GlobalConfig.keep`
    message: str = ""  # progress, or why the gateway is not replicating

    @property
    def at_stake_s(self) -> float | None:
        """The seconds of commits that a failover to this region may lose now; None if that is not known."""
        return None if self.lag_s is None or self.silent_s is None else self.lag_s + self.silent_s

    def find_peer(self, name: str) -> PeerStatus | None:
        """Return the status of a peer; None if the gateway knows none of that name."""
        return next((peer for peer in self.peers if peer.name == name), None)
