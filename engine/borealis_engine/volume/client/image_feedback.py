"""Exchanges state between the materializer and the writer through the storage nodes; they have no direct connection."""

import asyncio
import logging
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

from borealis_engine.contract.volume import Member
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.requests import expect
from borealis_engine.volume.client.spilling.requests import NodeOutdated, converse_about_spill
from borealis_engine.volume.core.messages import MAX_SPILL_NAMES, ImageFeedback, ReleaseBlobs, Replayed
from borealis_engine.volume.proto.bodies import LAYOUTS, TYPES
from borealis_engine.volume.transport.errors import NetError

log = logging.getLogger(__name__)
ANSWER_S: Final = 2.0
RELEASE_S: Final = 10.0


async def exchange_image_feedback(connections: Connections, told: ImageFeedback) -> ImageFeedback:
    """Send the writer's or the materializer's state to all members, and return their merged answers.

    Storage nodes that hold only pages receive the report only if it says that the volume is full.
    """
    nodes = connections.config.storage_nodes if told.is_full else connections.config.members
    answers = await asyncio.gather(*(_tell(connections, node, told, ANSWER_S) for node in nodes))
    return merge_feedback(answers)


async def tell_member(connections: Connections, number: int, told: ImageFeedback) -> ImageFeedback | None:
    """Send the writer's or the materializer's state to one member, and return the member's merged view of both.

    `number` is the member's index, modulo the number of members. Return None if the member does not respond.
    """
    members = connections.config.members
    return await _tell(connections, members[number % len(members)], told, ANSWER_S)


def merge_feedback(answers: Iterable[ImageFeedback | None]) -> ImageFeedback:
    """Merge the storage nodes' answers into one, based on the most advanced report of the materializer.

    The result says that the volume is full if any answer does, and has the highest LSN for which any instance has
    requested a page image.
    """
    known = [ImageFeedback(), *filter(None, answers)]
    latest = max(known, key=lambda each: (each.replayed, each.imaged, each.saves_s, each.is_capturing))
    return replace(latest, is_full=any(each.is_full for each in known), wanted=max(each.wanted for each in known))


async def exchange_replayed(connections: Connections, told: Replayed) -> Replayed | None:
    """Tell all members how far the log is known to replay, and return the furthest answer; None if none came.

    A member of an earlier release counts as one that has received no report.
    """
    members = connections.config.members
    answers = await asyncio.gather(*(_tell(connections, node, told, ANSWER_S, outdated=Replayed()) for node in members))
    return max(filter(None, answers), default=None)


async def release_blobs(connections: Connections, blobs: Sequence[str]) -> None:
    """Let all storage nodes drop blobs that no image will reference. A node that misses this drops them later."""
    for start in range(0, len(blobs), MAX_SPILL_NAMES):
        request = ReleaseBlobs(blobs=tuple(blobs[start : start + MAX_SPILL_NAMES]))
        await asyncio.gather(
            *(_tell(connections, node, request, RELEASE_S) for node in connections.config.storage_nodes)
        )


async def _tell[Hint: (ImageFeedback, ReleaseBlobs, Replayed)](
    connections: Connections, node: Member, hint: Hint, seconds: float, *, outdated: Hint | None = None
) -> Hint | None:
    """Send an advisory message. Return the node's answer, `outdated` if it is too old, or None if it is unreachable."""
    since = LAYOUTS[TYPES[type(hint)]].since
    try:
        async with asyncio.timeout(seconds), converse_about_spill(connections, node, since=since) as conversation:
            await conversation.send(hint)
            return expect(await conversation.receive(), type(hint))
    except NodeOutdated:
        return outdated
    except (NetError, TimeoutError) as error:
        log.debug("%s request to a storage node failed: %s", type(hint).__name__, error, extra={"peer": node.name})
        return None
