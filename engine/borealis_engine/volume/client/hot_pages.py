"""Stores the list of hot pages on the storage nodes, so that the next instance can prewarm its buffers.

The list may be read from any one node. These functions never raise: without a list, an instance merely starts with cold
buffers. Each request opens its own connection, because a node of an older release closes the connection on this
request, and the connection pool would then mark that node as failed.

The list of an encrypted volume is encrypted too, because it shows which relations there are and which parts of them are
used.
"""

import base64
import logging
from typing import Final

from borealis_engine.contract.volume import Member
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.client.requests import expect
from borealis_engine.volume.core.messages import HotPages
from borealis_engine.volume.encryption.errors import EncryptionError
from borealis_engine.volume.transport.dial import converse
from borealis_engine.volume.transport.errors import NetError

log = logging.getLogger(__name__)
_PURPOSE: Final = "hot pages"


async def recall_hot_pages(volume: Members) -> str:
    """Return the list of hot pages from the first storage node that has a readable one, or an empty string."""
    for member in volume.config.everyone:
        if pages := await _exchange(volume, member, ""):
            try:
                return pages if volume.keys is None else volume.keys.open(_PURPOSE, base64.b64decode(pages)).decode()
            except (EncryptionError, ValueError) as error:
                log.warning("could not decrypt the list of pages to prewarm: %s", error, extra={"peer": member.name})
    return ""


async def remember_hot_pages(volume: Members, pages: str) -> None:
    """Store the list of hot pages on one node at a time, so that at most one such fsync can delay a commit."""
    if pages and volume.keys is not None:
        pages = base64.b64encode(volume.keys.seal(_PURPOSE, pages.encode())).decode()
    for member in volume.config.everyone:
        await _exchange(volume, member, pages)


async def _exchange(volume: Members, member: Member, pages: str) -> str:
    """Send a list of hot pages to a node (empty to only read), and return the list that the node now stores."""
    try:
        async with converse(volume.endpoint, member) as conversation:
            await conversation.send(HotPages(pages=pages))
            return expect(await conversation.receive(), HotPages).pages
    except NetError as error:
        log.debug("could not read or store the list of pages to prewarm: %s", error, extra={"peer": member.name})
        return ""
