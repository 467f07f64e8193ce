"""Follows the status of the other instance of a switchover, so that no later step depends on the operator."""

import asyncio
import logging
from collections.abc import Callable, Sequence
from typing import Final

import aiohttp

from borealis_engine.contract.names import EVENTS, ROLE_INSTANCE
from borealis_engine.contract.status import InstanceStatus
from borealis_engine.contract.switchover import HOST_PATTERNS
from borealis_engine.service.status_stream import read_statuses, render_url
from borealis_engine.volume.transport.errors import PeerRejected
from borealis_engine.volume.transport.tasks import describe_error
from borealis_engine.volume.transport.tls import Tls

log = logging.getLogger(__name__)
LONGEST: Final = 1 << 20  # bytes of a status
TIMEOUT: Final = aiohttp.ClientTimeout(total=None, connect=5.0, sock_read=5.0)


async def await_peer(
    address: str, tls: Tls, wanted: Callable[[InstanceStatus], bool], *, seconds: float
) -> InstanceStatus | None:
    """Wait for a status of the instance at `address` that satisfies `wanted`. Return None on error or timeout."""
    try:
        async with (
            asyncio.timeout(seconds),
            aiohttp.ClientSession(read_bufsize=LONGEST, timeout=TIMEOUT, raise_for_status=True) as session,
            session.get(render_url(address, EVENTS), ssl=tls.client) as response,
        ):
            transport = response.connection.transport if response.connection else None
            tls.require(transport.get_extra_info("ssl_object") if transport else None, ROLE_INSTANCE)
            async for status in read_statuses(response.content, InstanceStatus.from_json):
                if wanted(status):
                    return status
    except (OSError, aiohttp.ClientError, PeerRejected, TypeError, ValueError) as error:
        log.info("switchover: could not follow the status of the instance at %s: %s", address, describe_error(error))
    return None


async def fetch_host_patterns(session: aiohttp.ClientSession, address: str, tls: Tls) -> Sequence[str] | None:
    """Fetch the host parts of the MySQL accounts (user@host) from the writer at `address`; None on failure."""
    if session.closed:  # the relay has ended
        return None
    try:
        async with session.get(render_url(address, HOST_PATTERNS), ssl=tls.client, timeout=TIMEOUT) as response:
            response.raise_for_status()
            return list((await response.json())["patterns"])
    except (OSError, aiohttp.ClientError, KeyError, TypeError, ValueError) as error:
        log.warning(
            "could not read the accounts' host patterns from the new writer at %s, so clients are not relayed: %s",
            address,
            describe_error(error),
        )
        return None
