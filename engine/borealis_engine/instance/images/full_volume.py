"""Decides how often to trigger page images that free space on a full volume. It does no I/O.

See docs/design/storage-nodes.md#full-volumes.
"""

from typing import Final

FIRST_S: Final = 10.0  # between the first two images after a change
LAST_S: Final = 3600.0


class FullVolume:
    """Decides when the writer triggers a page image while the volume is full.

    A dropped table's space is freed only by a new page image, and DROP TABLE writes too little log to trigger one.
    Freeing all of the space can take several images, so they are repeated at growing intervals.
    """

    def __init__(self) -> None:
        self._transactions: int | None = None
        self._pause_s = FIRST_S
        self._due_at = 0.0

    def is_due(self, now: float, transactions: int | None) -> bool:
        """Return whether to trigger a page image now, to free space on a full volume.

        `transactions` is a counter that changes with each DROP, or None while the volume is not full.
        """
        if transactions != self._transactions:
            self._transactions = transactions
            self._pause_s = FIRST_S
        elif transactions is None or now < self._due_at:
            return False
        self._due_at = now + self._pause_s
        self._pause_s = min(1.5 * self._pause_s, LAST_S)
        return True
