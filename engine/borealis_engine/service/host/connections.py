"""The TCP connections of this network namespace, as the kernel lists them in /proc/net."""

import ipaddress
import struct
from collections.abc import Collection
from pathlib import Path
from typing import Final, NamedTuple

# ESTABLISHED, and CLOSE_WAIT: the client has gone, but the server may still run its last statement
OPEN: Final = ("01", "08")
LISTEN: Final = "0A"


class _SocketRow(NamedTuple):
    peer: str
    state: str
    received: int  # bytes that are not read yet; of a listener, connections that are not accepted yet
    inode: int  # 0 until the connection is accepted


class PortUse(NamedTuple):
    """The state of a listening TCP port: its accepted connections, and the listeners with connections waiting."""

    accepted: list[int]  # the peer's port of each open connection that a process has accepted
    backlogged: list[int]  # the inodes of the listeners at which connections wait


def list_clients(addresses: Collection[str], port: int) -> list[str]:
    """Return the peer's address for each open connection to a port on these local addresses."""
    return [str(_parse(row.peer)) for row in _read_rows(addresses, port) if row.state in OPEN]


def read_port(addresses: Collection[str], port: int) -> PortUse:
    """Return the accepted connections and the backlogged listeners of a port on these local addresses."""
    rows = _read_rows(addresses, port)
    return PortUse(
        accepted=[int(row.peer.partition(":")[2], 16) for row in rows if row.state in OPEN and row.inode],
        backlogged=[row.inode for row in rows if row.state == LISTEN and row.received],
    )


def _read_rows(addresses: Collection[str], port: int) -> list[_SocketRow]:
    """Return each socket of the port once. The kernel may list one twice if others are opened during the read."""
    rows = dict[tuple[str, str], _SocketRow]()
    local = {ipaddress.ip_address(each) for each in addresses}
    ending = f":{port:04X}"
    for table in {"tcp6" if each.version == 6 else "tcp" for each in local}:
        for line in Path("/proc/net", table).read_text().splitlines()[1:]:
            _, own, peer, state, rest = line.split(maxsplit=4)
            if state in (*OPEN, LISTEN) and own.endswith(ending) and _parse(own) in local:
                queues, _, _, _, _, inode, *_ = rest.split()
                identity = inode if state == LISTEN else peer  # several listeners may share an address
                rows[own, identity] = _SocketRow(peer, state, int(queues.partition(":")[2], 16), int(inode))
    return list(rows.values())


def _parse(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    """Parse `0100007F:1538`. The kernel prints an address as words of 32 bits in the machine's byte order."""
    words = struct.iter_unpack(">I", bytes.fromhex(text.partition(":")[0]))
    return ipaddress.ip_address(b"".join(struct.pack("=I", word) for (word,) in words))
