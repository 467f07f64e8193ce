"""Serves log ranges, log streams and page images from a simulated storage node, as its state machine directs."""

import sys
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, Protocol

from borealis_engine.contract.volume import Lsn
from borealis_engine.testing.simulator.actors.disk import Dropped, DurablePart, Rotten, SimulatedDisk
from borealis_engine.testing.simulator.model.blob import pack
from borealis_engine.testing.simulator.model.clockwork import Lifetime
from borealis_engine.testing.simulator.model.network import Link
from borealis_engine.volume.core import effects as fx
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.member.node import Node

PIECE: Final = 512  # bytes of log in one message
FEED_S: Final = 0.01  # seconds between two pieces of a feed that is behind


@dataclass(slots=True)
class Subscription:
    """A simulated node's log stream to one reader. `at` is the LSN up to which log has been sent."""

    link: Link
    at: Lsn
    history: m.History | None = None  # the last one sent
    behind: bool = False  # whether the next piece follows by itself


class ReadsNode(Protocol):
    """The interface of a simulated storage node that `Reads` needs to serve log and page images."""

    node: Node
    disk: SimulatedDisk
    life: Lifetime
    links: dict[fx.Conn, Link]

    def scrub(self) -> None:
        """Find damaged data, and start its repair."""


class Reads:
    """The reads of one node that are under way."""

    def __init__(self, node: ReadsNode, answer: Callable[[Link, m.Message], None], *, piecewise: bool) -> None:
        """Serve the reads of the simulated storage node `node`, sending each response through `answer`.

        With `piecewise`, a log stream is sent in delayed chunks, so retention may drop log before it has been sent.
        """
        self._node = node
        self._answer = answer
        self._most = PIECE if piecewise else sys.maxsize
        self._feeds: dict[fx.Conn, Subscription] = {}

    def start(self, effect: fx.ServeLog | fx.ServeFeed | fx.ServeImage) -> None:
        """Start to answer a read that the node has permitted."""
        match effect:
            case fx.ServeLog():
                self._node.life.soon(self._log, effect)
            case fx.ServeFeed(conn=conn, start=start):
                self._feeds[conn] = feed = Subscription(self._node.links[conn], start)
                self._feed(feed)
            case fx.ServeImage(conn=conn, image=image):
                self._image(conn, image)

    def wake(self) -> None:
        """Send each reader the log that has become readable."""
        for feed in list(self._feeds.values()):
            if not feed.behind:
                self._feed(feed)

    def truncated(self, end: Lsn) -> None:
        """After a truncation of the log at `end`, close the log streams that were sent bytes beyond that LSN."""
        for feed in [feed for feed in self._feeds.values() if feed.at > end]:
            feed.link.hang_up()
            del self._feeds[feed.link.conn]

    def hang_up(self) -> None:
        """End all log streams to readers, and close their connections."""
        for feed in self._feeds.values():
            feed.link.hang_up()
        self._feeds.clear()

    def forget(self, conn: fx.Conn | None = None) -> None:
        """Discard the log stream of a closed connection, or all log streams if `conn` is None."""
        if conn is None:
            self._feeds.clear()
        else:
            self._feeds.pop(conn, None)

    def _log(self, effect: fx.ServeLog) -> None:
        node = self._node
        conn = effect.conn
        start = effect.start
        upto = effect.upto
        if conn not in node.links:
            return
        end = Lsn(min(upto, start + PIECE))
        try:
            data = node.disk.read(start, end)
        except Dropped:
            data = None
        except Rotten:
            data = None
            node.scrub()
        if data is None or not node.node.serves(effect.epoch):
            node.links.pop(conn).hang_up()
            return
        self._answer(node.links[conn], m.LogData(lsn=start, data=data, last=end == upto))
        if end < upto:
            node.life.soon(self._log, fx.ServeLog(conn=conn, epoch=effect.epoch, start=end, upto=upto))

    def _feed(self, feed: Subscription) -> None:
        node = self._node
        at = node.node.serving.resume(feed.at)
        if at is None:
            feed.link.hang_up()
            self._feeds.pop(feed.link.conn, None)
            return
        feed.at = at
        upto = node.node.readable
        history = node.node.feed_history
        if upto > feed.at or history != feed.history:
            end = min(max(feed.at, upto), Lsn(feed.at + self._most))
            try:
                data = node.disk.read(feed.at, end)
            except Rotten:
                feed.link.hang_up()
                self._feeds.pop(feed.link.conn, None)
                node.scrub()
                return
            news = history if history != feed.history else None
            self._answer(feed.link, m.Feed(lsn=feed.at, durable=upto, data=data, history=news))
            feed.at = end
            feed.history = history
            feed.behind = end < upto
            if feed.behind:
                node.life.after(FEED_S, self._go_on, feed)

    def _go_on(self, feed: Subscription) -> None:
        feed.behind = False
        if self._feeds.get(feed.link.conn) is feed:
            self._feed(feed)

    def _image(self, conn: fx.Conn, image: str) -> None:
        node = self._node
        if DurablePart.IMAGE in node.disk.damaged:
            node.links.pop(conn).hang_up()
            node.scrub()
            return
        data = m.ImageData(image=image, size=0, offset=0, data=pack(node.disk.images[image]))
        self._answer(node.links[conn], data)
