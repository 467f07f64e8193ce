"""The parts of a DBCluster's status that describe a major upgrade (decision 114)."""

from dataclasses import dataclass, field, fields
from enum import StrEnum
from typing import Any, Final, Self

from borealis_engine.contract.dbcluster.parsing import KEY, name_key

UPGRADE: Final = "upgrade"  # fields of the status
CHECK: Final = "upgradeCheck"
CHANGE: Final = "lastVersionChange"
INPUTS: Final = "inputDigest"  # in the first two of them


class UpgradeStep(StrEnum):
    """The `step` of `status.upgrade` and `status.upgradeCheck`. A step of a later release keeps its text."""

    REHEARSING = "rehearsing"
    PASSED = "passed"  # the end of a check
    SCHEDULED = "scheduled"
    WAITING = "waiting"
    SWITCHING = "switching"
    STARTING = "starting"  # the volume has the new version from here on
    ANALYZING = "analyzing"
    COMPLETED = "completed"
    FAILED = "failed"
    DECLINED = "declined"  # the cluster was taken back from that version, or follows another region

    @classmethod
    def _missing_(cls, value: object) -> Self:
        step = str.__new__(cls, value)
        step._name_ = step._value_ = str(value)
        return step

    @property
    def is_known(self) -> bool:
        """Whether this release has the step."""
        return self in tuple(UpgradeStep)

    @property
    def is_final(self) -> bool:
        """Whether nothing more happens until the user asks again."""
        return self in (self.PASSED, self.COMPLETED, self.FAILED, self.DECLINED)

    @property
    def is_unsuccessful(self) -> bool:
        """Whether the request has ended, and the cluster cannot have the new version."""
        return self in (self.FAILED, self.DECLINED)

    @property
    def has_changed_version(self) -> bool:
        """Whether the volume has the new version."""
        return self in (self.STARTING, self.ANALYZING, self.COMPLETED)


@dataclass(frozen=True, slots=True, kw_only=True)
class UpgradeState:
    """One request for an upgrade or for a check, and how far it has come."""

    request: str = ""  # the version, and the text by which the user tells two requests apart
    step: UpgradeStep = UpgradeStep.REHEARSING
    message: str = ""
    obstacles: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    expected_s: int = field(default=0, metadata={KEY: "expectedDowntimeSeconds"})  # by the last rehearsal
    attempts: int = 0  # cut-overs that were begun
    generation: int = field(default=0, metadata={KEY: "observedGeneration"})  # of the spec for which it has failed
    inputs: str = field(default="", metadata={KEY: INPUTS})  # a digest of the fields whose change repeats it

    @property
    def to(self) -> str:
        """The major version that is asked for."""
        return self.request.partition("/")[0]

    def render(self) -> dict[str, Any]:
        """Return the object in the status. It has every key, so that a merge patch leaves nothing of another one."""
        return {
            **{name_key(each): getattr(self, each.name) for each in fields(self)},
            "to": self.to,
            "step": self.step.value,
            "message": self.message[:2000],
            "obstacles": list(self.obstacles),
            "notes": list(self.notes),
        }


@dataclass(frozen=True, slots=True, kw_only=True)
class VersionChange:
    """The last change of the volume's major version, in either direction. It is empty if there was none."""

    old: str = field(default="", metadata={KEY: "from"})
    new: str = field(default="", metadata={KEY: "to"})
    epoch: int = 0  # in which an instance found the new version
    left_lsn: str = ""  # end of the old version's log; empty if this volume does not have that log
    time: str = ""  # when the old version last served

    @property
    def is_upgrade(self) -> bool:
        """Whether the change led to a later version. A backtrack leads to an earlier one."""
        return self.old < self.new
