"""Cache the cluster-scoped objects that all DBClusters share: the Kubernetes nodes and the StorageClasses.

The node list can be many megabytes, so all passes share one copy. A slow or failed refresh neither delays nor aborts a
pass, because a failover does not need the nodes.
"""

import asyncio
import logging
from dataclasses import dataclass, field
from typing import Final

from borealis_operator.api.errors import KubeDown, KubeError
from borealis_operator.kube.port import Kube
from borealis_operator.kube.turns import hasten_task
from borealis_operator.observe.objects import read_node, read_storage_class
from borealis_operator.plan.facts import Node, StorageClass

log = logging.getLogger(__name__)

NODES_PER_S: Final = 100  # the list is cached for one second per this many nodes, which bounds the CPU cost
PATIENCE_S: Final = 0.5  # how long passes wait for a refresh before they use the previous list
STALE_S: Final = 60.0  # a list whose refresh is overdue by more than this is not used


@dataclass(frozen=True, slots=True, kw_only=True)
class Surroundings:
    """The Kubernetes nodes and StorageClasses as last listed.

    `storage_classes` is None if they are unknown. `error` says why the listing failed, if it did.
    """

    nodes: tuple[Node, ...] = ()
    storage_classes: tuple[StorageClass, ...] | None = None
    error: str = ""


@dataclass(slots=True, kw_only=True)
class SurroundingsCache:
    """Caches the Kubernetes nodes and StorageClasses for all passes. `now` is always a monotonic time."""

    _latest: Surroundings | None = None
    _due: float = 0.0  # when `_latest` is to be read again
    _error: str = ""  # why the last reading failed; empty if it did not
    _reading: asyncio.Task[None] | None = field(default=None, repr=False)
    _deadline: float = 0.0  # by the event loop's clock: no pass waits longer for `_reading`

    async def read(self, kube: Kube, *, now: float) -> Surroundings:
        """Return the recent nodes and StorageClasses, or only an error if they cannot be read."""
        if self._latest is None or now >= self._due:
            await self._refresh(kube, now)
        if self._latest is None or now > self._due + STALE_S:
            return Surroundings(error=f"the Kubernetes nodes cannot be read: {self._error or 'no answer yet'}")
        return self._latest

    async def _refresh(self, kube: Kube, now: float) -> None:
        loop = asyncio.get_running_loop()
        if self._reading is None or self._reading.done():
            self._reading = asyncio.create_task(self._fetch(kube, now), name="surroundings")
            self._deadline = loop.time() + PATIENCE_S
        has_fallback = self._error or (self._latest is not None and now <= self._due + STALE_S)
        reading = self._reading
        await asyncio.wait([reading], timeout=max(self._deadline - loop.time(), 0.0) if has_fallback else None)
        if reading.done():
            reading.result()  # a bug crashes the pass, which reports it

    async def _fetch(self, kube: Kube, now: float) -> None:
        hasten_task()  # every pass waits for this, including one that runs a failover
        try:
            nodes = tuple(map(read_node, await kube.list("Node", "")))
            self._latest = Surroundings(nodes=nodes, storage_classes=await _list_storage_classes(kube))
        except KubeError as error:
            if not self._error:
                log.warning("could not list the Kubernetes nodes: %s", error)
            self._error = str(error)
        else:
            self._due = now + len(nodes) // NODES_PER_S
            self._error = ""


async def _list_storage_classes(kube: Kube) -> tuple[StorageClass, ...] | None:
    """Return the StorageClasses, newest first; None if permission is denied, as with an older chart."""
    try:
        found = await kube.list("StorageClass", "")
    except KubeDown:
        raise
    except KubeError:
        return None
    found.sort(key=lambda each: str(each["metadata"].get("creationTimestamp")), reverse=True)
    return tuple(map(read_storage_class, found))
