"""Hedged requests: tries storage nodes in order, and adds the next one when the previous one fails or stalls.

Invariant: a node that hangs delays a request by only a short timeout (SILENCE_S), and once any node has answered, the
others are no longer waited for.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from typing import Final

from borealis_engine.contract.volume import Member
from borealis_engine.volume.transport.errors import Disconnected, NetError

SILENCE_S: Final = 1.0  # before another node is asked as well
LISTEN_S: Final = 0.02  # seconds to read waiting answers before a node counts as silent: this process may stall


class Hearing:
    """Tracks when a storage node last sent data in response to a request."""

    def __init__(self, member: Member) -> None:
        self.member = member
        self._loop = asyncio.get_running_loop()
        self._at = self._loop.time()

    def note(self) -> None:
        """Record that part of the response has arrived."""
        self._at = self._loop.time()

    @property
    def silent_s(self) -> float:
        """Return the seconds since the node last sent data."""
        return self._loop.time() - self._at


async def ask_in_turn[T](
    members: Iterable[Member],
    ask: Callable[[Member, Hearing], Awaitable[T]],
    failed: Callable[[Member, NetError], None],
    *,
    briefly: bool = False,
    silence_s: float = 0.0,
) -> T | None:
    """Send a request to one storage node after another. Return the first response, or None if all nodes fail.

    The next node is tried when the previous ones have failed, or have sent nothing for `silence_s` seconds (at least
    SILENCE_S). After the last node, the call keeps waiting for the unanswered requests, unless `briefly` is set.
    `failed` is called for each NetError or timeout.
    """
    silence_s = max(silence_s, SILENCE_S)
    left = iter(members)
    asked = dict[asyncio.Future[T], Hearing]()
    more = True
    try:
        while True:
            if more and all(hearing.silent_s >= silence_s for hearing in asked.values()):
                if (member := next(left, None)) is None:
                    more = False
                else:
                    hearing = Hearing(member)
                    asked[asyncio.ensure_future(ask(member, hearing))] = hearing
            if not asked or (briefly and not more):
                return None
            timeout = silence_s - min(hearing.silent_s for hearing in asked.values()) if more else None
            done, _ = await asyncio.wait(asked, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
            if not done:
                done, _ = await asyncio.wait(asked, timeout=LISTEN_S, return_when=asyncio.FIRST_COMPLETED)
            for question in done:
                hearing = asked.pop(question)
                try:
                    return question.result()
                except NetError as error:
                    failed(hearing.member, error)
    finally:
        for question, hearing in asked.items():
            question.cancel()
            if hearing.silent_s >= silence_s:
                failed(hearing.member, Disconnected(f"{hearing.member.name} was silent for {silence_s:.1f} s"))
        await asyncio.gather(*asked, return_exceptions=True)
