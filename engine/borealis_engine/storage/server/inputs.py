"""The interfaces through which a storage node's components lock its state machine and pass inputs to it."""

import threading
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any, Protocol

from borealis_engine.volume.core.member.node import Node
from borealis_engine.volume.core.messages import Reason, Refused


class NodeLock(Protocol):
    """Access to the node's state machine, which may be used only while `lock` is held."""

    node: Node
    changed: threading.Condition  # of `lock`; notified when the readable log, the backlog or the fitness changes

    @property
    def lock(self) -> AbstractContextManager[Any]:
        """The lock of the node."""


class Inputs(Protocol):
    """Passes inputs to the node's state machine, from any thread that does not hold its lock."""

    def input(self, give: Callable[[float], None]) -> None:
        """Pass an input to the node's state machine, and execute the I/O that the state machine then requests.

        `give` delivers the input. It is called with the current time while the node's lock is held.
        """

    def fail(self, error: Exception) -> None:
        """Take the node out of service permanently."""


def refusal(node: Node, reason: Reason, message: str) -> Refused:
    """Build the response with which a storage node rejects a request.

    It includes the highest epoch that the node has promised, and the generation of the node's volume configuration.
    """
    return Refused(
        reason=reason, promised=node.durable.promised, generation=node.config.generation, config="", message=message
    )
