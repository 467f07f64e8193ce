"""A standby operator keeps clients away from failed pods while the leader's Lease is overdue.

A zone may fail with a writer and the leading operator in it. The readers then elect a writer before the Lease expires.

Invariant: the leader may only be slow, so a standby sends no command to a pod, and makes only the writes of
`plan.cluster.rerouting`.
"""

import asyncio
import logging
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from borealis_operator.api.cluster import ClusterKey
from borealis_operator.api.errors import OperatorError
from borealis_operator.reconcile.reconciler import Reconciler
from borealis_operator.reconcile.wakeups import Wakeups

log = logging.getLogger(__name__)
AGAIN_S: Final = 2.0  # between two passes over a cluster whose pods report no change


@dataclass(slots=True, kw_only=True)
class Standby:
    """The work of an operator that waits for the Lease."""

    reconciler: Reconciler
    wakeups: Wakeups[ClusterKey]
    namespaces: Sequence[str]  # empty: all
    _task: asyncio.Task[None] | None = None  # None while the leader renews its Lease
    _keys: set[ClusterKey] = field(default_factory=set)  # the clusters to whose pods it has connected

    async def follow_lease(self, is_overdue: bool) -> None:
        """Begin to reroute clients if the Lease is overdue. Otherwise stop that, and disconnect from all pods."""
        if not is_overdue:
            await self.stop()
            while self._keys:
                key = self._keys.pop()
                self.wakeups.forget(key)
                await self.reconciler.agents.forget(key)
        elif self._task is None or self._task.done():
            log.warning("the leader has not renewed its Lease, so this standby keeps the endpoints current")
            self._task = asyncio.create_task(self._reroute_all(), name="standby")

    async def stop(self) -> None:
        """Stop rerouting. The connections to the pods stay, so a new leader already knows which pods have failed."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait({self._task})
            self._task = None

    async def _reroute_all(self) -> None:
        try:
            for namespace in self.namespaces or ("",):
                for raw in await self.reconciler.kube.list("DBCluster", namespace):
                    self._keys.add(ClusterKey(namespace=raw["metadata"]["namespace"], name=raw["metadata"]["name"]))
        except OperatorError as error:
            log.warning("could not list the DBClusters, will retry: %s", error)
            return
        async with asyncio.TaskGroup() as group:
            for key in self._keys:
                group.create_task(self._keep_rerouting(key))

    async def _keep_rerouting(self, key: ClusterKey) -> None:
        self.wakeups.expect(key)
        while True:
            try:
                await self.reconciler.reroute(key)
            except OperatorError as error:
                log.warning("could not update the endpoints of cluster %s, will retry: %s", key, error)
            await self.wakeups.wait(key, timeout=AGAIN_S)
