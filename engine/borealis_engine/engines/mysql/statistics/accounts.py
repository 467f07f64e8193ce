"""Counts the connections of each MySQL account that has a connection limit.

A thread shows its user name and its client's address, but not its account. This module therefore chooses the account as
the server does at login: the one with the most specific host that matches the address.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Iterable
from ipaddress import ip_address, ip_network
from typing import Final

from borealis_engine.engines.mysql.sql.session import Sessions
from borealis_engine.engines.mysql.statistics.figures import CLIENTS
from borealis_engine.instance.sql_engine.statistics import LimitUse

_CONNECTIONS: Final = f"select cast(user as binary), host, count(*) from {CLIENTS} where is_connection group by 1, 2"
_LIMITS: Final = """
    select cast(user as binary), host, coalesce(nullif(max_user_connections, 0), @@global.max_user_connections)
    from mysql.user
    where @@global.max_user_connections > 0 or user in (select user from mysql.user where max_user_connections > 0)
"""


async def list_limit_uses(sessions: Sessions) -> list[LimitUse]:
    """Return the connections of the accounts that have a limit, of their own or by the parameter."""
    limits = defaultdict[bytes, dict[str, int]](dict)  # by user and host
    for user, host, limit in await sessions.rows(_LIMITS):
        limits[user][host] = int(limit)
    if not limits:
        return []
    used = Counter[tuple[bytes, str]]()
    for user, address, count in await sessions.rows(_CONNECTIONS):
        host = choose_host(limits[user], address or "")
        if host is not None and limits[user][host]:
            used[user, host] += count
    return [LimitUse(user.decode(), True, count, limits[user][host]) for (user, host), count in used.items()]


def choose_host(hosts: Iterable[str], address: str) -> str | None:
    """Return which of the hosts of one user's accounts applies to a client at `address`; None if none matches."""
    return min((host for host in hosts if _matches(host, address)), key=_rank, default=None)


def _matches(host: str, address: str) -> bool:
    if "/" not in host:
        pattern = re.escape(host or "%").replace("%", ".*").replace("_", ".")
        return re.fullmatch(pattern, address, re.IGNORECASE) is not None
    try:
        return ip_address(address) in ip_network(host)
    except ValueError:  # the client uses the socket, or the host is no valid network
        return False


def _rank(host: str) -> tuple[int, int]:
    """Order addresses first, then networks in CIDR and in netmask notation, then patterns, then the empty host."""
    if "/" in host:
        has_netmask = "." in host.partition("/")[2]
        return 1 + has_netmask, -ip_network(host).prefixlen
    if wildcard := re.search("[%_]", host):
        return 3, -wildcard.start()
    return (0, 0) if host else (4, 0)
