"""What the operator, the writer and the upgrader tell each other about a change of the major version (decision 114)."""

from dataclasses import dataclass, field
from enum import StrEnum

from borealis_engine.contract.formats import JsonValue
from borealis_engine.contract.settings import Settings


@dataclass(frozen=True, slots=True, kw_only=True)
class DataVersion(JsonValue):
    """The major version of a volume's data, as an instance has found it. The report of the highest epoch holds."""

    major: str
    epoch: int = 0  # the last one of the volume's history; 0: this is the version of a new volume's source
    left_lsn: int = 0  # end of the log before the last branch; 0 if there is none
    left_at: float = 0.0  # when that branch began, in seconds since 1970


@dataclass(frozen=True, slots=True, kw_only=True)
class UpgraderTask(JsonValue):
    """The work of one upgrader, which has the programs of the version that the volume is to have."""

    name: str  # of the branch in the volume's history
    source: str = ""  # the major version to upgrade from; empty for a backtrack across an upgrade
    point: str = ""  # of that backtrack
    master_username: str = ""
    settings: Settings = field(default_factory=Settings)  # the parameters and extensions with which it has to start
    audited: bool = False  # the cluster keeps an audit log of statements


class UpgraderStage(StrEnum):
    """How far an upgrader has come."""

    PREPARING = "preparing"  # it rehearses the upgrade, or restores the point; the writer serves
    READY = "ready"
    SWITCHING = "switching"  # it leads the volume
    DONE = "done"
    FAILED = "failed"  # the database is as it was, and the upgrader does not try again


@dataclass(frozen=True, slots=True, kw_only=True)
class UpgraderStatus(JsonValue):
    """State of an upgrader."""

    attempt: str  # another one whenever it begins to prepare
    stage: UpgraderStage
    message: str = ""  # the present step
    obstacles: tuple[str, ...] = ()  # why it has failed, each with its remedy
    notes: tuple[str, ...] = ()  # what the user has to do after the upgrade
    rehearsed_s: float = 0.0  # how long the steps took that a cut-over repeats


@dataclass(frozen=True, slots=True, kw_only=True)
class DepartureRequest(JsonValue):
    """Asks the writer to make way for an upgrader."""

    attempt: str  # of that upgrader
    drains: bool  # the consumers of replication slots have to confirm every commit first
    rehearses: bool = False  # the writer stays, and answers with a DrainRehearsal; only for `Level.SAFEGUARDS`


@dataclass(frozen=True, slots=True, kw_only=True)
class DrainRehearsal(JsonValue):
    """Whether the consumers of a writer's slots would let it depart."""

    attempt: str
    epoch: int  # of the writer that was asked
    done: bool = False
    seconds: float = 0.0  # that the slowest consumer takes to confirm a commit
    fault: str = ""  # why a departure would fail


@dataclass(frozen=True, slots=True, kw_only=True)
class DepartureStatus(JsonValue):
    """The answer to a DepartureRequest. It outlives the leadership."""

    attempt: str
    epoch: int  # of the writer that was asked
    done: bool = False  # the leadership has ended as it was asked
    fault: str = ""  # why the writer stays


@dataclass(frozen=True, slots=True, kw_only=True)
class CutoverRequest(JsonValue):
    """Asks an upgrader that is ready to lead the volume, and to change its version."""

    attempt: str
    epoch: int  # of the last writer; the upgrader gives up if a later one has written
