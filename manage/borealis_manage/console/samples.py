"""The last minutes of each cluster's metrics, as the pages have read them.

Invariant: a caller gets the earlier samples only for one that it has just read with its own user's privileges.
"""

import threading
from collections import OrderedDict, deque

from borealis_manage.operations.status.vitals import Vitals

STEP_S, KEPT_S, CLUSTERS = 4.0, 900.0, 100


class Samples:
    """Keeps the samples of the clusters that were looked at last. Any thread may use it."""

    def __init__(self) -> None:
        self._lock, self._kept = threading.Lock(), OrderedDict[str, deque[Vitals]]()

    def add(self, uid: str, sample: Vitals) -> list[Vitals]:
        """Store a sample unless there is one of the same step. Return all of that cluster, the oldest first."""
        with self._lock:
            kept = self._kept.setdefault(uid, deque())
            self._kept.move_to_end(uid)
            if len(self._kept) > CLUSTERS:
                self._kept.popitem(last=False)
            if not kept or sample.time - kept[-1].time >= STEP_S:
                kept.append(sample)
            while sample.time - kept[0].time > KEPT_S:
                kept.popleft()
            return list(kept)
