"""The actions that a pass can plan, as plain values. `execute.executor` executes them in order.

No action relies on a later one, so the next pass can continue if a pass fails between any two actions.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from borealis_engine.contract.proxy import ProxySettings
from borealis_engine.contract.serverless import PauseOrder
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import BacktrackRequest, DatabaseSpec, ResyncRequest, Turn
from borealis_engine.contract.topology import Topology
from borealis_engine.contract.upgrade import CutoverRequest, DepartureRequest
from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.api.cluster import Cluster
from borealis_operator.api.fields import Manifest
from borealis_operator.api.tls.authorities import Authorities
from borealis_operator.api.tls.spec import TlsSpec
from borealis_operator.plan.facts import Pod


@dataclass(frozen=True, slots=True, kw_only=True)
class Create:
    """Create a Kubernetes object that must not exist yet."""

    manifest: Manifest
    fallback: Manifest | None = None  # created instead if the API server refuses it; the refusal is still reported


@dataclass(frozen=True, slots=True, kw_only=True)
class Apply:
    """Set the manifest's fields with server-side apply."""

    manifest: Manifest


@dataclass(frozen=True, slots=True, kw_only=True)
class Replace:
    """Replace a Kubernetes object, but only if it still has the manifest's resourceVersion (compare-and-swap)."""

    manifest: Manifest


@dataclass(frozen=True, slots=True, kw_only=True)
class Patch:
    """Merge a change into an object, or into its status."""

    kind: str
    name: str
    body: Manifest
    status: bool = False
    optional: bool = False  # a rejection is only logged; a later pass retries


@dataclass(frozen=True, slots=True, kw_only=True)
class Delete:
    """Delete the object of that uid; nothing happens if it is gone already."""

    kind: str
    name: str
    uid: str


@dataclass(frozen=True, slots=True, kw_only=True)
class MakeCertificates:
    """Issue the TLS certificates for the pod `roles`. The cluster's CA is created first if there is none."""

    cluster: Cluster
    roles: tuple[str, ...]
    hosts: tuple[str, ...]  # for which the server's certificate is valid
    authorities: Authorities
    spec: TlsSpec  # with the effective lifetimes
    changed_at: int  # see `Leaf`
    live: Mapping[str, Manifest] = field(repr=False)  # the Secrets that it may replace, by name


@dataclass(frozen=True, slots=True, kw_only=True)
class MakeSuccessor:
    """Create the next certificate authority. It is trusted alongside the current ones, but signs nothing yet."""

    cluster: Cluster
    authorities: Authorities
    lifetime_s: float
    live: Manifest | None = field(repr=False)  # their Secret


@dataclass(frozen=True, slots=True, kw_only=True)
class MakeGatewayCertificate:
    """Create the Secret with the gateway's key and self-signed certificate."""

    cluster: Cluster


@dataclass(frozen=True, slots=True, kw_only=True)
class MakeMaster:
    """Make the master user's Secret with a random password."""

    cluster: Cluster


@dataclass(frozen=True, slots=True, kw_only=True)
class Announce:
    """Post an event on the DBCluster."""

    reason: str
    message: str
    warning: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class PushVolume:
    """Send the volume configuration to a pod."""

    pod: Pod
    config: VolumeConfig


@dataclass(frozen=True, slots=True, kw_only=True)
class SetClaim:
    """Send a storage node the size of its PVC, or an instance the size limit of its emptyDir."""

    pod: Pod
    size: int
    frees_orphans: bool = False  # see `Claim`


@dataclass(frozen=True, slots=True, kw_only=True)
class AskPromotion:
    """Ask a pod to become the writer."""

    pod: Pod
    succeeds: int = 0  # as in `PromotionRequest`
    predecessor: str = ""  # likewise


@dataclass(frozen=True, slots=True, kw_only=True)
class AskResignation:
    """Ask the writer to stop its server and give up its epoch."""

    pod: Pod
    successor: str  # as in `ResignationRequest`


@dataclass(frozen=True, slots=True, kw_only=True)
class AskBacktrack:
    """Ask an instance to perform a backtrack, which returns the database to an earlier point.

    The instance is the writer or, if there is none, a replica that has stopped at a log record that it cannot replay.
    """

    pod: Pod
    request: BacktrackRequest


@dataclass(frozen=True, slots=True, kw_only=True)
class AskResync:
    """Ask the writer to resynchronize the replicas by publishing its own data files as a new page image."""

    pod: Pod
    request: ResyncRequest


@dataclass(frozen=True, slots=True, kw_only=True)
class AskDeparture:
    """Ask the writer to stop for a major upgrade, or to do a dry run.

    The dry run tests whether the consumers of the writer's logical replication slots would catch up before it stops.
    """

    pod: Pod
    request: DepartureRequest


@dataclass(frozen=True, slots=True, kw_only=True)
class AskCutover:
    """Ask an upgrader to become the volume's leader and switch it to the new major version."""

    pod: Pod
    request: CutoverRequest


@dataclass(frozen=True, slots=True, kw_only=True)
class AskFinalBackup:
    """Ask a materializer to fence every writer, and to copy the log up to its end into the backup."""

    pod: Pod


@dataclass(frozen=True, slots=True, kw_only=True)
class SetDatabase:
    """Ask the writer to apply the roles, the master password, the initial database and the extensions."""

    pod: Pod
    database: DatabaseSpec


@dataclass(frozen=True, slots=True, kw_only=True)
class SetSettings:
    """Send the server parameters to several instances concurrently. They apply those that need no restart."""

    pods: tuple[Pod, ...]
    settings: Settings


@dataclass(frozen=True, slots=True, kw_only=True)
class SetProxySettings:
    """Send a pod of the proxy its settings."""

    pod: Pod
    settings: ProxySettings


@dataclass(frozen=True, slots=True, kw_only=True)
class AskPause:
    """Ask an instance of a serverless cluster to pause, or to resume."""

    pod: Pod
    order: PauseOrder


@dataclass(frozen=True, slots=True, kw_only=True)
class Resize:
    """Resize a running instance pod in place. A rejection is recorded in a pod annotation and is not an error."""

    pod: str
    requests: Mapping[str, str]
    refused: str  # the current value of that annotation


@dataclass(frozen=True, slots=True, kw_only=True)
class SetTurns:
    """Tell several instances whether and when they may start a failover election without the operator."""

    turns: tuple[tuple[Pod, Turn], ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class SetTopologies:
    """Send several instances the list of the cluster's serving instances."""

    topologies: tuple[tuple[Pod, Topology], ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class InOrder:
    """A sequence of actions in which each depends on the previous one, such as a change and the Event about it.

    If the API server rejects one, the executor skips the rest.
    """

    parts: tuple[Action, ...]


type Action = (
    Create
    | Apply
    | Replace
    | Patch
    | Delete
    | MakeCertificates
    | MakeSuccessor
    | MakeGatewayCertificate
    | MakeMaster
    | Announce
    | PushVolume
    | SetClaim
    | AskPromotion
    | AskResignation
    | AskBacktrack
    | AskResync
    | AskDeparture
    | AskCutover
    | AskFinalBackup
    | AskPause
    | Resize
    | SetDatabase
    | SetSettings
    | SetProxySettings
    | SetTurns
    | SetTopologies
    | InOrder
)
