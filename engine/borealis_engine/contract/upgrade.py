"""The messages between the operator, the writer and the upgrader during a major upgrade.

See docs/design/upgrades.md#major-upgrades.
"""

from dataclasses import dataclass, field
from enum import StrEnum

from borealis_engine.contract.formats import JsonValue
from borealis_engine.contract.settings import Settings


@dataclass(frozen=True, slots=True, kw_only=True)
class DataVersion(JsonValue):
    """The database major version of a volume's data, as reported by an instance.

    If instances report different versions, the report with the highest epoch is the current one.
    """

    major: str
    epoch: int = 0  # the last one of the volume's history; 0: this is the version of a new volume's source
    left_lsn: int = 0  # end of the log before the last branch; 0 if there is none
    left_at: float = 0.0  # when that branch began, in seconds since 1970


@dataclass(frozen=True, slots=True, kw_only=True)
class UpgraderTask(JsonValue):
    """The change of major version that an upgrader pod must perform. The pod has the target version's binaries."""

    name: str  # of the branch in the volume's history; that of an upgrade begins with "upgrade:"
    source: str = ""  # the major version to upgrade from; empty for a backtrack across an upgrade
    point: str = ""  # of that backtrack
    master_username: str = ""
    settings: Settings = field(default_factory=Settings)  # the parameters and extensions with which it has to start
    audited: bool = False  # the cluster keeps an audit log of statements


class UpgraderStage(StrEnum):
    """The stages of the upgrader pod, which changes the major version of a cluster's database."""

    PREPARING = "preparing"  # a dry run of the upgrade, or a point-in-time recovery; the writer still serves
    READY = "ready"
    SWITCHING = "switching"  # the upgrader is the volume's leader
    DONE = "done"
    FAILED = "failed"  # the database is unchanged, and the upgrader does not retry


@dataclass(frozen=True, slots=True, kw_only=True)
class UpgraderStatus(JsonValue):
    """The status of the upgrader pod, which converts a cluster's data to another major version."""

    attempt: str  # changes each time the upgrader starts preparing
    stage: UpgraderStage
    message: str = ""  # the current step
    obstacles: tuple[str, ...] = ()  # why it has failed, each with its remedy
    notes: tuple[str, ...] = ()  # what the user has to do after the upgrade
    rehearsed_s: float = 0.0  # the measured duration of the steps that the cut-over repeats


@dataclass(frozen=True, slots=True, kw_only=True)
class DepartureRequest(JsonValue):
    """Asks the writer to stop for a major upgrade, so that the upgrader pod can take over the volume."""

    attempt: str  # of that upgrader
    drains: bool  # the consumers of replication slots have to confirm every commit first
    rehearses: bool = False  # the writer stays, and answers with a DrainRehearsal; only for `Level.SAFEGUARDS`


@dataclass(frozen=True, slots=True, kw_only=True)
class DrainRehearsal(JsonValue):
    """The result of a dry run that checks whether slot consumers would catch up before the writer stops."""

    attempt: str
    epoch: int  # of the writer that was asked
    done: bool = False
    seconds: float = 0.0  # that the slowest consumer takes to confirm a commit
    fault: str = ""  # why a departure would fail


@dataclass(frozen=True, slots=True, kw_only=True)
class DepartureStatus(JsonValue):
    """The writer's progress in stopping for a major upgrade, returned in response to a `DepartureRequest`.

    The instance keeps reporting it after it has stopped being the writer.
    """

    attempt: str
    epoch: int  # of the writer that was asked
    done: bool = False  # the writer has given up the leadership as requested
    fault: str = ""  # why the writer did not stop


@dataclass(frozen=True, slots=True, kw_only=True)
class CutoverRequest(JsonValue):
    """Asks a ready upgrader to become the volume's leader and switch it to the new major version."""

    attempt: str
    epoch: int  # of the last writer; the upgrader gives up if a later one has written
