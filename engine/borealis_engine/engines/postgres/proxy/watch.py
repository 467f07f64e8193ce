"""Listens to the statuses of all instances, so that the proxy needs neither the operator nor the Kubernetes API.

Invariant: a status counts only if the peer's certificate names an instance of this cluster.
"""

import asyncio
import itertools
import logging
import time
from collections.abc import Callable, Mapping
from typing import Final

import aiohttp

from borealis_engine.contract.names import EVENTS, ROLE_INSTANCE
from borealis_engine.contract.status import InstanceStatus
from borealis_engine.engines.postgres.proxy.route import Route
from borealis_engine.service.backoff import Backoff, is_unanswered
from borealis_engine.service.status_stream import read_statuses, render_url
from borealis_engine.volume.transport.errors import PeerRejected
from borealis_engine.volume.transport.tasks import describe_error
from borealis_engine.volume.transport.tls import Tls

log = logging.getLogger(__name__)
SILENCE_S: Final = 1.5  # three heartbeats
AGAIN_S: Final = 0.25  # between two connections to one instance
SERVICE_EVERY: Final = 8  # of so many attempts, the last one goes to the instance's Service
TIMEOUT: Final = aiohttp.ClientTimeout(total=None, connect=SILENCE_S, sock_read=SILENCE_S)


class InstanceWatch:
    """Streams the status of each instance into `route`, which tracks the writer that the proxy connects to.

    `on_change` is called after every update of `route`.
    """

    def __init__(self, route: Route, tls: Tls, on_change: Callable[[], None]) -> None:
        self._route = route
        self._tls = tls
        self._on_change = on_change
        self._instances: Mapping[str, str] = {}
        self._renewed = asyncio.Event()

    def set_instances(self, instances: Mapping[str, str]) -> None:
        """Set the instances to watch. Status streams stay open for those that are still listed.

        `instances` maps the address of each instance's pod to the address of its Service, or to an empty string.
        """
        self._instances = instances
        self._renewed.set()

    async def run(self) -> None:
        """Start and stop status streams as the set of instances changes, until cancelled."""
        tasks = dict[str, asyncio.Task[None]]()
        connector = aiohttp.TCPConnector(limit=0, force_close=True)
        async with aiohttp.ClientSession(connector=connector) as session, asyncio.TaskGroup() as group:
            while True:
                await self._renewed.wait()
                self._renewed.clear()
                for address in tasks.keys() - self._instances.keys():
                    tasks.pop(address).cancel()
                for address in self._instances.keys() - tasks.keys():
                    tasks[address] = group.create_task(self._follow_instance(session, address))

    async def _follow_instance(self, session: aiohttp.ClientSession, pod: str) -> None:
        complaint = ""  # the last one logged
        backoff = Backoff(AGAIN_S)
        for attempt in itertools.count(1):
            address = pod if attempt % SERVICE_EVERY else self._instances.get(pod) or pod
            try:
                await self._listen(session, address)
            except (OSError, aiohttp.ClientError, PeerRejected, TypeError, ValueError) as error:
                if is_unanswered(error):
                    backoff.reset()
                if address == pod and complaint != type(error).__name__:
                    complaint = type(error).__name__
                    log.info("the instance at %s is unreachable: %s", address, describe_error(error))
            finally:
                self._route.miss(address, time.monotonic())
                self._on_change()
            await backoff.wait()

    async def _listen(self, session: aiohttp.ClientSession, address: str) -> None:
        async with session.get(render_url(address, EVENTS), timeout=TIMEOUT, ssl=self._tls.client) as response:
            response.raise_for_status()
            transport = response.connection.transport if response.connection else None
            self._tls.require(transport.get_extra_info("ssl_object") if transport else None, ROLE_INSTANCE)
            async for status in read_statuses(response.content, InstanceStatus.from_json):
                self._route.hear(address, status)
                self._on_change()
