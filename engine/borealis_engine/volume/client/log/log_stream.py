"""The interface between a leadership and the log writer, which receives log from the database server."""

from typing import Protocol

from borealis_engine.contract.volume import Lsn
from borealis_engine.volume.fastpath import layout


class LogStream(Protocol):
    """The interface through which the leader receives log from the database server. Each SQL engine implements it."""

    @property
    def source(self) -> str:
        """The C symbol through which the fast path reads this SQL engine's log (`log_source` in fastpath/source.h)."""

    def note_durable(self, lsn: Lsn) -> None:
        """Report the durable LSN to the database, which releases commits."""

    @property
    def lendable(self) -> bool:
        """Whether the C fast path can take over: the server is streaming log, and no message to it is pending."""

    def describe(self, state: layout.LeaderState) -> tuple[bytes, bytes]:
        """Fill in `state` for the native library. Return the unsent log, and any partially received message."""

    def keep(self, rest: bytes) -> None:
        """Continue in Python, because the C library has declined to take over the connection to the database server.

        `rest` is the partly received message that `describe` returned.
        """

    def lend(self) -> None:
        """Hand the connection over to the native library, which has accepted the result of `describe`."""

    def take_back(self, state: layout.LeaderState, waiting: bytes, rest: bytes) -> None:
        """Resume receiving log in Python, from the `state` at which the C fast path has stopped.

        `waiting` is log that is not appended to the volume yet, and `rest` is unparsed input from the database server.
        """
