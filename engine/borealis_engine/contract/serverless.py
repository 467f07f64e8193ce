"""The requests and statuses exchanged between the operator and serverless instances.

See docs/design/instances.md#pause-and-resume.
"""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from borealis_engine.contract.formats import JsonValue

ENV_SERVERLESS: Final = "BOREALIS_SERVERLESS"  # CapacityRange as JSON; the agent then accepts the clients' connections
PAUSE: Final = "/pause"  # a control path of an instance. PUT PauseOrder -> 202, or 409 if it is no longer idle
# The proxy sends this to a paused writer's database port, where a connection without data counts as a health probe.
# No startup packet of PostgreSQL begins with this byte.
WAKE_UP: Final = b"\xff"
UNIT_BYTES: Final = 2 << 30  # of memory in one unit of capacity
UNIT_CPUS: Final = 0.25
STEP: Final = 0.5  # the capacity increment, and also the minimum capacity of a running instance


@dataclass(frozen=True, slots=True, kw_only=True)
class CapacityRange(JsonValue):
    """The capacity bounds of a running instance. Both are 0 if it has a fixed instance class."""

    least: float = 0.0
    most: float = 0.0


class PauseState(StrEnum):
    """The pause state of a serverless instance. New connections wait in all states except ACTIVE and PREPARING."""

    ACTIVE = "active"
    PREPARING = "preparing"  # a writer vacuums; a new connection cancels the pause
    PAUSED = "paused"  # a fresh standby is ready to be promoted
    DEEP = "deep"  # no server runs, so the storage nodes may stop
    RESUMING = "resuming"

    @property
    def holds_clients(self) -> bool:
        """Whether a serverless instance in this state makes new client connections wait."""
        return self not in (PauseState.ACTIVE, PauseState.PREPARING)


@dataclass(frozen=True, slots=True, kw_only=True)
class PauseOrder(JsonValue):
    """Asks a serverless instance to pause or resume, by naming the state that it should enter.

    A request to resume (the state ACTIVE) also means that another instance is the writer, so the recipient must not
    start an election.
    """

    state: PauseState
    idle_since: float = 0.0  # a pause begins only if this still equals `idle_since` in the instance's status
    epoch: int = 0  # of the paused writer. After a deep pause, a reader serves only in a later one


@dataclass(frozen=True, slots=True, kw_only=True)
class PausedWriter(JsonValue):
    """The state that a writer recorded when it paused."""

    epoch: int
    lsn: int  # at or after the last commit of a client
    database: str  # `InstanceStatus.database`


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerlessStatus(JsonValue):
    """The state of one instance of a serverless cluster."""

    state: PauseState = PauseState.ACTIVE
    idle_since: float = 0.0  # when its last session ended or it resumed, in seconds since 1970; 0 while it has one
    clients: tuple[str, ...] = ()  # some addresses from which its last sessions came
    blocker: str = ""  # why its database cannot pause; empty if nothing is known
    capacity: float = 0.0  # the capacity that its load requires; 0 if it has a fixed instance class
    writer: PausedWriter | None = None  # set while it holds clients and is to be the writer again
