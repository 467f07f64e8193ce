"""Interpret what the status of a DBCluster remembers of a major upgrade (decision 114)."""

from typing import Final

from borealis_engine.contract.dbcluster.status import DBClusterStatus
from borealis_engine.contract.dbcluster.upgrade import UpgradeState, VersionChange
from borealis_engine.contract.volume import Lsn, parse_lsn

from borealis_operator.api.names import GROUP
from borealis_operator.api.source import LSN

ANNOTATION_LEFT: Final = f"{GROUP}/left-behind"  # on a Snapshot: it is taken where the last change of version has left


def read_upgrade_state(status: DBClusterStatus, field: str) -> UpgradeState | None:
    """Return what the operator wrote last; None if there is nothing, or a later release wrote a step of its own."""
    state = status.find_upgrade(field)
    return state if state and state.step.is_known else None


def read_left_lsn(change: VersionChange) -> Lsn | None:
    """Return the end of the old version's log; None if this volume does not have that log."""
    return parse_lsn(change.left_lsn) if LSN.fullmatch(change.left_lsn) else None
