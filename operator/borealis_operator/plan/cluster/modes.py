"""The modes of a reconcile pass, such as serving, paused or shutting down.

A mode determines which kinds of pods should run, and so which planning steps apply. `mode_choice` selects the mode.

See docs/design/operator.md#modes.
"""

from dataclasses import dataclass
from enum import Flag, auto
from typing import Final

from borealis_operator.plan.actions import Action
from borealis_operator.plan.lifecycle.agenda import OperationRequest
from borealis_operator.plan.serverless.activity import Activity
from borealis_operator.plan.serverless.pause import Pause


class Need(Flag):
    """A kind of pod that a planning step depends on.

    The step runs only in cluster modes in which such pods are supposed to run, whether or not they are actually up.
    """

    NOTHING = 0
    NO_PAUSE = auto()  # a pause leaves the endpoints and the statuses of other objects as they were
    STORAGE = auto()
    MATERIALIZER = auto()
    GATEWAY = auto()
    SERVERS = auto()  # the instances' database servers, which are standbys during a pause
    WRITER = auto()  # in a secondary, the readers


EVERYTHING: Final = ~Need.NOTHING


@dataclass(frozen=True, slots=True, kw_only=True)
class Deferred:
    """A mode in which the reconcile pass does nothing, and is repeated after `delay` seconds."""

    delay: float  # seconds until the next pass


@dataclass(frozen=True, slots=True, kw_only=True)
class SteadyMode:
    """A lasting state of a cluster, such as serving or paused, which selects the steps of a reconcile pass.

    `provides` lists the kinds of pods that should run. A step is executed if it needs no others.
    """

    provides: Need
    idle: frozenset[str] = frozenset()  # components that serve no clients, and so have no disruption budget
    ends: frozenset[str] = frozenset()  # components whose pods are deleted


@dataclass(frozen=True, slots=True, kw_only=True)
class Serving(SteadyMode):
    """The normal mode: the cluster is serving clients, or is starting up to do so."""

    provides: Need = EVERYTHING
    activity: Activity | None = None  # why a serverless cluster does not pause; None: it may


@dataclass(frozen=True, slots=True, kw_only=True)
class ComparingDisks(SteadyMode):
    """The mode of a cluster whose disks were restored from copies, while the operator compares their logs.

    Only storage nodes run, until it is known which of them have the newest data and may vote for the first writer.
    """

    provides: Need = Need.NO_PAUSE | Need.STORAGE


@dataclass(frozen=True, slots=True, kw_only=True)
class Paused(SteadyMode):
    """The writer of a serverless cluster has paused."""

    pause: Pause


@dataclass(frozen=True, slots=True, kw_only=True)
class ShuttingDown(SteadyMode):
    """The cluster is being stopped or deleted, or is stopped."""

    operation: OperationRequest


type Steady = Serving | ComparingDisks | Paused | ShuttingDown


@dataclass(frozen=True, slots=True, kw_only=True)
class Transition:
    """The mode of a reconcile pass that executes only `writes`, such as recording a new major version.

    These writes make the observed cluster state obsolete, so all other work is left to the next pass.
    """

    writes: tuple[Action, ...]
    # Used if the writes are rejected, so that they cannot block a failover
    fallback: Steady | Deferred | ChangingVersion


class Adopting(Transition):
    """The mode of a reconcile pass that only takes over existing storage for this DBCluster.

    That is either the volume of an earlier DBCluster, or disks that were restored from copies.
    """


class ChangingVersion(Transition):
    """The mode of a reconcile pass that only records a new major version, or deletes pods of another version."""


type Mode = Deferred | Adopting | ChangingVersion | Steady
