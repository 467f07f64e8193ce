"""Requests for page images and blobs to one storage node, each on a pooled connection.

Every function consumes the whole answer or raises, so the connection serves the next request. NetError covers all that
a node or the network can do wrong.
"""

import io
from collections.abc import Awaitable, Callable

from borealis_engine.volume.client.requests import STORE_S, expect
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.transport.dial import ANSWER_S, Conversation
from borealis_engine.volume.transport.errors import Disconnected, RequestRefused


async def get_blob(
    conversation: Conversation, request: m.GetBlob, take: Callable[[m.BlobData], Awaitable[None]]
) -> None:
    """Read a range of a blob, and pass it to `take` in contiguous pieces. The caller verifies the bytes."""
    at = request.offset
    await conversation.send(request)
    while True:
        piece = expect(await conversation.receive(), m.BlobData)
        if piece.blob != request.blob or piece.offset != at:
            raise Disconnected(f"a piece of blob {piece.blob} at {piece.offset} came where {at} belongs")
        at += len(piece.data)
        await take(piece)
        if piece.last:
            break
    wanted = request.size or piece.size - request.offset
    if at != request.offset + wanted:
        raise Disconnected(f"{at - request.offset} bytes of blob {request.blob} came instead of {wanted}")


async def get_ranges(conversation: Conversation, request: m.GetRanges) -> list[bytes]:
    """Return the bytes of each range. The caller verifies them."""
    await conversation.send(request)
    answer = io.BytesIO(expect(await conversation.receive(), m.BlobData).data)
    return [answer.read(size) for _, size in request.ranges]


async def has_blob(conversation: Conversation, blob: str) -> bool:
    """Return whether the node holds a blob. Raise NetError if it does not answer, since it may still hold the blob."""
    try:
        await get_blob(conversation, m.GetBlob(blob=blob, offset=0, size=1), _ignore)
    except RequestRefused as error:
        if error.refused.reason is m.Reason.UNKNOWN:
            return False
        raise
    return True


async def verify_blob(conversation: Conversation, blob: str) -> None:
    """Have the node read a whole blob, which it verifies as it sends it; raise NetError if that shows damage."""
    await get_blob(conversation, m.GetBlob(blob=blob), _ignore)


async def put_blob(conversation: Conversation, blob: str, size: int, read: Callable[[int], Awaitable[bytes]]) -> None:
    """Upload a blob of `size` bytes. The node has it durably when this returns.

    `read(offset)` returns the next chunk of the blob. It is called again only after that chunk has been sent.
    """
    offset = 0
    while offset < size and conversation.open:  # an early answer means that the node has the blob, or refuses it
        data = await read(offset)
        if not data:
            raise EOFError(f"blob {blob} ends at {offset} of {size} bytes")
        await conversation.send(m.PutBlob(blob=blob, size=size, offset=offset, data=data))
        offset += len(data)
    expect(await conversation.receive(STORE_S), m.BlobStored)


async def publish(conversation: Conversation, manifest: str, *, complete: bool) -> int:
    """Announce a page image to the node. Return how many of the blobs assigned to that node are still missing."""
    await conversation.send(m.Publish(manifest=manifest, complete=complete))
    return expect(await conversation.receive(STORE_S), m.Published).missing


async def list_images(conversation: Conversation, question: m.ListImages, timeout: float = ANSWER_S) -> m.ImageList:
    """Return the images that the node knows."""
    await conversation.send(question)
    return expect(await conversation.receive(timeout), m.ImageList)


async def _ignore(_: m.BlobData) -> None:
    """Discard a piece of a blob whose content is not needed."""
