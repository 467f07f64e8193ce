"""Selects the database health warnings that console pages other than the overview also display."""

from collections.abc import Collection
from datetime import UTC, datetime
from typing import Final

from borealis_engine.contract.dangers import DangerReason

from borealis_manage.kube.client import Object
from borealis_manage.operations.status.assembly import assemble
from borealis_manage.operations.status.observation import Observation
from borealis_manage.operations.status.overview import Finding

OF_SESSIONS: Final = (
    DangerReason.CONNECTIONS_EXHAUSTED,
    DangerReason.CONNECTIONS_NEAR_LIMIT,
    DangerReason.ROLE_NEAR_LIMIT,
    DangerReason.DATABASE_NEAR_LIMIT,
    DangerReason.PAGE_TABLES_LARGE,
    DangerReason.SESSIONS_BLOCKED,
    DangerReason.STATEMENTS_TIME_OUT,
    DangerReason.LOCK_TABLE_NEARLY_FULL,
    DangerReason.TEMP_FILES_LARGE,
    DangerReason.HISTORY_LIST_LONG,
    DangerReason.OLD_TRANSACTION,
)
OF_DATABASES: Final = (
    DangerReason.WRAPAROUND_STOP,
    DangerReason.WRAPAROUND_IMMINENT,
    DangerReason.WRAPAROUND_NEAR,
    DangerReason.SLOT_STALLED,
    DangerReason.SEQUENCE_NEAR_END,
)


def list_dangers(cluster: Object, reasons: Collection[str]) -> list[Finding]:
    """Return the cluster's health warnings whose condition reason is in `reasons`.

    They are read from the DBCluster's status, so no database connection is needed.
    """
    overview = assemble(Observation(now=datetime.now(UTC), cluster=cluster))
    return [each for each in overview.findings if each.subject in reasons]
