"""Closes client sessions between transactions during a switchover.

The old writer closes all its sessions. Its agent then relays new connections to the new writer until the endpoint has
moved. The new writer later closes these relayed sessions too, so that their clients reconnect directly.
"""

import asyncio
import logging
import math
from collections.abc import Collection
from contextlib import aclosing
from typing import Final

from borealis_engine.instance.agent.switchover.held_port import LAG_S
from borealis_engine.instance.agent.switchover.peer import await_peer
from borealis_engine.instance.sql_engine.setup import LocalSettings
from borealis_engine.instance.sql_engine.writer import Writer
from borealis_engine.service.host.connections import read_port
from borealis_engine.service.host.errors import InstanceError
from borealis_engine.service.host.shared_closing import SharedClosing
from borealis_engine.volume.transport.tls import Tls

log = logging.getLogger(__name__)
# For a client's open transaction. With COUNTERS_S it stays below RESIGNATION_S of the contract, and below the usual
# timeout for a connection, which is 5 s
TRANSACTIONS_S: Final = 3.0
LOOK_S: Final = 0.005  # polling interval while clients wait; it doubles up to CALM_LOOK_S
CALM_LOOK_S: Final = 0.05
RELAYED_S: Final = 12.0  # for the transactions of relayed sessions. All steps together fit into a pod's grace period


async def close_all_sessions(
    writer: Writer, table: SharedClosing, place: LocalSettings, held: Collection[int], *, overdue: float
) -> None:
    """Close all sessions except replication consumers. `held` are the inodes of the agent's own listening sockets.

    Logged-in sessions are counted by SQL, and clients that have not logged in yet are found in the kernel's socket
    table. A client that logs in between those two reads is missed by both, so two consecutive checks must find no
    client.

    `table` is the shared memory through which the agent asks the server to close sessions. Transactions that began
    before the monotonic time `overdue` are not waited for.
    """
    table.close_all()
    was_empty = False
    pause_s = LOOK_S
    async with aclosing(writer.close_idle_sessions("", table.is_young, overdue)) as counts:
        async for left in counts:
            is_empty = not left and not await asyncio.to_thread(_has_newcomers, table, place, held)
            if is_empty and was_empty:
                return
            was_empty = is_empty
            if not is_empty:
                await asyncio.sleep(pause_s)
                pause_s = min(2 * pause_s, CALM_LOOK_S)


def _has_newcomers(table: SharedClosing, place: LocalSettings, held: Collection[int]) -> bool:
    use = read_port(place.addresses, place.port)
    return any(map(table.is_young, use.accepted)) or any(inode not in held for inode in use.backlogged)


async def close_relayed_sessions(writer: Writer, table: SharedClosing, predecessor: str, tls: Tls) -> None:
    """Close the sessions that pass through the previous writer's pod, so that their clients reconnect directly.

    First wait until that pod, at the address `predecessor`, accepts no new connections. `table` is the shared memory
    through which the agent asks the server to close sessions.
    """
    if await await_peer(predecessor, tls, lambda status: not status.holds_clients, seconds=2 * LAG_S) is None:
        return
    try:
        with table.closing_peer(predecessor):
            closing = writer.close_idle_sessions(predecessor, table.is_young, -math.inf)
            async with asyncio.timeout(RELAYED_S), aclosing(closing) as counts:
                while await anext(counts):  # noqa: ASYNC110 - the server has no event for it
                    await asyncio.sleep(CALM_LOOK_S)
    except (InstanceError, TimeoutError) as error:
        reason = str(error) or "their transactions are still open"
        log.warning("could not close the sessions relayed by the previous writer at %s: %s", predecessor, reason)
