"""The capabilities that pods report: log protocol versions and a feature level.

A release must run beside pods of the previous release. It therefore supports that release's newest log protocol
version, and the operator uses a feature only once every affected pod reports the required level. See
docs/design/upgrades.md#protocol-versions.
"""

from collections.abc import Sequence
from enum import IntEnum
from typing import Final

LOG_VERSIONS: Final = (6, 7, 8, 9)  # of the log protocol that this release speaks, oldest first and without a gap


class Level(IntEnum):
    """The feature level in a status's `protocol` field. Each level includes the features of all lower levels."""

    FIRST = 0
    TIME_TRAVEL = 1  # knows backtracks and lent images
    EXTENSIBLE = 2  # follows `contract.formats` in every object, and reports its `log_versions`
    SECURITY = 3  # knows encryption at rest, the login policy and the audit log
    REGIONS = 4  # obeys `VolumeConfig.regions`
    REASON_CODES = 5  # sends codes with its messages, and keeps the master password when its region takes over
    RECOVERY = 6  # gets past log that cannot be replayed: by a resynchronization, or by a backtrack without a writer
    MAJOR_UPGRADE = 7  # reports the version of the data, and makes way for an upgrader
    SAFEGUARDS = 8  # has the features of 0.4.0
    ASSURANCES = 9  # has the features of 0.5.0


# Of the releases that `spec.storage.compatibleWith` may name. The present one is among them, because the field is set
# before an upgrade, and is still set after a rollback.
RELEASE_LEVELS: Final = {"0.3.0": Level.MAJOR_UPGRADE, "0.4.0": Level.SAFEGUARDS, "0.5.0": Level.ASSURANCES}
_UNREPORTED: Final = {Level.FIRST: (3,), Level.TIME_TRAVEL: (6,)}  # log versions of the releases that report none


def find_log_versions(level: int, reported: Sequence[int]) -> tuple[int, ...]:
    """Return the versions of the log protocol that a pod supports.

    `reported` is the list in the pod's status. Older releases report no list, so their versions are derived from their
    feature `level`.
    """
    return tuple(reported) or _UNREPORTED[Level(min(max(level, Level.FIRST), Level.TIME_TRAVEL))]
