"""Parse `spec.temporaryCloneOf`, which marks a clone created for a single `borealis` command.

See docs/design/undo.md#temporary-clones.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.engines import MYSQL, EngineProfile

from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import OBJECT_NAME, Raw, flag, subsection, text

TEMPORARY: Final = "temporaryCloneOf"
FIELD: Final = f"spec.{TEMPORARY}"


@dataclass(frozen=True, slots=True, kw_only=True)
class TemporaryClone:
    """The source cluster of a temporary clone, and whether sessions may write to the clone."""

    owner: str
    owner_uid: str  # the ID of its volume
    writable: bool


def parse_temporary(spec: Raw) -> TemporaryClone | None:
    """Parse `spec.temporaryCloneOf`; None for an ordinary cluster. ConfigInvalid names an invalid field."""
    if spec.get(TEMPORARY) is None:
        return None
    given = subsection(spec, TEMPORARY)
    remedy = "use that of the source"
    owner = text(given, "name", f"{FIELD}.name", pattern=OBJECT_NAME, remedy=remedy)
    uid = text(given, "uid", f"{FIELD}.uid", pattern=OBJECT_NAME, remedy=remedy)
    if not (owner and uid and spec.get("source")):
        raise ConfigInvalid(FIELD, "needs name, uid and spec.source", "leave it out")
    return TemporaryClone(owner=owner, owner_uid=uid, writable=flag(given, "writable", f"{FIELD}.writable"))


def without_jobs(engine: EngineProfile, parameters: Mapping[str, str]) -> dict[str, str]:
    """Return the parameters with pg_cron and MySQL's event scheduler turned off.

    `spec.runScheduledJobs` does not control these schedulers.
    """
    kept = dict(parameters)
    if engine is MYSQL:
        kept["event_scheduler"] = "OFF"
    if "pg_cron" in kept.get("shared_preload_libraries", ""):
        kept["cron.launch_active_jobs"] = "off"
    return kept
