"""Report on objects whose DBCluster does not exist. No pass handles them, so their own watch events call this.

Once the cluster exists, its passes write their statuses. An event is delivered only once, so `retry_report` retries a
failed write.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from borealis_engine.contract.dbcluster.status import read_status
from borealis_engine.service.backoff import Backoff

from borealis_operator.api.backtrack import parse_backtrack
from borealis_operator.api.cluster import ClusterKey, ClusterReference
from borealis_operator.api.declared import DATABASE, ROLE, read_declaration
from borealis_operator.api.errors import KubeError, NotFound
from borealis_operator.api.fields import Raw, section
from borealis_operator.api.snapshot import parse_snapshot
from borealis_operator.execute.executor import Executor
from borealis_operator.plan.access.declared.steps import orphan_declaration_steps
from borealis_operator.plan.actions import Action
from borealis_operator.plan.cluster.backtracks import orphan_backtrack_steps
from borealis_operator.plan.instances.status import orphan_instance_steps
from borealis_operator.plan.lifecycle.deletion import service_ended
from borealis_operator.plan.snapshots.stored import restorable_steps
from borealis_operator.plan.snapshots.taking import due_snapshots, orphan_steps

log = logging.getLogger(__name__)

AGAIN_S: Final = 1.0
AGAIN_MOST_S: Final = 30.0


async def retry_report(
    what: str, report: Callable[[], Awaitable[None]], *, sleep: Callable[[float], Awaitable[None]] = asyncio.sleep
) -> None:
    """Retry `report` with back-off until it succeeds, or the object described by `what` is gone."""
    backoff = Backoff(AGAIN_S, AGAIN_MOST_S, factor=2)
    while True:
        try:
            await report()
            return
        except NotFound:
            return
        except KubeError as error:
            log.warning("could not update the status of %s, will retry: %s", what, error)
        await sleep(backoff.next_pause())


async def report_orphaned_instance(executor: Executor, raw: Raw, *, now: float) -> None:
    """Report in a DBInstance's status if its DBCluster does not exist. May raise KubeError."""
    meta = section(raw, "metadata")
    key = ClusterKey(namespace=meta["namespace"], name=str(section(raw, "spec").get("clusterName")))
    if meta.get("deletionTimestamp"):
        return
    try:
        await executor.kube.get("DBCluster", key.namespace, key.name)
    except NotFound:
        await _execute(executor, key, [*orphan_instance_steps(raw, now=now)], now)


async def report_orphaned_snapshot(executor: Executor, raw: Raw, *, now: float) -> None:
    """Report in a Snapshot's status if its DBCluster does not exist or is being removed. May raise KubeError."""
    snapshot = parse_snapshot(raw)
    key = ClusterKey(namespace=snapshot.namespace, name=snapshot.cluster)
    if not due_snapshots([snapshot]):
        if snapshot.backup and not snapshot.status.get("restorable"):  # it may have outlived its cluster
            await _execute(executor, key, [*restorable_steps(snapshot, now=now)], now)
        return
    try:
        removed = service_ended(read_status(await executor.kube.get("DBCluster", key.namespace, key.name)))
    except NotFound:
        await _execute(executor, key, [*orphan_steps(snapshot, removed=False, now=now)], now)
        return
    if removed:
        await _execute(executor, key, [*orphan_steps(snapshot, removed=True, now=now)], now)


async def report_orphaned_backtrack(executor: Executor, raw: Raw, *, now: float) -> None:
    """Mark an open Backtrack as failed if its DBCluster does not exist. May raise KubeError."""
    backtrack = parse_backtrack(raw)
    key = ClusterKey(namespace=raw["metadata"]["namespace"], name=backtrack.cluster)
    if not backtrack.is_open:
        return
    try:
        await executor.kube.get("DBCluster", key.namespace, key.name)
    except NotFound:
        await _execute(executor, key, [*orphan_backtrack_steps(backtrack, now=now)], now)


async def report_orphaned_declaration(kind: str, executor: Executor, raw: Raw, *, now: float) -> None:
    """If the DBCluster of a Database or DatabaseRole does not exist, report that in the object's status.

    If the object is being deleted, remove its finalizer instead. May raise KubeError.
    """
    declaration = read_declaration(kind, raw)
    key = ClusterKey(namespace=raw["metadata"]["namespace"], name=declaration.cluster)
    try:
        await executor.kube.get("DBCluster", key.namespace, key.name)
    except NotFound:
        await _execute(executor, key, [*orphan_declaration_steps(declaration, now=now)], now)


async def report_left_declarations(executor: Executor, key: ClusterKey, *, now: float) -> None:
    """Update the Databases and DatabaseRoles of a cluster that was just deleted, which get no event of their own."""
    for kind in (DATABASE, ROLE):
        for raw in await executor.kube.list(kind, key.namespace):
            if section(raw, "spec").get("clusterName") == key.name:
                await report_orphaned_declaration(kind, executor, raw, now=now)


async def _execute(executor: Executor, key: ClusterKey, actions: Sequence[Action], now: float) -> None:
    """Execute actions on objects whose DBCluster does not exist. Raise the error if the API server rejects one."""
    if refusal := await executor.execute(ClusterReference(key=key, uid=""), actions, now=now):
        raise refusal
