"""A buffer of a storage node's newest log, from which the C library streams log to readers without Python.

The library tracks the appends that it handles itself. Python reports all other changes with `publish`, before it
releases the node's lock. Invariant: after a truncation or a change of the epoch history, a stream returns to Python
before any more log is sent on it.
"""

import ctypes

from borealis_engine.contract.volume import Lsn
from borealis_engine.volume.core.effects import Conn
from borealis_engine.volume.core.member.node import Node
from borealis_engine.volume.fastpath import layout
from borealis_engine.volume.transport.wire import Wire, identity


class LogTail:
    """The C library's buffer of a storage node's newest log, from which it streams log to subscribers.

    All methods except `follow` must be called under the node's lock.
    """

    def __init__(self, library: ctypes.CDLL, node: Node) -> None:
        self._library = library
        self._node = node
        self.feeds: dict[Conn, layout.TailFeed] = {}  # that the library sends, or has sent last
        self._version = 0  # feeds that began under another one return to Python
        self._terms: object = None  # what the version stands for
        self.pointer: int = library.tail_new(self._version)
        if not self.pointer:
            raise MemoryError("no memory for the newest log")

    def __del__(self) -> None:
        if pointer := getattr(self, "pointer", None):
            self._library.tail_free(pointer)

    def publish(self) -> None:
        """Tell the C library up to which LSN it may send log to subscribers.

        The library hands their streams back to Python if the epoch history or the membership generation has changed, or
        if the node has gone out of service.
        """
        node = self._node
        if not self.feeds:
            return
        if (terms := (node.feed_history, node.unfit, node.config.generation)) != self._terms:
            self._terms = terms
            self._version += 1
        self._library.tail_publish(self.pointer, self._version, node.readable)

    def discard(self) -> None:
        """Drop the buffered log, and make the C library hand all readers' log streams back to Python.

        After this call, the library no longer advances the LSN that it has `sent` on any stream.
        """
        self._version += 1
        self._library.tail_publish(self.pointer, self._version, 0)

    def add_feed(self, conn: Conn, sent: Lsn, durable: Lsn, pause: float) -> layout.TailFeed:
        """Register a reader's log stream, so that the C library can continue it from the LSN `sent`.

        The reader must already have received the current epoch history and the durable LSN `durable`. The library
        buffers log only while at least one stream is registered. The stream sleeps for `pause` seconds whenever it has
        caught up.
        """
        generation = self._node.config.generation
        member = identity(self._node.member)
        feed = layout.TailFeed(sent=sent, durable=durable, pause=pause, generation=generation, member=member)
        self.feeds[conn] = feed
        self.publish()
        feed.version = self._version
        return feed

    def follow(self, wire: Wire, feed: layout.TailFeed, silence: float) -> int:
        """Stream log to a reader in the C library, sending a keepalive after `silence` seconds without new log.

        Return 1 when Python must take over, or a `WIRE_*` code if the connection has closed.
        """
        code: int = self._library.tail_follow(self.pointer, wire.pointer, ctypes.byref(feed), silence)
        return code
