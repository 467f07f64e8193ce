"""Keeps clients away from a former writer for as long as the writer endpoint may still lead to it.

Only an operator moves that endpoint. All endpoints share one port, so the instance cannot tell which one a client has
used. As a reader, it would answer the writer's clients without the newest commits.

Invariant: an instance that has been the writer admits clients as a reader only after an operator has confirmed that the
endpoint has moved since that leadership. This also holds after a restart of its container or its node.
"""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.formats import JsonValue
from borealis_engine.instance.agent.role_state import RoleState
from borealis_engine.instance.agent.settings.kept_settings import keep_value, read_kept_value
from borealis_engine.instance.sql_engine.setup import InstanceSetup

log = logging.getLogger(__name__)
KEPT: Final = "endpoint.json"
QUIET_S: Final = 3.0  # after this long without a client, kube-proxy and load balancers are assumed to have followed
MOST_WAITS: Final = 5  # for such a pause, since clients that address the pod directly keep coming
REFUSING: Final = "was the writer, and refuses clients until the operator has moved the writer endpoint"


@dataclass(frozen=True, slots=True, kw_only=True)
class _EndpointRecord(JsonValue):
    epoch: int = 0  # of the last leadership; 0 once the endpoint has moved


class WriterEndpoint:
    """Tracks whether the writer endpoint may lead to this instance, and sets `RoleState.has_endpoint` accordingly."""

    def __init__(self, setup: InstanceSetup, state: RoleState) -> None:
        # The first folder is in memory and does not survive a restart of the node. The disk of the second may be full
        self._files = (setup.run / KEPT, setup.data / KEPT)
        kept = (read_kept_value(file, _EndpointRecord) for file in self._files)
        self._epoch = next(filter(None, kept), _EndpointRecord()).epoch
        self._moved = asyncio.Event()  # an operator has confirmed that for `_epoch`
        self._state = state
        state.set_endpoint(leads_here=bool(self._epoch))

    @property
    def former_epoch(self) -> int:
        """The epoch of the ended leadership because of which the instance refuses clients; 0 if there is none."""
        return self._epoch if self._state.refuses_clients else 0

    def note_promotion(self, epoch: int) -> None:
        """Record that the endpoint may lead here. Call this before the status says that the instance is the writer."""
        self._keep(epoch)

    def confirm_move(self, epoch: int) -> None:
        """Accept an operator's confirmation, unless it concerns an earlier leadership than the last one."""
        if epoch and epoch == self.former_epoch:
            self._moved.set()

    async def admit_after_move(self, serving: asyncio.Event, count_refused: Callable[[], int]) -> None:
        """Admit clients once the replica is `serving`, the move is confirmed, and no more clients arrive.

        A refusing instance is in no endpoint, so a client that arrives has probably taken an outdated route.
        """
        await serving.wait()
        await self._moved.wait()
        for _ in range(MOST_WAITS):
            before = count_refused()
            await asyncio.sleep(QUIET_S)
            if count_refused() == before:
                break
        if self._moved.is_set():  # otherwise the instance was promoted meanwhile
            log.info("admitting clients as a reader: the writer endpoint has moved")
            self._keep(0)

    def _keep(self, epoch: int) -> None:
        self._epoch = epoch
        self._moved.clear()
        for file in self._files:
            keep_value(file, _EndpointRecord(epoch=epoch))
        self._state.set_endpoint(leads_here=bool(epoch))
