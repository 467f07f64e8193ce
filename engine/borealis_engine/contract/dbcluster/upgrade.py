"""The parts of a DBCluster's status that describe a major upgrade.

See docs/design/upgrades.md#major-upgrades.
"""

from dataclasses import dataclass, field, fields
from enum import StrEnum
from typing import Any, Final, Self

from borealis_engine.contract.dbcluster.parsing import KEY, name_key

UPGRADE: Final = "upgrade"  # fields of the status
CHECK: Final = "upgradeCheck"
CHANGE: Final = "lastVersionChange"
INPUTS: Final = "inputDigest"  # a field of UPGRADE and CHECK


class UpgradeStep(StrEnum):
    """The `step` of `status.upgrade` and `status.upgradeCheck`. Unknown values from later releases are preserved."""

    REHEARSING = "rehearsing"
    PASSED = "passed"  # the end of a check
    SCHEDULED = "scheduled"
    WAITING = "waiting"
    SWITCHING = "switching"
    STARTING = "starting"  # the volume has the new version from here on
    ANALYZING = "analyzing"
    COMPLETED = "completed"
    FAILED = "failed"
    DECLINED = "declined"  # the cluster was backtracked from that version, or follows another region

    @classmethod
    def _missing_(cls, value: object) -> Self:
        step = str.__new__(cls, value)
        step._name_ = step._value_ = str(value)
        return step

    @property
    def is_known(self) -> bool:
        """Whether this release defines the step."""
        return self in tuple(UpgradeStep)

    @property
    def is_final(self) -> bool:
        """Whether the step is terminal: nothing more happens until the user makes a new request."""
        return self in (self.PASSED, self.COMPLETED, self.FAILED, self.DECLINED)

    @property
    def is_unsuccessful(self) -> bool:
        """Whether the request failed or was declined."""
        return self in (self.FAILED, self.DECLINED)

    @property
    def has_changed_version(self) -> bool:
        """Whether, at this step of the upgrade, the volume's data is already in the new major version."""
        return self in (self.STARTING, self.ANALYZING, self.COMPLETED)


@dataclass(frozen=True, slots=True, kw_only=True)
class UpgradeState:
    """The progress of one requested upgrade or upgrade check."""

    request: str = ""  # the version, and an optional suffix that distinguishes requests
    step: UpgradeStep = UpgradeStep.REHEARSING
    message: str = ""
    obstacles: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    expected_s: int = field(default=0, metadata={KEY: "expectedDowntimeSeconds"})  # by the last rehearsal
    attempts: int = 0  # cut-overs that were begun
    generation: int = field(default=0, metadata={KEY: "observedGeneration"})  # of the spec for which it has failed
    inputs: str = field(default="", metadata={KEY: INPUTS})  # digest of the fields whose change triggers a retry

    @property
    def to(self) -> str:
        """The requested major version."""
        return self.request.partition("/")[0]

    def render(self) -> dict[str, Any]:
        """Return the status object. It includes every key, so that a merge patch overwrites all earlier values."""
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
        """Whether the major version increased. It decreases when a backtrack rewinds to before an upgrade."""
        return self.old < self.new
