"""Requests a fresh page image for a starting instance that would otherwise replay much log.

Invariant: the instance can always start without the new image. It waits for a bounded time, and only while the
materializer keeps reporting that an image would be faster than replay.

See docs/design/images.md#images-on-demand.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from borealis_engine.contract.volume import Lsn, Member
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.image_feedback import merge_feedback
from borealis_engine.volume.client.requests import expect
from borealis_engine.volume.core.history import branch_start
from borealis_engine.volume.core.messages import History, ImageFeedback, ListImages, RequestImage
from borealis_engine.volume.proto.bodies import SPILLING
from borealis_engine.volume.transport.errors import NetError

log = logging.getLogger(__name__)
ASK_S: Final = 0.2
ANSWER_S: Final = 1.0
STRAGGLER_S: Final = 0.2  # seconds for the other members, once a write quorum has answered
PATIENCE_S: Final = 15.0  # beyond the seconds that the image would save; where CPU is short, replay is slow too


async def demand_image(
    connections: Connections, history: History, end: Lsn, on_wait: Callable[[], None] = lambda: None
) -> bool:
    """Request a page image up to the LSN `end`, and wait for it if the materializer reports that this saves time.

    Return whether the call waited. The wait is bounded, so True does not guarantee that the image exists.
    """

    def is_offered(heard: ImageFeedback) -> bool:
        return heard.saves_s > 0 and heard.imaged < end and heard.replayed > branch_start(history)

    began = time.monotonic()
    heard = await _request(connections, end)
    if not is_offered(heard):
        return False
    on_wait()
    saves_s = heard.saves_s
    offered_at = began
    while time.monotonic() - began < saves_s + PATIENCE_S:
        await asyncio.sleep(ASK_S)
        before = heard
        heard = await _request(connections, end)
        if is_offered(heard):
            offered_at = time.monotonic()
        elif heard.replayed >= before.replayed or time.monotonic() - offered_at > ANSWER_S:
            break
        else:  # the member with the latest report has not answered in time
            heard = before
    log.info("waited %.1f s for a new page image to avoid %.1f s of log replay", time.monotonic() - began, saves_s)
    return True


async def _request(connections: Connections, end: Lsn) -> ImageFeedback:
    answers = list[ImageFeedback]()

    async def ask(member: Member) -> None:
        answers.append(await _ask_member(connections, member, end))
        if len(answers) == connections.config.write_quorum and not timeout.expired():
            timeout.reschedule(asyncio.get_running_loop().time() + STRAGGLER_S)

    with suppress(TimeoutError):
        async with asyncio.timeout(ANSWER_S) as timeout:
            await asyncio.gather(*map(ask, connections.config.members))
    return merge_feedback(answers)


async def _ask_member(connections: Connections, member: Member, end: Lsn) -> ImageFeedback:
    """Send `RequestImage` to a member. Return empty feedback if it is unreachable or runs an earlier release."""
    try:
        async with connections.conversation(member) as conversation:
            if conversation.version < SPILLING:  # responses carry the node's version, and a clone may send this request
                await conversation.send(ListImages())
                await conversation.receive()
            if conversation.version >= SPILLING:
                await conversation.send(RequestImage(end=end))
                return expect(await conversation.receive(), ImageFeedback)
    except NetError as error:
        log.debug("could not request a new page image: %s", error, extra={"peer": member.name})
    return ImageFeedback()
