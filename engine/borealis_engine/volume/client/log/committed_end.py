"""Finds an LSN that covers every commit acknowledged so far on a volume, without disturbing the volume's writer.

One storage node knows only a lower bound of the durable LSN: the node may be partitioned, or the writer may have failed
before announcing that LSN. But each commit is on four of the six members, so among any three members at least one has
the commit in its log.
"""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn, Member, MemberId
from borealis_engine.service.backoff import Backoff
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.errors import FeedBroken
from borealis_engine.volume.client.log.log_source import BEGINNING, LogSource, ask_for_durable
from borealis_engine.volume.client.requests import expect
from borealis_engine.volume.core.history import epoch_of
from borealis_engine.volume.core.messages import LONG_HOLD_S, LONG_WATCH, History, Position, PreVote, PreVoteReply
from borealis_engine.volume.transport.errors import NetError

ANSWER_S: Final = 2.0  # seconds for a member to answer
STRAGGLER_S: Final = 0.1  # seconds for the other members, once three have answered
PAUSE_S: Final = 0.1
NOBODY: Final = PreVote(epoch=Epoch(0), owner="")  # asks for the position, and for no vote


async def find_committed_end(
    connections: Connections, source: LogSource, start: Lsn = BEGINNING
) -> tuple[History, Lsn]:
    """Return the epoch history, and a durable LSN that covers every commit acknowledged before this call.

    Querying a node also streams its log from `start` on, so pass an LSN near the end of the log if one is known.

    The call waits until three members have answered, and the end of their log is known to be committed. If the volume
    has no writer, that can take until a new writer is elected.
    """
    backoff = Backoff(PAUSE_S)
    while len(positions := await _ask_all(connections, connections.config.members)) < connections.config.read_quorum:
        await backoff.wait()
    epoch, flush = max(position.rank for position in positions.values())
    backoff.reset()
    while True:
        for member in [member for member in source.order() if member.id in positions]:
            try:
                history, durable = await ask_for_durable(source, member, start)
            except FeedBroken:
                continue
            # A later epoch begins with all commits of the earlier ones
            if epoch_of(history) >= epoch > 0:
                required = flush if epoch_of(history) == epoch else history[-1].start
                if durable >= required:
                    return history, durable
            source.demote(member)
        await backoff.wait()
        positions = await _ask_all(connections, connections.config.members)  # only to know which ones do not hang


async def ask_pre_vote(connections: Connections, member: Member, question: PreVote = NOBODY) -> PreVoteReply | None:
    """Query a member's log position and its view of the leader's lease, using a non-binding vote request.

    Return None, after a pause, if it does not answer.
    """
    timeout = ANSWER_S + (LONG_HOLD_S if question == LONG_WATCH else 0.0)
    try:
        async with asyncio.timeout(timeout), connections.conversation(member) as conversation:
            await conversation.send(question)
            return expect(await conversation.receive(timeout), PreVoteReply)
    except NetError, TimeoutError:
        await asyncio.sleep(PAUSE_S)
        return None


async def knows_more(connections: Connections, member: Member, known: tuple[Epoch, Lsn]) -> bool:
    """Return whether a member answers with a higher (epoch, durable LSN) than `known`. The connection is reused."""
    reply = await ask_pre_vote(connections, member)
    return reply is not None and reply.position.known > known


async def _ask_all(connections: Connections, members: Iterable[Member]) -> dict[MemberId, Position]:
    """Return the log position of each member that answers, without letting a hung member delay a read quorum."""
    positions = dict[MemberId, Position]()

    async def ask(member: Member) -> None:
        if (reply := await ask_pre_vote(connections, member)) is not None:
            positions[member.id] = reply.position
            if len(positions) == connections.config.read_quorum:
                timeout.reschedule(asyncio.get_running_loop().time() + STRAGGLER_S)

    with suppress(TimeoutError):
        async with asyncio.timeout(None) as timeout:
            await asyncio.gather(*map(ask, members))
    return positions
