"""Keeps a storage node out of service, and reports why, while another process holds the lock on its disk.

This happens if the pod's predecessor was force-deleted but is still running, or if two pods share a PVC.
"""

import asyncio
import logging
import os
from contextlib import AsyncExitStack
from dataclasses import replace

from borealis_engine.contract.status import StorageState, StorageStatus
from borealis_engine.service.early_probes import EARLY_PROBES
from borealis_engine.storage.disk.errors import disk_failed
from borealis_engine.storage.disk.lock import DiskInUse, DiskLock
from borealis_engine.storage.server.metrics import StorageMetrics
from borealis_engine.storage.server.node import StorageSettings
from borealis_engine.volume.transport.control_server import Changes, Surface, serve_control, serve_probes
from borealis_engine.volume.transport.tls import Tls

log = logging.getLogger(__name__)

RETRY_S = 0.2


class DiskLockWait:
    """Waits for the lock on a data directory. Meanwhile, the pod's status reports which process holds the lock."""

    def __init__(self, settings: StorageSettings, lock: DiskLock) -> None:
        self._settings = settings
        self._lock = lock
        self._state = StorageState.DISK_IN_USE
        self._message = ""

    def try_lock(self) -> bool:
        """Take the lock if it is free."""
        settings = self._settings
        try:
            self._lock.acquire(f"{settings.name} at {settings.host}, process {os.getpid()}")
        except DiskInUse as error:
            self._state = StorageState.DISK_IN_USE
            self._say(f"another process uses this disk: {error}; waiting for that process to exit")
        except OSError as error:
            self._state = StorageState.FAILED
            self._say(str(disk_failed("locking the disk", error)))
        else:
            return True
        return False

    def _say(self, message: str) -> None:
        if message != self._message:
            log.warning("could not lock the data directory, will retry: %s", message)
        self._message = message

    def status(self) -> StorageStatus:
        """Return the status that `/status` shows."""
        settings = self._settings
        return StorageStatus(
            name=settings.name,
            member=settings.member,
            state=self._state,
            generation=settings.config.generation,
            revision=settings.config.revision,
            message=self._message,
        )

    async def wait(self, stop: asyncio.Event, tls: Tls) -> bool:
        """Wait for the data directory's lock, answering status requests meanwhile. Return False if `stop` is set."""
        if self.try_lock():
            return True
        metrics = StorageMetrics()
        changes = Changes()
        metrics.watch(self.status, lambda: 0.0)
        surface = Surface(
            status=lambda: replace(self.status(), certificates=(tls.digest,)),
            configure=lambda config: self._settings.config,
            configuration=lambda: self._settings.config,
            ready=lambda: False,
            metrics=metrics.registry,
        )
        async with AsyncExitStack() as stack:
            stack.callback(EARLY_PROBES.start)  # for the time in which the node then opens its disk
            await stack.enter_async_context(serve_control(surface, changes, tls, host=self._settings.host))
            await stack.enter_async_context(serve_probes(surface, host=self._settings.host))
            while not stop.is_set():
                if self.try_lock():
                    log.info("acquired the lock on the data directory")
                    return True
                try:
                    async with asyncio.timeout(RETRY_S):
                        await stop.wait()
                except TimeoutError:
                    changes.changed()
        return False
