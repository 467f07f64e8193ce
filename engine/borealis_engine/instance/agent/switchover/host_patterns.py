"""Decides which clients may be relayed to a server that chooses accounts by the client's address, as MySQL does.

The new writer sees a relayed client as coming from the old writer's address, and might choose a different account.

Invariant: a client is relayed only if every account's host pattern matches both addresses or neither. Otherwise the
relay could, for example, bypass a locked account that matches only the client's address.
"""

import asyncio
import logging
import re
import time
from collections.abc import Awaitable, Callable, Sequence
from fnmatch import fnmatchcase
from ipaddress import IPv4Address, IPv4Network
from typing import Final

log = logging.getLogger(__name__)
_AS_GLOB: Final = str.maketrans("%_", "*?")


class RelayAdmission:
    """Decides which clients the old writer may forward to the new writer during a switchover.

    Forwarding changes the client's apparent address, which must not make MySQL select a different account.
    """

    def __init__(self, relay: str, fetch_patterns: Callable[[], Awaitable[Sequence[str] | None]]) -> None:
        """Create the check for clients that are relayed to the new writer from this pod's address, `relay`.

        `fetch_patterns` returns the host patterns of the new writer's accounts, or None on error.
        """
        self._relay = relay
        self._fetch_patterns = fetch_patterns
        self._fetching = asyncio.Lock()
        self._patterns: Sequence[str] | None = None
        self._asked_at = 0.0
        self._verdicts = dict[str, bool]()  # by the client's address; reset when the patterns change

    async def admits(self, client: str) -> bool:
        """Return whether the client at address `client` would get the same account if forwarded to the new writer.

        The host patterns of the writer's accounts are fetched anew. Concurrent callers share one fetch.
        """
        arrived_at = time.monotonic()
        async with self._fetching:
            if self._asked_at <= arrived_at:
                asked_at = time.monotonic()
                patterns = await self._fetch_patterns()
                self._asked_at = asked_at
                if patterns != self._patterns:
                    self._patterns = patterns
                    self._verdicts.clear()
        if self._patterns is None:
            return False
        if client not in self._verdicts:
            differing = [each for each in self._patterns if tells_apart(each, client, self._relay)]
            if differing:
                log.warning(
                    "could not relay clients at %s to the new writer, because of accounts with the host %r: "
                    "a relayed client could be matched to the wrong account",
                    client,
                    differing[0],
                )
            self._verdicts[client] = not differing
        return self._verdicts[client]


def tells_apart(pattern: str, one: str, other: str) -> bool:
    """Return whether a host pattern matches only one of two IP addresses. Assume so if it cannot be parsed."""
    try:
        return _matches(pattern, one) != _matches(pattern, other)
    except ValueError:
        return True


def _matches(pattern: str, address: str) -> bool:
    """Match an address as MySQL's ACL_HOST_AND_IP::compare_hostname does without name resolution."""
    if re.search(r"[\\*?\[]", pattern):
        raise ValueError(pattern)
    network, is_masked, suffix = pattern.partition("/")
    if not is_masked:
        return fnmatchcase(address, pattern.lower().translate(_AS_GLOB))
    mask = IPv4Address(suffix) if "." in suffix else IPv4Network(pattern, strict=False).netmask
    return ":" not in address and not (int(IPv4Address(address)) ^ int(IPv4Address(network))) & int(mask)
