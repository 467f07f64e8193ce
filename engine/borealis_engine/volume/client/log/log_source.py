"""Chooses the storage node from which an instance reads the log, preferring nodes in the instance's own zone.

Invariant: one failing node never stops a reader while another node answers. If a node lags behind the known durable
LSN, the reader switches to another node.
"""

import random
import time
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import replace
from typing import Protocol

from borealis_engine.contract.volume import Lsn, Member
from borealis_engine.service.backoff import Backoff
from borealis_engine.volume.client.errors import FeedBroken, LogGone
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.client.requests import OnOpen
from borealis_engine.volume.core.messages import EpochStart, Feed, History, Reason
from borealis_engine.volume.encryption.log import LogCipher
from borealis_engine.volume.transport.errors import NetError, RequestRefused

RETRY_S = 0.1
FORGIVE_S = 10.0
BEGINNING = Lsn(0)  # as the start of a feed: the first byte that the member holds
type Feeds = AsyncGenerator[Feed]


class LogSource(Protocol):
    """The members from which a `RecordStream` reads log."""

    def order(self) -> list[Member]:
        """Return the members to ask, best first."""

    def demote(self, member: Member) -> None:
        """Move a storage node to the end of the order in which nodes are tried for reading log."""

    def follow_log(self, member: Member, start: Lsn) -> Feeds:
        """Stream the log from one member. Raise FeedBroken when the connection closes for any reason.

        Raise LogGone if the member has dropped the log at `start`.
        """

    async def find_durable(self, start: Lsn = BEGINNING) -> tuple[History, Lsn]:
        """Return the epoch history and the durable LSN, retrying until a member answers."""


class NearestLogSource:
    """Reads and decrypts the log, preferring members in the local zone that have not failed recently."""

    def __init__(self, members: Members, *, zone: str, batched: bool = False, paced: bool = False) -> None:
        """Read the log from `members`, preferring the storage nodes in `zone`.

        `batched` and `paced` make a node send log at intervals instead of after each commit; see `messages.Subscribe`.
        """
        self.batched = batched
        self._paced = paced
        self._mute = set[str]()  # members that gave no answer to the last request for a batched feed; they may be older
        self._members = members
        self._zone = zone
        self._demoted: dict[str, float] = {}  # members that failed, and when

    def order(self) -> list[Member]:
        """Return the members to ask, best first."""
        members = list(self._members.config.members)
        random.shuffle(members)
        forgiven = time.monotonic() - FORGIVE_S
        failed = {id: at for id, at in self._demoted.items() if at > forgiven}
        return sorted(members, key=lambda m: (failed.get(m.id, 0.0), m.zone != self._zone))

    def demote(self, member: Member) -> None:
        """Try this storage node only after all others, for the next FORGIVE_S seconds."""
        self._demoted[member.id] = time.monotonic()

    def derive_key(self, entry: EpochStart) -> bytes:
        """Return the encryption key of an epoch's log. Raise KeyMissing if the key ring lacks its data key."""
        return LogCipher(self._members.keys).derive_key(entry)

    async def follow_log(self, member: Member, start: Lsn, on_open: OnOpen | None = None) -> Feeds:
        """Stream the log from one member. Raise FeedBroken when the connection closes for any reason.

        Raise LogGone if the member has dropped the log at `start`, and KeyMissing if the key ring lacks the log's key.
        """
        batched = self.batched and member.id not in self._mute
        answered = False
        self._mute.discard(member.id)
        cipher = LogCipher(self._members.keys)
        history: History = ()  # the member's own history determines the decryption keys
        try:
            feeds = self._members.subscribe(member.id, start=start, batched=batched, paced=self._paced, on_open=on_open)
            async with aclosing(feeds):
                async for feed in feeds:
                    answered = True
                    history = history if feed.history is None else feed.history
                    plain = cipher.crypt(history, feed.lsn, feed.data)
                    yield feed if plain is feed.data else replace(feed, data=plain)
        except NetError as error:
            if batched and not answered and not isinstance(error, RequestRefused):
                self._mute.add(member.id)
            if isinstance(error, RequestRefused) and error.refused.reason is Reason.GONE:
                raise LogGone(f"{member.name}: {error.refused.message}") from error
            self.demote(member)
            raise FeedBroken(f"{member.name}: {error}") from error

    async def find_durable(self, start: Lsn = BEGINNING) -> tuple[History, Lsn]:
        """Return the epoch history and the durable LSN, retrying until a member answers.

        The history is empty until the volume has been created. The query also streams log from `start` on, so an LSN
        near the end of the log makes it cheaper. It is no error if the log at `start` has already been dropped.
        """
        backoff = Backoff(RETRY_S)
        while True:
            for member in self.order():
                try:
                    return await ask_for_durable(self, member, start)
                except LogGone:
                    start = BEGINNING
                except FeedBroken:
                    continue
            await backoff.wait()

    async def image(self, digest: str) -> bytes:
        """Fetch the initial page image. Raise FeedBroken if no member serves it."""
        reason = "no members"
        for member in self.order():
            try:
                async with aclosing(self._members.get_image(member.id, digest)) as pieces:
                    return b"".join([piece.data async for piece in pieces])
            except NetError as error:
                reason = f"{member.name}: {error}"
                self.demote(member)
        raise FeedBroken(f"image {digest} cannot be fetched; {reason}")


async def ask_for_durable(source: LogSource, member: Member, start: Lsn = BEGINNING) -> tuple[History, Lsn]:
    """Return the epoch history and durable LSN that one storage node knows, by briefly streaming its log from `start`.

    Raise FeedBroken if the connection closes, and LogGone if the node has dropped the log at `start`.
    """
    async with aclosing(source.follow_log(member, start)) as feeds:
        async for feed in feeds:
            if feed.history is not None:
                return feed.history, feed.durable
    raise FeedBroken(f"{member.name} sent no epoch history")
