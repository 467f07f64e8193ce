"""Supervises PgBouncer: points it at the current writer, and pauses or resumes it as the `Route` decides.

Invariants: a single task controls PgBouncer, so commands are never reordered. It changes the writer only while paused,
and first terminates the old writer's transactions. An error in any task exits the process, and the kubelet restarts it.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Final

from borealis_engine.contract.engines import POSTGRESQL
from borealis_engine.contract.names import PROTOCOL
from borealis_engine.contract.proxy import GRACE_S, PauseRequest, PauseResult, ProxyStatus, digest_settings
from borealis_engine.contract.serverless import WAKE_UP
from borealis_engine.engines.postgres.proxy.configuration import AUTHORITIES, INI, parse_proxy_settings
from borealis_engine.engines.postgres.proxy.login_relay import LoginRelay
from borealis_engine.engines.postgres.proxy.pgbouncer import PgBouncer, PoolUsage, ProxyPlace, run_pgbouncer
from borealis_engine.engines.postgres.proxy.route import Holdup, Route, Target
from borealis_engine.engines.postgres.proxy.stale_pools import BackendRoles, LoginWatch, Pool, find_renamed_pools
from borealis_engine.engines.postgres.proxy.watch import InstanceWatch
from borealis_engine.engines.postgres.sql.proxy_role import connect_as_proxy, try_lookup
from borealis_engine.engines.postgres.sql.session import Session
from borealis_engine.instance.sql_engine.server_certificate import ServerCertificate
from borealis_engine.service.backoff import Backoff
from borealis_engine.service.paths import exists
from borealis_engine.volume.transport.tls import Tls

log = logging.getLogger(__name__)
LOOK_S: Final = 1.0  # interval between two polls of PgBouncer
HELD_LOOK_S: Final = 0.01  # the same while a pause waits for transactions
PAUSED_LOOK_S: Final = 0.25  # the same while the cluster is paused
STEER_S: Final = 30.0  # PgBouncer counts as hung if one round of commands takes longer
CHECK_S: Final = 30.0  # between two logins at the writer; after a failure, 0.5 s and then twice as long each time
LEAVE_S: Final = 3.0  # after SIGTERM, the Service may send new clients for so long
ABANDONED_S: Final = 10.0  # after SIGTERM, clients are kept so long without a writer: the cluster may be stopping
LAST_S: Final = GRACE_S - 5.0  # after SIGTERM; then open transactions get their last moment
NOT_PAUSED: Final = "any role in any database"  # may be in a transaction while PgBouncer has not paused


class ProxySupervisor:
    """Controls the PgBouncer of one proxy pod, and reports its status."""

    def __init__(
        self, name: str, place: ProxyPlace, certificate: ServerCertificate, tls: Tls, on_change: Callable[[], None]
    ) -> None:
        """Create the supervisor of one proxy pod's PgBouncer. Call `set_settings` before `run`.

        `certificate` must write its TLS files into `place.folder`, which is PgBouncer's working directory.
        """
        self.usage = PoolUsage()
        self.held_s = 0.0  # for how long clients were held back, since the first writer
        self._name = name
        self._place = place
        self._certificate = certificate
        self._tls = tls
        self._on_change = on_change
        self._route = Route()
        self._watch = InstanceWatch(self._route, tls, self._reconsider)
        self._logins = LoginRelay(name, tls, lambda: self._route.target)
        self._stale_plans = 0  # the route's count when prepared statements were last discarded
        self._stale_pools = set[Pool]()  # patterns of the pools that are to be renewed
        self._backend_roles: BackendRoles = {}  # still to be compared with the pools
        self._moved = asyncio.Event()  # the watch over roles must restart, because the writer or `_is_in_use` changed
        self._is_in_use = True  # False: the cluster may pause, and no pool has a connection that could become stale
        self._due = asyncio.Event()  # PgBouncer may differ from what is wanted
        self._drained = asyncio.Event()  # it is paused, and no transaction is open
        self._unchecked = asyncio.Event()  # writer or settings have changed since the last login began
        self._certificate_loaded = asyncio.Event()  # cleared while PgBouncer has yet to load a renewed certificate
        self._certificate_loaded.set()
        self._target = Target()  # as applied to PgBouncer
        self._hold: Holdup | None = Holdup.NO_WRITER  # as applied to PgBouncer
        self._looked_at = self._served_at = time.monotonic()
        self._wanted_digest = self._digest = ""
        self._fault = ""
        self._proven = False
        self._leaving = False

    @property
    def status(self) -> ProxyStatus:
        """Return the status for the operator."""
        return ProxyStatus(
            name=self._name,
            ready=self._proven and not self._leaving,
            writer=self._target.name,
            epoch=self._target.epoch,
            held=self._hold or "",
            fault=self._fault,
            clients=self.usage.clients,
            settings=self._digest,
            certificates=(self._tls.digest, self._certificate.digest),
            protocol=PROTOCOL,
        )

    def set_settings(self, text: bytes) -> None:
        """Apply ProxySettings given as JSON. If they are malformed, raise ValueError and keep the previous ones."""
        self._settings = parse_proxy_settings(text)
        self._wanted_digest = digest_settings(text)
        self._watch.set_instances(self._settings.instances)
        self._due.set()

    async def pause(self, request: PauseRequest) -> PauseResult:
        """Hold clients back for a switchover, and wait for the open transactions."""
        self._route.pause(request.epoch, time.monotonic())
        self._reconsider()
        if self._find_hold() is None:
            return PauseResult()  # the proxy already routes to a later writer
        await _wait(self._drained, request.patience_s)
        return PauseResult(open=() if self._drained.is_set() else self.usage.busy_pools or (NOT_PAUSED,))

    def resume(self) -> None:
        """Release the clients that were held back for a switchover that was abandoned."""
        self._route.resume()
        self._reconsider()

    async def run(self, stopping: asyncio.Event) -> None:
        """Serve until `stopping` is set and the clients have left. Raise ServerDied if PgBouncer does not start."""
        if exists(self._place.folder / INI):
            self._logins.note_restart()
        try:
            async with (
                run_pgbouncer(self._place, self._settings, self._logins.add) as pgbouncer,
                asyncio.TaskGroup() as group,
            ):
                certificates = self._certificate.follow_secret(self._await_reload)
                works = (self._keep_steering(pgbouncer), self._watch.run(), self._keep_checking(), certificates)
                tasks = [group.create_task(work) for work in (*works, self._logins.run(), self._watch_roles())]
                await stopping.wait()
                await self._outlast_clients()
                for task in tasks:
                    task.cancel()
        finally:
            await self._logins.finish()

    def _reconsider(self) -> None:
        route = self._route
        if (route.target, self._find_hold(), route.stale_plans) != (self._target, self._hold, self._stale_plans):
            self._due.set()

    async def _await_reload(self) -> None:
        """Have the task that controls PgBouncer load the renewed certificate, because a reload may pause PgBouncer."""
        self._certificate_loaded.clear()
        self._due.set()
        await self._certificate_loaded.wait()

    async def _watch_roles(self) -> None:
        """Poll the current writer for changed roles and settings, and mark the affected connection pools for renewal.

        Polling reconnects when the writer changes. It stops while it would keep a serverless cluster from pausing.
        """

        async def connect() -> Session:
            return await connect_as_proxy(
                self._target.address, self._settings.password, self._place.folder / AUTHORITIES
            )

        def note_stale(patterns: Collection[Pool]) -> None:
            self._stale_pools.update(patterns)
            self._due.set()

        def note_backends(roles: BackendRoles) -> None:
            self._backend_roles = roles
            self._due.set()

        watch = LoginWatch(note_stale, note_backends)
        await self._moved.wait()
        async with asyncio.TaskGroup() as group:
            while True:
                self._moved.clear()
                watching = group.create_task(watch.run(connect)) if self._is_in_use else None
                await self._moved.wait()
                if watching is not None:
                    watching.cancel()

    async def _keep_steering(self, pgbouncer: PgBouncer) -> None:
        while True:
            self._due.clear()
            before = self.status
            async with asyncio.timeout(STEER_S):
                await self._steer(pgbouncer)
            self._reconsider()
            if self.status != before:
                self._on_change()
            if self._route.paused and self.usage.waiting:
                await wake_writer(self._route.paused, POSTGRESQL.port)
            held_s = HELD_LOOK_S if self._hold and self._hold.is_planned else LOOK_S
            await _wait(self._due, PAUSED_LOOK_S if self._route.paused else held_s)

    async def _steer(self, pgbouncer: PgBouncer) -> None:
        target = self._route.target
        hold = self._find_hold()
        settings = self._settings
        digest = self._wanted_digest
        succeeded = target.epoch != self._target.epoch
        if (hold or target != self._target) and not pgbouncer.paused:
            await pgbouncer.pause(planned=hold is not None and hold.is_planned)
        if succeeded:
            self._stale_plans = self._route.stale_plans  # each writer has its own count
            ended = await pgbouncer.end_transactions()
            log.info(
                "routing to the writer %s; aborted %d open transactions",
                target.name,
                ended,
                extra={"epoch": target.epoch},
            )
        await pgbouncer.configure(settings, target)
        if not self._certificate_loaded.is_set():
            await pgbouncer.reload()
            self._certificate_loaded.set()
        hold = hold or (Holdup.SWITCHOVER if pgbouncer.paused and not self._may_serve(target) else None)
        self._note_hold(hold)
        if target != self._target:
            self._moved.set()
        if (target, digest) != (self._target, self._digest):
            self._target = target
            self._digest = digest
            self._unchecked.set()
        if pgbouncer.paused and hold is None:
            self._drained.clear()
            await pgbouncer.resume()
        await pgbouncer.continue_warming()
        await self._renew_connections(pgbouncer)
        usage = self.usage = await pgbouncer.read_usage()
        is_in_use = not settings.may_pause or bool(usage.idle + usage.busy + usage.logins)
        if is_in_use != self._is_in_use:
            self._is_in_use = is_in_use
            self._moved.set()
        if pgbouncer.paused and not self.usage.busy:
            self._drained.set()

    async def _renew_connections(self, pgbouncer: PgBouncer) -> None:
        if self._stale_plans != self._route.stale_plans:
            self._stale_plans = self._route.stale_plans
            await pgbouncer.discard_statements()
        await pgbouncer.end_discarding()
        if self._backend_roles:
            roles, self._backend_roles = self._backend_roles, {}
            self._stale_pools.update(find_renamed_pools(await pgbouncer.list_backends(), roles))
        if self._stale_pools:
            patterns, self._stale_pools = self._stale_pools, set()
            await pgbouncer.renew_pools(patterns)

    def _find_hold(self) -> Holdup | None:
        return self._route.find_hold(time.monotonic())

    def _may_serve(self, target: Target) -> bool:
        """Return whether clients should still be routed to `target`: the route may change during any `await`."""
        return target == self._route.target and self._find_hold() is None

    def _note_hold(self, hold: Holdup | None) -> None:
        now = time.monotonic()
        if hold is not self._hold:
            log.info(
                "%s", f"holding back new transactions: {hold}" if hold else "forwarding transactions to the writer"
            )
        if self._hold is None:
            self._served_at = now
        elif self._target.epoch:
            self.held_s += now - self._looked_at
        self._hold = hold
        self._looked_at = now

    async def _keep_checking(self) -> None:
        """Periodically test PgBouncer's login to the writer. Otherwise only PgBouncer's log would show why it fails."""
        backoff = Backoff(0.5, CHECK_S / 4, factor=2)
        while True:
            if self._hold is not None and not self._route.is_long_unheard(time.monotonic()):
                await asyncio.sleep(0.1 if self._hold.is_planned or not self._proven else LOOK_S)
                continue
            if self._proven and not self._fault and not self._is_in_use:  # a login would keep the cluster from pausing
                await asyncio.sleep(LOOK_S)
                continue
            target = self._target
            self._unchecked.clear()
            fault = await try_lookup(target.address, self._settings.password, self._place.folder / AUTHORITIES)
            self._route.note_login(target, time.monotonic(), works=not fault)
            self._reconsider()
            if not self._may_serve(target):
                await asyncio.sleep(LOOK_S / 2)  # the writer has gone meanwhile
                continue
            if fault and fault != self._fault:
                log.warning("no client can log in through the proxy: %s", fault)
            self._fault = fault
            self._proven = self._proven or not fault
            self._on_change()
            if not fault:
                backoff.reset()
            await _wait(self._unchecked, backoff.next_pause() if fault else CHECK_S)

    async def _outlast_clients(self) -> None:
        """Delay the proxy's shutdown until all clients have disconnected or the grace period ends.

        Then block new transactions, and wait briefly for the open ones to finish.
        """
        self._leaving = True
        began = time.monotonic()
        self._on_change()
        await asyncio.sleep(LEAVE_S)
        while self.usage.clients:
            if time.monotonic() >= min(began + LAST_S, self._served_at + ABANDONED_S):
                break
            await asyncio.sleep(LOOK_S / 4)
        await self.pause(PauseRequest(epoch=self._route.target.epoch, patience_s=LOOK_S))
        log.info("stopping the proxy, disconnecting %d clients", self.usage.clients)


async def wake_writer(address: str, port: int) -> None:
    """Wake a paused serverless writer by connecting to it. The next poll retries if that fails."""
    with suppress(OSError, TimeoutError):
        async with asyncio.timeout(LOOK_S):
            _, stream = await asyncio.open_connection(address, port)
            stream.write(WAKE_UP)
            stream.close()


async def _wait(event: asyncio.Event, seconds: float) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()
