"""Hold each cluster's in-memory state between passes: the last promotion request, and various wait times."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from borealis_engine.contract.operations import Operation
from borealis_engine.contract.volume import MemberId

from borealis_operator.api.cluster import ClusterKey
from borealis_operator.plan.facts import Asked, Blocked, Memory, Requested, Waited
from borealis_operator.plan.instances.switchover import LATEST_S
from borealis_operator.plan.storage.waiting import read_waits

PASS_S: Final = 15.0  # no pass is further from the last one, unless the operator was frozen or starved
STALE_S: Final = 2 * LATEST_S  # without an attempt for so long, the switchover was called off


@dataclass(slots=True, kw_only=True)
class Memories:
    """The state of all clusters that is kept between passes. `now` is always a monotonic time in seconds."""

    _asked: dict[ClusterKey, tuple[str, float]] = field(default_factory=dict)  # pod, when
    _waits: dict[ClusterKey, tuple[Mapping[MemberId, Waited], float]] = field(default_factory=dict)  # accounts, when
    # epoch, open transactions, and when the first and the last attempt were
    _blocked: dict[ClusterKey, tuple[int, tuple[str, ...], float, float]] = field(default_factory=dict)
    _requested: dict[ClusterKey, Mapping[Operation, tuple[int, float]]] = field(default_factory=dict)  # LSN, when

    def recall(self, key: ClusterKey, status: Mapping[str, Any], *, now: float) -> Memory:
        """Return the in-memory state that earlier reconcile passes saved for a cluster.

        After an operator restart, the outage durations of storage nodes are read from `status`. The time since the last
        pass is capped at the normal interval, so that a frozen operator does not count its own pause as their outage.
        """
        pod, at = self._asked.get(key, ("", 0.0))
        waited, since = self._waits.get(key, (read_waits(status), now))
        asked = Asked(pod=pod, ago=now - at) if pod else None
        blocked = self._recall_blocked(key, now)
        recorded = self._requested.get(key, {})
        requested = {kind: Requested(lsn=lsn, ago=now - when) for kind, (lsn, when) in recorded.items()}
        return Memory(
            asked=asked, blocked=blocked, requested=requested, waited=waited, elapsed=min(now - since, PASS_S)
        )

    def keep_asked(self, key: ClusterKey, pod: str, *, now: float) -> None:
        """Remember which pod was asked last to become the writer."""
        self._asked[key] = (pod, now)

    def keep_blocked(self, key: ClusterKey, epoch: int, transactions: tuple[str, ...], *, now: float) -> None:
        """Record that open transactions postponed a switchover. The chosen reader is not counted as having failed."""
        before = self._recall_blocked(key, now)
        first = now - before.first_ago if before and before.epoch == epoch else now
        self._blocked[key] = (epoch, transactions, first, now)
        self._asked.pop(key, None)

    def _recall_blocked(self, key: ClusterKey, now: float) -> Blocked | None:
        epoch, transactions, first, last = self._blocked.get(key, (0, (), 0.0, 0.0))
        if not transactions or now - last > STALE_S:
            return None
        return Blocked(epoch=epoch, open=transactions, first_ago=now - first, last_ago=now - last)

    def keep_waits(self, key: ClusterKey, waited: Mapping[MemberId, Waited], *, now: float) -> None:
        """Remember how long each storage node has been unavailable or slow, for the next reconcile pass."""
        self._waits[key] = (waited, now)

    def keep_requested(self, key: ClusterKey, kinds: Iterable[Operation], lsn: int, *, now: float) -> None:
        """Record the writer's LSN for each newly requested operation, such as a stop, and forget finished ones."""
        before = self._requested.get(key, {})
        self._requested[key] = {kind: before.get(kind, (lsn, now)) for kind in kinds}

    def forget_cluster(self, key: ClusterKey) -> None:
        """Forget a deleted cluster, so that a new one with its name inherits nothing."""
        self._asked.pop(key, None)
        self._waits.pop(key, None)
        self._requested.pop(key, None)
        self._blocked.pop(key, None)
