"""A session that changes tables, indexes and databases with statements chosen by a seeded random generator."""

import random
import threading
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final

from borealis_local.sessions import DRIVER_ERRORS

PAUSE_S: Final = 0.2


class Changes(threading.Thread, ABC):
    """A thread that runs random data and schema changes during a soak test, and reconnects after each error."""

    def __init__(self, url: str, seed: int, weights: Mapping[str, int], pause_s: float = PAUSE_S) -> None:
        super().__init__(name="changes", daemon=True)
        self.done = 0
        self.errors: Counter[str] = Counter()  # by code, those that a failover may cause
        self.findings: list[str] = []  # all others
        self._url = url
        self._weights = weights
        self._pause_s = pause_s
        self._dice = random.Random(seed)
        self._ended = threading.Event()

    def stop(self) -> None:
        """Stop the thread. Raise AssertionError if its current statement hangs."""
        self._ended.set()
        self.join(timeout=60)
        assert not self.is_alive(), "a statement does not end"

    def run(self) -> None:
        """Make changes until `stop` is called."""
        while not self._ended.wait(PAUSE_S):
            try:
                self._apply(self._draw())
            except DRIVER_ERRORS as error:
                code, harmless = self._judge(error)
                if harmless:
                    self.errors[code] += 1
                else:
                    self.findings.append(f"{code} {str(error).strip()}")

    def _draw(self) -> Iterator[str]:
        kinds = list(self._weights)
        weights = list(self._weights.values())
        while not self._ended.wait(self._pause_s):
            yield self._dice.choices(kinds, weights)[0]
            self.done += 1

    @abstractmethod
    def _apply(self, changes: Iterator[str]) -> None:
        """Connect to the database, and run the SQL that `changes` yields."""

    @abstractmethod
    def _judge(self, error: Exception) -> tuple[str, bool]:
        """Return a database driver's error code, and whether that error is to be expected during a failover."""
