"""Stores the database's performance history in chunks on the volume's members, and reads it back.

No quorum is involved. If members hold different versions of a chunk, the highest version is used.

Invariant: on an encrypted volume, a chunk is encrypted before it leaves the instance, and can be decrypted only under
its own name.
"""

import asyncio
import base64
import logging
import time
from collections import defaultdict
from collections.abc import Sequence
from typing import Final

from borealis_engine.contract.insights import CHUNK_S, KEPT_S, ChunkName, HistoryPage
from borealis_engine.contract.volume import Member, MemberId
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.client.requests import expect
from borealis_engine.volume.core.messages import ChunkData, ChunkList, ChunkRequest, GetChunk, ListChunks, ListImages
from borealis_engine.volume.encryption.errors import EncryptionError
from borealis_engine.volume.proto.bodies import INSIGHTS
from borealis_engine.volume.transport.errors import Disconnected, NetError

log = logging.getLogger(__name__)
type Copies = Sequence[tuple[ChunkName, Member]]  # of one chunk, the highest version first
ANSWER_S: Final = 2.0
PAGE_BYTES: Final = 1 << 20
PAGE_S: Final = 2.0  # the probe port closes a connection after 10 s


class ChunkExchange:
    """Stores parts (chunks) of the performance history on the volume's members, and reads them back.

    Each asyncio task needs its own object. Once a request to a member has failed, this object skips that member.
    """

    def __init__(self, volume: Members) -> None:
        self.failures: dict[MemberId, str] = {}
        self.bytes_used: dict[MemberId, int] = {}  # of the members that have stored a chunk
        self._volume = volume
        self._connections = Connections(volume)

    def close(self) -> None:
        """Close the connections."""
        self._connections.close()

    async def store(self, member: Member, name: ChunkName, packed: bytes) -> bool:
        """Store a serialized chunk of performance history on a member, and return whether it is durable there.

        Raise KeyMissing if the volume is encrypted and its data keys have not been decrypted yet.
        """
        if keys := self._volume.keys:
            packed = keys.seal(_name_purpose(name), packed)
        answer = await self._ask(member, ChunkData(name=str(name), text=base64.b64encode(packed).decode()), ChunkList)
        if answer is not None:
            self.bytes_used[member.id] = answer.bytes_used
        return answer is not None

    async def read_page(self, since: int, until: int, first: ChunkName) -> HistoryPage:
        """Return one page of results: the performance history chunks of a period, starting with the chunk `first`.

        A page is limited in bytes and in the time spent reading it. If chunks remain, the result names the next one.
        """
        listed = await self._list_copies(since, until)
        if len(self.failures) >= len(self._volume.config.everyone):
            return HistoryPage(problem="no storage node answers")
        chunks = dict[str, str]()
        size = 0
        problem = ""
        deadline = time.monotonic() + PAGE_S
        for copies in listed:
            name, _ = copies[0]
            if name.key < first.key:
                continue
            if size >= PAGE_BYTES or time.monotonic() > deadline:
                return HistoryPage(chunks=chunks, following=str(name), problem=problem)
            try:
                chunk = await self._fetch(copies)
                chunks[chunk.name] = self._decrypt(chunk)
                size += len(chunk.text)
            except (Disconnected, EncryptionError, ValueError) as error:
                problem = str(error)
        return HistoryPage(chunks=chunks, problem=problem)

    async def repair(self, now: int) -> None:
        """Copy each performance history chunk to the members that lack it, or lack a finished chunk's final version."""
        for copies in await self._list_copies(now - KEPT_S, now):
            newest, _ = copies[0]
            is_open = now < newest.start + CHUNK_S
            current = {member.id for name, member in copies if is_open or name == newest} | self.failures.keys()
            if lacking := [member for member in self._volume.config.everyone if member.id not in current]:
                try:
                    chunk = await self._fetch(copies)
                except Disconnected as error:
                    log.info("could not re-replicate a part of the performance history: %s", error)
                    continue
                for member in lacking:
                    await self._ask(member, chunk, ChunkList)

    async def _list_copies(self, since: int, until: int) -> list[Copies]:
        """Return which members hold each performance history chunk of a period, oldest chunk first."""
        found = defaultdict[tuple[int, int], list[tuple[ChunkName, Member]]](list)
        members = self._volume.config.everyone
        request = ListChunks(since=since, until=until)
        answers = await asyncio.gather(*(self._ask(member, request, ChunkList) for member in members))
        for member, answer in zip(members, answers, strict=True):
            for name in map(ChunkName.parse, answer.names if answer else ()):
                found[name.key].append((name, member))
        return [sorted(found[key], key=lambda copy: -copy[0].version) for key in sorted(found)]

    async def _fetch(self, copies: Copies) -> ChunkData:
        for name, member in copies:
            chunk = await self._ask(member, GetChunk(name=str(name)), ChunkData)
            if chunk is not None and chunk.text:
                return chunk
        raise Disconnected(f"no storage node that answers has an intact copy of chunk {copies[0][0]}")

    def _decrypt(self, chunk: ChunkData) -> str:
        if (keys := self._volume.keys) is None:
            return chunk.text
        return base64.b64encode(keys.open(_name_purpose(chunk.name), base64.b64decode(chunk.text))).decode()

    async def _ask[A: (ChunkData, ChunkList)](self, member: Member, request: ChunkRequest, kind: type[A]) -> A | None:
        """Send a request to a member, and return its answer. On failure, return None with the reason in `failures`."""
        if member.id in self.failures:
            return None
        try:
            async with asyncio.timeout(ANSWER_S), self._connections.conversation(member) as conversation:
                if conversation.version < INSIGHTS:  # each answer names the node's version
                    await conversation.send(ListImages())
                    await conversation.receive()
                if conversation.version < INSIGHTS:
                    raise Disconnected("it runs an older release")
                await conversation.send(request)
                return expect(await conversation.receive(), kind)
        except (NetError, TimeoutError) as error:
            self.failures[member.id] = f"{member.name}: {str(error) or 'no answer in time'}"
            return None


def _name_purpose(name: ChunkName | str) -> str:
    return f"performance history {name}"
