"""Single requests to a storage node, each on a connection of its own: read or follow the log, get or put an image.

Invariant: returned data is contiguous and, for images, has the requested digest. Wrong data or a gap is an error.
"""

import hashlib
from collections.abc import AsyncGenerator, AsyncIterable, Callable
from contextlib import aclosing

from borealis_engine.contract.volume import Epoch, Lsn, Member
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.transport.channel import Endpoint
from borealis_engine.volume.transport.dial import Conversation, converse
from borealis_engine.volume.transport.errors import Disconnected

type OnOpen = Callable[[Conversation], None]

STORE_S = 60.0  # a node may take so long to make an image durable
FEED_SILENCE_S = 3.0  # nodes send an empty Feed each second when there is nothing new


async def read_log(
    endpoint: Endpoint, member: Member, *, start: Lsn, upto: Lsn, epoch: Epoch
) -> AsyncGenerator[m.LogData]:
    """Return the log from `start` to `upto` in contiguous pieces, as far as the node holds it (may end early)."""
    async with (
        converse(endpoint, member) as conversation,
        aclosing(read_on(conversation, member, start=start, upto=upto, epoch=epoch)) as pieces,
    ):
        async for piece in pieces:
            yield piece


async def read_on(
    conversation: Conversation, member: Member, *, start: Lsn, upto: Lsn, epoch: Epoch
) -> AsyncGenerator[m.LogData]:
    """Yield a storage node's log from `start` to `upto`, as far as the node has it, over an open connection.

    The node refuses unless its last epoch is `epoch`. With 0, it accepts any epoch but sends only durable log.
    """
    at = start
    await conversation.send(m.Read(epoch=epoch, start=start, upto=upto))
    while True:
        piece = expect(await conversation.receive(), m.LogData)
        if piece.lsn != at or piece.lsn + len(piece.data) > upto:
            raise Disconnected(f"{member.name} sent log at {piece.lsn} where {at} belongs")
        at = Lsn(at + len(piece.data))
        if piece.data:
            yield piece
        if piece.last:
            return


async def read_log_bytes(endpoint: Endpoint, member: Member, *, start: Lsn, upto: Lsn, epoch: Epoch) -> bytes:
    """Return the log from `start` to `upto` as one byte string; shorter if the node holds less."""
    return b"".join([piece.data async for piece in read_log(endpoint, member, start=start, upto=upto, epoch=epoch)])


async def subscribe(
    endpoint: Endpoint,
    member: Member,
    *,
    start: Lsn,
    batched: bool = False,
    paced: bool = False,
    on_open: OnOpen | None = None,
) -> AsyncGenerator[m.Feed]:
    """Stream a storage node's durable log from `start` on, for as long as the caller iterates.

    The node sends log after each commit, or else 10 times a second with `batched`, or 30 times with `paced`. A message,
    possibly empty, arrives at least every second. The log is contiguous, except that a message with a new epoch history
    may go back to the new leader's start LSN. Raise Disconnected if the node times out or disconnects.
    """
    async with converse(endpoint, member) as conversation:
        if on_open is not None:
            on_open(conversation)
        await conversation.send(m.Subscribe(start=start, batched=batched, paced=paced))
        while True:
            yield expect(await conversation.receive(FEED_SILENCE_S), m.Feed)


async def get_image(endpoint: Endpoint, member: Member, image: str) -> AsyncGenerator[m.ImageData]:
    """Yield the blob in contiguous pieces. Raise Disconnected after the last one if the digest is not `image`."""
    digest = hashlib.sha256()
    at = 0
    async with converse(endpoint, member) as conversation:
        await conversation.send(m.GetImage(image=image))
        while True:
            piece = expect(await conversation.receive(), m.ImageData)
            if piece.image != image or piece.offset != at:
                raise Disconnected(f"{member.name} sent a wrong piece of image {image}")
            digest.update(piece.data)
            at += len(piece.data)
            yield piece
            if at >= piece.size:
                break
    if digest.hexdigest() != image:
        raise Disconnected(f"{member.name} sent image {digest.hexdigest()} for {image}")


async def put_image(endpoint: Endpoint, member: Member, *, image: str, size: int, pieces: AsyncIterable[bytes]) -> None:
    """Upload a blob of `size` bytes; returns once the node has it durably."""
    offset = 0
    async with converse(endpoint, member) as conversation:
        async for data in pieces:
            await conversation.send(m.PutImage(image=image, size=size, offset=offset, data=data))
            offset += len(data)
        expect(await conversation.receive(STORE_S), m.ImageStored)


def expect[M: m.Message](message: m.Message, kind: type[M]) -> M:
    """Return the message if it has the type `kind`; otherwise raise Disconnected."""
    if not isinstance(message, kind):
        raise Disconnected(f"{type(message).__name__} came where {kind.__name__} was due")
    return message
