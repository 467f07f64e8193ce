"""Build and timestamp Kubernetes status conditions."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

type Condition = dict[str, Any]
NO_EVIDENCE: Final = "NoEvidence"  # the reason of an Unknown condition that no pod has confirmed
STALLED: Final = "Stalled"  # kstatus, by which Flux and Helm wait, reports an object with it as failed


def condition(kind: str, holds: bool | None, reason: str, message: str) -> Condition:
    """Return a status condition without timestamps. `holds=None` gives the status Unknown."""
    return {
        "type": kind,
        "status": "Unknown" if holds is None else str(bool(holds)),
        "reason": reason,
        "message": message,
    }


def stamp_conditions(
    fresh: Sequence[Condition], before: Sequence[Mapping[str, Any]], *, generation: int, now: str
) -> list[Condition]:
    """Add observedGeneration and lastTransitionTime. The time is kept from `before` if the status is unchanged."""
    old = {c["type"]: c for c in before}
    stamped = []
    for new in fresh:
        same = old.get(new["type"], {}).get("status") == new["status"]
        since = old[new["type"]].get("lastTransitionTime", now) if same else now
        stamped.append({**new, "observedGeneration": generation, "lastTransitionTime": since})
    return stamped


def with_stall(stamped: Sequence[Condition]) -> list[Condition]:
    """Add the `Stalled` condition if the other conditions report an invalid spec; otherwise remove it."""
    others = [each for each in stamped if each["type"] != STALLED]
    for each in reversed(others):
        if each["type"] in ("Ready", "Reconciled") and each.get("reason") in ("ConfigInvalid", "UnknownClass"):
            return [*others, each | condition(STALLED, True, "ConfigInvalid", each["message"])]
    return others
