"""Sends the requests that store, read and retain spilled pages to one storage node, on pooled connections.

Every function reads the whole response or raises a NetError. No request is sent to a node whose release does not
support spilling.
"""

import asyncio
import io
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

from borealis_engine.contract.volume import Member
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.requests import STORE_S, expect
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.proto.bodies import PROTECTING, SPILLING
from borealis_engine.volume.proto.frames import PIECE
from borealis_engine.volume.transport.dial import Conversation
from borealis_engine.volume.transport.errors import NetError, RequestRefused


class NodeOutdated(NetError):
    """A storage node runs a release that does not support spilled pages."""


@asynccontextmanager
async def converse_about_spill(
    connections: Connections, member: Member, *, since: int = SPILLING
) -> AsyncIterator[Conversation]:
    """Check out a connection for requests of protocol version `since`. Raise NodeOutdated if the node lacks it."""
    async with connections.conversation(member) as conversation:
        if conversation.version < SPILLING:
            # Every release answers this question, and each answer names the node's version
            await conversation.send(m.StandbyFeedback())
            await conversation.receive()
        if conversation.version >= since:
            yield conversation
            return
    raise NodeOutdated("it runs an earlier release")


def is_refusal(error: BaseException, reason: m.Reason) -> bool:
    """Return whether an error is a node's refusal for that reason."""
    return isinstance(error, RequestRefused) and error.refused.reason is reason


async def put_spill(conversation: Conversation, request: m.BeginSpill, data: bytes) -> None:
    """Upload a blob of spilled pages to a storage node."""
    await conversation.send(request)
    expect(await conversation.receive(), m.SpillRenewed)
    try:
        for offset in range(0, len(data), PIECE):
            await conversation.send(m.PutSpill(data=data[offset : offset + PIECE]))
            await asyncio.sleep(0)  # `send` encrypts, and waits only for a slow peer
        expect(await conversation.receive(STORE_S), m.BlobStored)
    except RequestRefused:
        conversation.close()  # each further piece may get a refusal of its own
        raise


async def get_spill(conversation: Conversation, request: m.GetSpill) -> list[bytes]:
    """Read byte ranges of a spilled blob, which must fit into one message together. The caller verifies them."""
    await conversation.send(request)
    answer = io.BytesIO(expect(await conversation.receive(), m.BlobData).data)
    return [answer.read(size) for _, size in request.ranges]


async def renew_spill(conversation: Conversation, request: m.RenewSpill | m.EndSpill) -> int:
    """Renew or end the lease under which a storage node keeps an instance's spilled blobs.

    Return the node's stamp, a number that changes when the node restarts or deletes a blob on its own initiative.
    """
    await conversation.send(request)
    return expect(await conversation.receive(STORE_S), m.SpillRenewed).stamp


async def protect_spill(conversation: Conversation, request: m.ProtectSpill | None) -> bool:
    """Protect a writer's lease on a storage node. Return False without a request, or if the node's release cannot."""
    if request is None or conversation.version < PROTECTING:
        return False
    await conversation.send(request)
    expect(await conversation.receive(STORE_S), m.SpillRenewed)
    return True


async def list_spill(conversation: Conversation, lease: str) -> set[str]:
    """Return the names of the spilled blobs that a storage node holds under one instance's `lease`."""
    names = set[str]()
    request = m.ListSpill(lease=lease)
    while True:
        await conversation.send(request)
        listed = expect(await conversation.receive(), m.SpillList).blobs
        names.update(listed)
        if len(listed) < m.MAX_SPILL_NAMES:
            return names
        request = replace(request, after=listed[-1])
