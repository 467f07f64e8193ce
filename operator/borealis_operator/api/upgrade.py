"""Parse what asks for a major upgrade, and what the status of a DBCluster remembers of one (decision 114)."""

from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final

from borealis_engine.contract.volume import Lsn, parse_lsn

from borealis_operator.api.fields import Raw, section, timestamp
from borealis_operator.api.names import GROUP
from borealis_operator.api.source import LSN

# On a DBCluster. The value of the first is a major version, and may go on with a slash and any text
ANNOTATION_CHECK: Final = f"{GROUP}/check-upgrade"
ANNOTATION_RETRY: Final = f"{GROUP}/retry-upgrade"  # another value repeats an upgrade that has failed or was undone
ANNOTATION_LEFT: Final = f"{GROUP}/left-behind"  # on a Snapshot: it is taken where the last change of version has left
UPGRADE, CHECK, CHANGE = "upgrade", "upgradeCheck", "lastVersionChange"  # fields of the status
INPUTS: Final = "inputDigest"  # in the first two of them


class UpgradeStep(StrEnum):
    """The `step` of `status.upgrade` and `status.upgradeCheck`."""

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

    @property
    def is_final(self) -> bool:
        """Whether nothing more happens until the user asks again."""
        return self in (self.PASSED, self.COMPLETED, self.FAILED, self.DECLINED)

    @property
    def has_changed_version(self) -> bool:
        """Whether the volume has the new version."""
        return self in (self.STARTING, self.ANALYZING, self.COMPLETED)


@dataclass(frozen=True, slots=True, kw_only=True)
class UpgradeState:
    """One request for an upgrade or for a check, and how far it has come."""

    request: str  # the version, and the text by which the user tells two requests apart
    step: UpgradeStep = UpgradeStep.REHEARSING
    message: str = ""
    obstacles: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    expected_s: int = 0  # the downtime by the last rehearsal
    attempts: int = 0  # cut-overs that were begun
    generation: int = 0  # of the spec for which it has failed
    inputs: str = ""  # a digest of those fields of that spec whose change repeats it

    @property
    def to(self) -> str:
        """The major version that is asked for."""
        return self.request.partition("/")[0]

    def render(self) -> dict[str, Any]:
        """Return the object in the status. It has every key, so that a merge patch leaves nothing of another one."""
        return {
            "request": self.request,
            "to": self.to,
            "step": self.step.value,
            "message": self.message[:2000],
            "obstacles": list(self.obstacles),
            "notes": list(self.notes),
            "expectedDowntimeSeconds": self.expected_s,
            "attempts": self.attempts,
            "observedGeneration": self.generation,
            INPUTS: self.inputs,
        }


@dataclass(frozen=True, slots=True, kw_only=True)
class VersionChange:
    """The last change of the volume's major version, in either direction."""

    old: str = ""
    new: str = ""
    epoch: int = 0  # in which an instance found the new version
    left_lsn: Lsn | None = None  # end of the old version's log; None if this volume does not have that log
    at: float = 0.0  # seconds since 1970


def read_upgrade_state(status: Raw, field: str) -> UpgradeState | None:
    """Return what the operator wrote last; None if there is nothing, or a later release wrote a step of its own."""
    raw = section(status, field)
    if raw.get("step") not in tuple(UpgradeStep):
        return None
    return UpgradeState(
        request=str(raw.get("request", "")),
        step=UpgradeStep(raw["step"]),
        message=str(raw.get("message", "")),
        obstacles=tuple(raw.get("obstacles") or ()),
        notes=tuple(raw.get("notes") or ()),
        expected_s=int(raw.get("expectedDowntimeSeconds", 0)),
        attempts=int(raw.get("attempts", 0)),
        generation=int(raw.get("observedGeneration", 0)),
        inputs=str(raw.get(INPUTS, "")),
    )


def read_version_change(status: Raw) -> VersionChange:
    """Return `status.lastVersionChange`; an empty one if the version has never changed."""
    raw = section(status, CHANGE)
    left = str(raw.get("leftLsn") or "")
    return VersionChange(
        old=str(raw.get("from", "")),
        new=str(raw.get("to", "")),
        epoch=int(raw.get("epoch", 0)),
        left_lsn=parse_lsn(left) if LSN.fullmatch(left) else None,
        at=timestamp(raw.get("time")),
    )
