"""Lets an agent of an encrypted volume work only while the user's KMS key may be used.

Invariants:
- Only the key ring in the volume's configuration encrypts data. A ring that this agent generates is only a proposal.
- The agent starts once that ring is unwrapped. It stops if the KMS keeps refusing the key, but never in a KMS outage.
- A ring is proposed only after the KMS has unwrapped it, so that the volume never gets one that cannot be opened.

See docs/design/security.md#the-key-ring.
"""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from typing import Final, Protocol

from borealis_engine.contract.encryption import KeyState, KeyStatus, WrappedRing
from borealis_engine.contract.status import InstanceStatus
from borealis_engine.contract.volume import VolumeConfig
from borealis_engine.instance.sql_engine.log_sink import LogSink
from borealis_engine.volume.client.errors import ImageNotMade
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.kms.errors import KeyRefused, KmsError
from borealis_engine.volume.kms.key import KmsKey
from borealis_engine.volume.kms.wrapping import unwrap_if_same, unwrap_ring, wrap_ring
from borealis_engine.volume.transport.tasks import await_event, expect_within, start_task, stop_tasks

log = logging.getLogger(__name__)
CHECKING: Final = "the check of the KMS key"
CHECK_LIMIT_S: Final = 60.0  # seconds after which a check is reported as hanging
RETRY_S: Final = 5.0  # seconds between two checks at most, while the key is not available


class KeyedRole(Protocol):
    """A role that needs the volume's data keys: an `Instance` or a `Materializer`."""

    @property
    def status(self) -> InstanceStatus:
        """The status for the operator."""

    def configure(self, config: VolumeConfig) -> VolumeConfig:
        """Adopt a volume configuration if it is newer than the current one. Return the newer of the two."""

    async def run(self, stopping: asyncio.Event) -> bool:
        """Work until `stopping` is set, and return True; or return False if a new process is needed."""


class KeyKeeper:
    """Runs an instance or materializer of an encrypted volume only while the KMS key is usable.

    It first decrypts the volume's data keys into `members.keys`, and then rechecks the KMS key periodically.
    """

    def __init__(
        self,
        role: KeyedRole,
        key: KmsKey,
        members: Members,
        *,
        source: Callable[[], Awaitable[WrappedRing | None]],
        on_change: Callable[[], None],
        logs: LogSink | None = None,
    ) -> None:
        """Prepare to run `role`, an instance or materializer, for as long as the KMS `key` is usable.

        `source` returns the key ring of the volume that a clone or restore starts from, or raises ImageNotMade.
        """
        assert members.keys is not None
        self._role = role
        self._key = key
        self._members = members
        self._ring = members.keys
        self._source = source
        self._on_change = on_change
        self._logs = logs
        self._found = KeyStatus()  # by the last check
        self._unwrapped = asyncio.Event()  # the ring is filled; never cleared
        self._due = asyncio.Event()  # the configuration has brought another wrapped ring since the last check began

    @property
    def status(self) -> InstanceStatus:
        """Return the status of the instance or materializer, with the state of the KMS key added.

        If the key keeps the database server from running, the status message explains why.
        """
        status = self._role.status
        found = self._found
        idle = not found.unwrapped or found.state is KeyState.REFUSED
        message = (found.message or "waiting for the volume's key ring") if idle else status.message
        return replace(status, key=found, message=message)

    def configure(self, config: VolumeConfig) -> VolumeConfig:
        """Pass a volume configuration on to the instance or materializer, and return the one now in effect.

        If the encrypted data keys in the configuration have changed, check immediately that the KMS can decrypt them.
        """
        before = self._members.config.key_ring
        kept = self._role.configure(config)
        if kept.key_ring != before:
            self._due.set()
            if not self._found.unwrapped:  # a restarted process begins with the ring that its pod was made with
                self._report(KeyStatus())
        return kept

    async def run(self, stopping: asyncio.Event) -> bool:
        """Run the instance or materializer for as long as the KMS key is usable.

        Return True once `stopping` is set, or False if the process must be restarted.

        A refused key requires a new process, because only process exit removes the data keys from memory.
        """
        ending = asyncio.Event()
        ends = [start_task(self._check_until_refused(), CHECKING), asyncio.create_task(stopping.wait())]
        for end in ends:
            end.add_done_callback(lambda _: ending.set())
        try:
            await await_event(self._unwrapped, *ends)
            if not ending.is_set():
                await self._role.run(ending)
            return stopping.is_set()
        finally:
            await stop_tasks(*ends)

    async def _check_until_refused(self) -> None:
        """Check the KMS key periodically. Return once the KMS has refused it for the whole grace period.

        The instance or materializer must then stop. Only the time between consecutive refusals counts, and only a
        success resets that time. So an outage of the KMS neither shortens the grace period nor begins it again.
        """
        refused_s = 0.0
        refused_at = None
        while True:
            self._due.clear()
            with expect_within(CHECKING, CHECK_LIMIT_S):
                found = await self._check()
            if self._due.is_set():
                continue
            refused = found.state is KeyState.REFUSED and found.unwrapped
            now = time.monotonic()
            pause = self._key.check_s
            if found.state is KeyState.AVAILABLE:
                refused_s = 0.0
            elif refused and refused_at is not None:
                refused_s += now - refused_at
            refused_at = now if refused else None
            if refused and refused_s >= self._key.grace_s:
                self._report(found)
                return
            self._report(replace(found, state=KeyState.UNREACHABLE, in_grace=True) if refused else found)
            with suppress(TimeoutError):
                async with asyncio.timeout(pause if found.state is KeyState.AVAILABLE else min(pause, RETRY_S)):
                    await self._due.wait()

    def _report(self, found: KeyStatus) -> None:
        if (found.state, found.message) != (self._found.state, self._found.message):
            state = f"refused, which is tolerated for {self._key.grace_s:g} s" if found.in_grace else found.state.value
            words = f"the KMS key is {state}: {found.message}".removesuffix(": ")
            log.log(logging.WARNING if found.message else logging.INFO, "%s", words)
            if self._logs is not None and (found.state, found.in_grace) != (self._found.state, self._found.in_grace):
                self._logs.note_action("key", words)
        if found.warning and not self._found.warning:
            log.warning("%s", found.warning)
        if found.unwrapped:
            self._unwrapped.set()
        if found != self._found:
            self._found = found
            self._on_change()

    async def _check(self) -> KeyStatus:
        """Decrypt the volume's data keys (its key ring) through the KMS, and return the status of the KMS key.

        If the volume has no key ring yet, the status offers a newly generated one for the operator to store.
        """
        stored = self._members.config.key_ring
        state = None
        try:
            if stored is None:
                return KeyStatus(offer=self._found.offer or await self._make_ring())
            ring = await asyncio.to_thread(unwrap_ring, self._key, stored)
            self._ring.inherit(ring)
            state = KeyState.AVAILABLE  # the data can be read, so a failure to rewrap stops nothing
            offer = await asyncio.to_thread(self._rewrap, ring, stored)
            return KeyStatus(state=state, unwrapped=True, offer=offer, warning=self._key.warning)
        except ImageNotMade as error:
            return KeyStatus(message=str(error))
        except KmsError as error:
            state = state or (KeyState.REFUSED if isinstance(error, KeyRefused) else KeyState.UNREACHABLE)
            problem = str(error)
        except Exception as error:  # no KMS response, however odd, may stop the database
            log.exception("could not check the KMS key")
            state = state or KeyState.UNREACHABLE
            problem = f"{type(error).__name__}: see the log of the pod"
        message = f"spec.kmsKeyId {self._key.key_id}: {problem}"
        return KeyStatus(state=state, unwrapped=bool(self._ring.key_ids), message=message, warning=self._found.warning)

    async def _make_ring(self) -> WrappedRing:
        """Generate a new volume's key ring. It inherits the source volume's data keys if both use the same KMS key."""
        ring = KeyRing.generate()
        source = await self._source()
        # Wrap first, or a missing KMS permission would be mistaken for a different key
        wrapped = await asyncio.to_thread(self._wrap_checked, ring)
        if source is not None and (inherited := await asyncio.to_thread(unwrap_if_same, self._key, source)) is not None:
            ring.inherit(inherited)
            return await asyncio.to_thread(self._wrap_checked, ring)
        return wrapped

    def _wrap_checked(self, ring: KeyRing) -> WrappedRing:
        wrapped = wrap_ring(self._key, ring)
        unwrap_ring(self._key, wrapped)
        return wrapped

    def _rewrap(self, ring: KeyRing, stored: WrappedRing) -> WrappedRing | None:
        """Wrap the ring with the newest version of the KMS key. Return None if the stored ring already uses it."""
        wrapped = wrap_ring(self._key, ring)
        offered = self._found.offer
        if wrapped.version == stored.version:
            return None
        if offered is not None and (offered.version, offered.key_ids) == (wrapped.version, wrapped.key_ids):
            return offered
        unwrap_ring(self._key, wrapped)
        return wrapped
