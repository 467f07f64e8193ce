"""What an SQL engine reports to the agent."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, StrEnum, auto
from typing import NamedTuple, Self

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.instance.images.replay_rate import ReplayEffort


class Wait(Enum):
    """What a replica's log replay is waiting for, such as more log or a conflicting query."""

    LOG = auto()
    QUERY = auto()  # a query on this replica, which the engine cancels after a bounded time
    WORK = auto()  # a long transaction or statement, which the replica repeats
    OTHER = auto()  # something else, or nothing


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplayProgress:
    """How far a replica has received and replayed the volume's log. Positions are 0 while unknown."""

    receive: Lsn
    replay: Lsn
    epoch: Epoch  # whose log the server receives, or received last; 0 until it has asked for log
    connected: bool  # the server is connected to its feed
    wait: Wait = Wait.OTHER  # needs to be known only while replay stands still below the durable LSN
    effort: ReplayEffort | None = None  # None unless the server's purpose is IMAGES
    # Replay time that every new replica would spend again, however short the log: for long statements, or an upgrade
    repeated_s: float = 0.0
    # Only a logical log can fail to apply, or make a replica diverge. `InstanceStatus` describes these three fields
    error: str = ""
    differing: tuple[str, ...] = ()
    compared_at: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Vetted:
    """A user's parameters, divided into accepted and refused ones."""

    accepted: Mapping[str, str] = field(default_factory=dict)
    refused: Mapping[str, str] = field(default_factory=dict)  # name -> reason


@dataclass(frozen=True, slots=True, kw_only=True)
class ParameterReport:
    """The configured parameters that are not in effect on a running server."""

    refused: Mapping[str, str]  # name -> reason
    pending: tuple[str, ...]  # these need a restart


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplayLimits:
    """Parameters that a replica must set at least as high as the writer, such as max_connections. PostgreSQL only."""

    running: Mapping[str, int] = field(default_factory=dict)
    wanted: Mapping[str, int] = field(default_factory=dict)  # by the user's parameters, or by default
    needed: Mapping[str, int] = field(default_factory=dict)  # by the log at the present position of replay
    # The highest values that the log has needed since the page image. Replay cannot continue with lower ones
    highest: Mapping[str, int] = field(default_factory=dict)

    @property
    def lacking(self) -> dict[str, int]:
        """Return the settings, such as max_connections, that are too low for replay, with the required values."""
        return {name: value for name, value in self.highest.items() if value > self.running[name]}

    @property
    def excess(self) -> tuple[str, ...]:
        """Return the settings, such as max_connections, whose running value is higher than the user has requested."""
        return tuple(name for name, value in self.running.items() if value > self.wanted[name])


class SessionState(StrEnum):
    """The state of a client's session. The values are labels of the metric borealis_instance_connections."""

    ACTIVE = "active"
    IDLE = "idle"
    IDLE_IN_TRANSACTION = "idle_in_transaction"
    IDLE_IN_ABORTED_TRANSACTION = "idle_in_aborted_transaction"
    OTHER = "other"


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionCounts:
    """The sessions of a server's clients at one moment, without the agent's own."""

    by_state: Mapping[SessionState, int] = field(default_factory=dict)
    commits_waiting: int = 0  # sessions whose commit waits for the volume


class ActiveSession(NamedTuple):
    """A session that runs a statement at one moment. A name is empty if the session has none."""

    wait: str  # the engine's word for what the session does, or waits for
    user: str
    database: str
    statement: bytes  # its beginning, with literals, in any encoding: only for `SqlEngine.hide_literals`

    @classmethod
    def decode(cls, wait: str, user: bytes, database: bytes, statement: bytes) -> Self:
        """Build a session from names in any encoding. Invalid UTF-8 bytes are backslash-escaped."""
        return cls(wait, user.decode(errors="backslashreplace"), database.decode(errors="backslashreplace"), statement)
