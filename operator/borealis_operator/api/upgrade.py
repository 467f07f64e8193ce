"""Read the state of a major upgrade from a DBCluster's status.

See docs/design/upgrades.md#major-upgrades.
"""

from typing import Final

from borealis_engine.contract.dbcluster.status import DBClusterStatus
from borealis_engine.contract.dbcluster.upgrade import UpgradeState, VersionChange
from borealis_engine.contract.volume import Lsn, parse_lsn

from borealis_operator.api.names import GROUP
from borealis_operator.api.source import LSN

ANNOTATION_LEFT: Final = f"{GROUP}/left-behind"  # on a Snapshot: take it at the end of the previous major version's log


def read_upgrade_state(status: DBClusterStatus, field: str) -> UpgradeState | None:
    """Return the state of a major upgrade or an upgrade check, from the status field named `field`.

    Return None if the field is absent, or if a later release has recorded a step that this release does not know.
    """
    state = status.find_upgrade(field)
    return state if state and state.step.is_known else None


def read_left_lsn(change: VersionChange) -> Lsn | None:
    """Return the LSN at which the previous major version's log ended; None if this volume lacks that log."""
    return parse_lsn(change.left_lsn) if LSN.fullmatch(change.left_lsn) else None
