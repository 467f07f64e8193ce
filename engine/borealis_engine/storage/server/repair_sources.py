"""Fetches log from other members to repair a damaged journal.

Invariant: the fetched log is identical to the lost log. It is either requested for this node's own epoch, whose log is
the same on all members, or it is the other member's committed log. Committed log is known to match only up to the
durable LSN that this node knows. Above that LSN, it must match a CRC that survived in the damaged journal.
"""

import logging
from typing import Protocol

from borealis_engine.contract.volume import Lsn
from borealis_engine.storage.disk.holes import Hole, RepairPiece, fill
from borealis_engine.volume.client.requests import read_log_bytes
from borealis_engine.volume.core.journal import NOBODY, DurableState
from borealis_engine.volume.core.member.node import Node
from borealis_engine.volume.transport.channel import Endpoint
from borealis_engine.volume.transport.errors import NetError

log = logging.getLogger(__name__)


class Peers(Protocol):
    """The interface through which a storage node reaches the other members."""

    node: Node
    endpoint: Endpoint  # this node on connections to its peers


async def fetch_log(
    peers: Peers, hole: Hole, live: Lsn, state: DurableState, *, durable: Lsn
) -> list[RepairPiece] | None:
    """Fetch the log of the damaged journal range `hole` from other members, and return the writes that repair it.

    Return None if no member supplies matching log. Only log below the LSN `live` is fetched, because the rest has since
    been truncated. `state` is the node's state according to the damaged journal, and `durable` is the volume's durable
    LSN as far as this node knows.
    """
    size = hole.upto - hole.lsn
    start = max(hole.lsn, state.floor)
    if live <= hole.lsn:
        return fill(hole, bytes(size), live=live, same=True)
    for member in peers.node.config.members:
        if member.id == peers.node.member:
            continue
        for bound, same in ((NOBODY, live <= durable), (state.epoch, True)):
            try:
                data = await read_log_bytes(peers.endpoint, member, start=start, upto=live, epoch=bound)
            except NetError as error:
                log.info(
                    "could not fetch log to repair the damaged journal: %s",
                    error,
                    extra={"peer": member.name, "lsn": hole.lsn},
                )
                continue
            if start + len(data) != live:
                continue
            data = (bytes(start - hole.lsn) + data).ljust(size, b"\0")
            pieces = fill(hole, data, live=live, same=same, floor=state.floor)
            if pieces is not None:
                return pieces
    return None
