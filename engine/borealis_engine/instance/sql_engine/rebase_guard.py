"""The interface that determines when a newer page image may replace the pages in a server's disk cache."""

from dataclasses import dataclass
from typing import Protocol

from borealis_engine.contract.volume import Lsn


@dataclass(frozen=True, slots=True, kw_only=True)
class Activity:
    """The running transactions and the log position of a server at one moment."""

    transactions: frozenset[str]  # those that may rely on details of pages that the log does not have
    position: Lsn  # read afterwards; the server has written or replayed the log up to here, and no change beyond it


class RebaseGuard(Protocol):
    """Determines when a server's local pages may be replaced by those of a newer page image.

    Contract: consider a page that the server has not written since some `Activity` was observed. Once the
    `transactions` of that observation have ended, a page image may replace the page if replay from the image starts at
    or after the observed `position`, and reaches consistency at or before the current position.

    The coroutines raise ServerDied or StatementFailed.
    """

    async def observe_activity(self) -> Activity:
        """Return the running transactions, and the position in the log."""

    async def request_image(self) -> None:
        """Ask the materializer for a page image at the current LSN, even with little new log. A no-op on a replica."""
