"""Simulates network connections, whose messages may be delayed, stalled, lost in a partition, or duplicated.

Messages are ordered within a connection, but not across connections. A broken connection may still deliver messages
that were sent earlier, because real networks also deliver late packets of an old connection.
"""

from collections.abc import Callable
from typing import Protocol

from borealis_engine.contract.volume import MemberId
from borealis_engine.testing.simulator.model.clockwork import Clockwork
from borealis_engine.volume.core.effects import Conn
from borealis_engine.volume.core.messages import Envelope, GetImage, Message, Read, Subscribe


class ServerEnd(Protocol):
    """The node's end of a connection."""

    id: MemberId
    name: str
    zone: str
    up: bool

    def accept(self, link: Link) -> None: ...
    def request(self, link: Link, envelope: Envelope) -> None: ...
    def hung_up(self, link: Link) -> None: ...


class ClientEnd(Protocol):
    """The client side of a simulated connection to a storage node: an instance, a reader or another node."""

    name: str

    def answer(self, link: Link, envelope: Envelope) -> None: ...
    def lost(self, link: Link) -> None: ...


class Network:
    """A simulated network: the connections from clients to storage nodes, with their delays and partitions."""

    def __init__(self, world: Clockwork) -> None:
        self.world = world
        self.blocked: set[tuple[str, str]] = set()
        self.delay = world.random.choice((0.001, 0.004, 0.02))
        self.repeats = world.random.random() < 0.3
        self.links: set[Link] = set()
        self.late: Callable[[Link, Message], float] | None = None  # earliest arrival of a message
        self._conns = 0

    def cut(self, one: str, other: str) -> bool:
        """Return whether these two ends cannot reach each other."""
        return (one, other) in self.blocked or (other, one) in self.blocked

    def connect(self, client: ClientEnd, server: ServerEnd) -> Link | None:
        """Return a new connection, or None if the server is down or cannot be reached."""
        if not server.up or self.cut(client.name, server.name):
            return None
        self._conns += 1
        link = Link(self, Conn(self._conns), client, server)
        self.links.add(link)
        server.accept(link)
        return link


class Link:
    """One connection between a client and a node."""

    __slots__ = (
        "_arrival",
        "broken",
        "client",
        "client_open",
        "conn",
        "frozen_until",
        "network",
        "server",
        "server_open",
    )

    def __init__(self, network: Network, conn: Conn, client: ClientEnd, server: ServerEnd) -> None:
        self.network = network
        self.conn = conn
        self.client = client
        self.server = server
        self.client_open = self.server_open = True
        self.broken = False
        self.frozen_until = 0.0
        self._arrival = [0.0, 0.0]  # when the last message to the server, and to the client, arrives

    def to_server(self, envelope: Envelope) -> None:
        """Send a request, unless the client has closed the connection."""
        if self.client_open:
            if self.network.late is not None:
                self._arrival[0] = max(self._arrival[0], self.network.late(self, envelope.message))
            self._schedule(0, self._at_server, envelope)
            if not self.network.repeats or isinstance(envelope.message, Read | Subscribe | GetImage):
                return  # a repeated one would open a second stream
            if self.network.world.random.random() < 0.01:
                self._schedule(0, self._at_server, envelope)

    def to_client(self, envelope: Envelope) -> None:
        """Send an answer, unless the server has closed the connection."""
        if self.server_open:
            if self.network.late is not None:
                self._arrival[1] = max(self._arrival[1], self.network.late(self, envelope.message))
            self._schedule(1, self._at_client, envelope)

    def close(self) -> None:
        """Close the connection at the client. What was sent before still arrives."""
        if self.client_open:
            self.client_open = False
            self._schedule(0, self._end_at_server)

    def hang_up(self) -> None:
        """Close the connection at the server."""
        if self.server_open:
            self.server_open = False
            self._schedule(1, self._end_at_client)

    def break_off(self) -> None:
        """Break the connection. Nothing arrives any more, and each end learns that later."""
        if not self.broken:
            self.broken = True
            self._schedule(0, self._end_at_server)
            self._schedule(1, self._end_at_client)

    def _schedule(self, way: int, do: Callable[..., None], *args: object) -> None:
        network = self.network
        world = network.world
        when = world.now + world.random.random() * 2 * network.delay
        self._arrival[way] = when = max(when, self._arrival[way], self.frozen_until)
        world.at(when, do, *args)

    def _at_server(self, envelope: Envelope) -> None:
        if self._passes() and self.server_open:
            self.server.request(self, envelope)

    def _at_client(self, envelope: Envelope) -> None:
        if self._passes() and self.client_open:
            self.client.answer(self, envelope)

    def _passes(self) -> bool:
        network = self.network
        if network.blocked and network.cut(self.client.name, self.server.name):
            self.break_off()
        return not self.broken

    def _end_at_server(self) -> None:
        if self.server_open:
            self.server_open = False
            self.server.hung_up(self)
            self._schedule(1, self._end_at_client)
        self.network.links.discard(self)

    def _end_at_client(self) -> None:
        if self.client_open:
            self.client_open = False
            self.client.lost(self)
        self.network.links.discard(self)
