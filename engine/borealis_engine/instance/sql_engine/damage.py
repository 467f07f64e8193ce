"""Pages that the server log reports as corrupt. Users can forge that message, so `agent.disk.damage` verifies them."""

from collections import deque
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

MOST: Final = 256  # maximum number of queued reports; a scan of a damaged file may cause thousands


class Harm(Enum):
    """The consequence of a corrupt page: whether statements fail, and whether the volume has a copy of the page."""

    LOGGED = auto()  # statements fail, and the volume has the page
    UNLOGGED = auto()  # statements fail, and no other instance has the page
    NONE = auto()  # the server rebuilds the page


@dataclass(frozen=True, slots=True, kw_only=True)
class DamagedPage:
    """The location of a corrupt database page. Its size is a multiple of `proto.pages.PAGE`."""

    path: str  # relative to the data directory
    offset: int
    size: int
    harm: Harm = Harm.LOGGED


class DamageReports:
    """A queue of corrupt pages, filled by the thread that reads the server's error log and emptied by the agent."""

    def __init__(self) -> None:
        self._waiting = deque[DamagedPage](maxlen=MOST)

    def add(self, page: DamagedPage) -> None:
        """Queue a page that the server has reported as corrupt. Any thread may call this."""
        self._waiting.append(page)

    def take(self) -> set[DamagedPage]:
        """Return the pages that were reported since the last call."""
        return {self._waiting.popleft() for _ in range(len(self._waiting))}
