"""Makes commits wait while all secondaries lag more than `spec.global.maxRpo`.

The writer receives the secondaries' positions from its gateway, so no operator is needed.

Invariant: a missing report counts as no progress. Log of an earlier writer is of unknown age, and counts as too old.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from typing import Final

import aiohttp

from borealis_engine.contract.addresses import join_host_port
from borealis_engine.contract.names import CONTROL_PORT, EVENTS, ROLE_INSTANCE
from borealis_engine.contract.regions import GatewayStatus, GlobalConfig, RelayState
from borealis_engine.contract.status import InstanceStatus
from borealis_engine.contract.volume import Lsn
from borealis_engine.instance.agent.replay.lag import Lag
from borealis_engine.service.backoff import Backoff
from borealis_engine.service.rest import sleep_or_rest
from borealis_engine.service.status_stream import read_statuses
from borealis_engine.volume.client.log.leadership import Leadership
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.lineage import find_tip
from borealis_engine.volume.transport.errors import PeerRejected
from borealis_engine.volume.transport.tasks import describe_error, start_task, stop_tasks

log = logging.getLogger(__name__)
LOOK_S: Final = 0.1
IDLE_S: Final = 1.0  # polling interval for the configuration while maxRpo is not set
SILENCE_S: Final = 1.5  # three heartbeats of the gateway


class RecoveryPoint:
    """Enforces `spec.global.maxRpo` for one writer."""

    def __init__(self, leadership: Leadership, members: Members, on_change: Callable[[], None]) -> None:
        self.held = ""  # why commits wait; empty if they do not
        self._leadership = leadership
        self._members = members
        self._on_change = on_change
        self._reached = Lsn(0)  # some secondary has every whole record up to here

    async def run(self) -> None:
        """Enforce the RPO limit whenever one is configured, until cancelled."""
        while True:
            if self._find_bound() is not None:
                listening = start_task(self._listen(), "the secondary cluster monitor")
                try:
                    await self._keep_bound()
                finally:
                    await stop_tasks(listening)
            await sleep_or_rest(IDLE_S)

    def _find_bound(self) -> GlobalConfig | None:
        regions = self._members.config.regions
        return regions if regions and regions.max_rpo and regions.peers else None

    async def _keep_bound(self) -> None:
        lag = Lag()
        lag.observe(target=self._leadership.durable, replay=self._reached, now=time.monotonic() - 1e9)
        while (regions := self._find_bound()) is not None:
            behind_s = lag.observe(target=self._leadership.durable, replay=self._reached, now=time.monotonic())
            why = f"no secondary is within spec.global.maxRpo of {regions.max_rpo:g} s"
            self._hold(why if behind_s > regions.max_rpo else "")
            await asyncio.sleep(LOOK_S)
        self._hold("")

    def _hold(self, why: str) -> None:
        if why != self.held:
            if why:
                log.warning("commits are blocked: %s", why)
            else:
                log.info("commits are no longer blocked by spec.global.maxRpo")
            self.held = why
            self._leadership.hold_log(held=bool(why))
            self._on_change()

    async def _listen(self) -> None:
        last_error = ""  # the type of the last error logged
        timeout = aiohttp.ClientTimeout(connect=SILENCE_S, sock_read=SILENCE_S)
        backoff = Backoff(LOOK_S)
        async with aiohttp.ClientSession(timeout=timeout) as session:
            while (regions := self._members.config.regions) is not None:
                try:
                    if regions.gateway:
                        await self._read_gateway_statuses(session, regions.gateway)
                except (OSError, aiohttp.ClientError, PeerRejected, TypeError, ValueError) as error:
                    if type(error).__name__ != last_error:
                        last_error = type(error).__name__
                        log.info("the gateway at %s is unreachable: %s", regions.gateway, describe_error(error))
                await backoff.wait()

    async def _read_gateway_statuses(self, session: aiohttp.ClientSession, address: str) -> None:
        tls = self._members.endpoint.tls
        url = f"https://{join_host_port(address, CONTROL_PORT)}{EVENTS}"
        async with session.get(url, ssl=tls.client) as response:
            response.raise_for_status()
            transport = response.connection.transport if response.connection else None
            tls.require(transport.get_extra_info("ssl_object") if transport else None, ROLE_INSTANCE)
            async for status in read_statuses(response.content, InstanceStatus.from_json):
                if status.gateway is None:
                    return  # another pod has got that address
                self._record_positions(status.gateway)

    def _record_positions(self, seen: GatewayStatus) -> None:
        """Record the highest LSN that a secondary region has replicated, according to the gateway's status `seen`.

        The status is ignored unless the gateway's log is a prefix of this writer's. The gateway may have seen an
        incomplete last record that the latest election has discarded.
        """
        if find_tip(self._leadership.elected.result().history, Lsn(seen.tip.end)).matches(seen.tip):
            ends = [peer.reached for peer in seen.peers if peer.report and peer.report.state is RelayState.FOLLOWING]
            self._reached = Lsn(max([self._reached, *ends]))
