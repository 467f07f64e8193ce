"""The relay, which leads a secondary's volume and appends the primary's log to it.

`core.lineage` decides which log may be appended.

Invariants:
- The volume's log is a prefix of the primary's. Nothing is appended to a log that has diverged.
- The relay is the volume's leader whenever this region is not allowed to have a writer, even while the primary is
  unreachable. So the end of the log stays fixed, storage nodes are repaired, and old log is dropped.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Coroutine
from contextlib import aclosing
from functools import partial
from typing import Any, Final

from borealis_engine.contract.progress import Work
from borealis_engine.contract.regions import GatewayStatus, PeerRegion, RelayState
from borealis_engine.contract.volume import Lsn
from borealis_engine.instance.agent.attachment import InstanceIdentity
from borealis_engine.instance.agent.travel.own_image import make_own_image
from borealis_engine.instance.agent.travel.restoration import FAILURES
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.offsite.regions.contact import Contact
from borealis_engine.offsite.regions.errors import LinkBroken, LogDropped
from borealis_engine.offsite.regions.link import FIELD, PeerLinks, SourceLog
from borealis_engine.offsite.regions.own_volume import OwnVolume
from borealis_engine.offsite.regions.peers import PeerWatch
from borealis_engine.offsite.regions.relay_leader import RelayLeader
from borealis_engine.offsite.regions.seeding import Seeding
from borealis_engine.service.backoff import Backoff
from borealis_engine.service.progress import track_work
from borealis_engine.volume.client.errors import FeedBroken, LeadershipEnded
from borealis_engine.volume.core.lineage import CannotFollow, Copy, is_same_origin, plan_relay
from borealis_engine.volume.transport.control_server import Changes
from borealis_engine.volume.transport.tasks import describe_error, keep_trying, race

log = logging.getLogger(__name__)
AGAIN_S: Final = 0.2  # retry delay after a link failure
LATER_S: Final = 5.0  # retry delay after other failures, where each attempt may cost megabytes of traffic
LOOK_S: Final = 0.5  # seconds between checks of the configuration, unless a change is signalled


class Relay:
    """Replicates the primary region's log into the local volume. `run` never returns."""

    def __init__(
        self,
        own: OwnVolume,
        links: PeerLinks,
        peers: PeerWatch,
        engine: SqlEngine,
        setup: InstanceSetup,
        identity: InstanceIdentity,
        changes: Changes,
    ) -> None:
        self.state = RelayState.DISCONNECTED
        self._message = "it starts"
        self.leader = RelayLeader(own, identity, engine.log, changes.changed)
        self._own = own
        self._links = links
        self._peers = peers
        self._changes = changes
        self._engine = engine
        self._setup = setup
        self._seeding = Seeding(own, links, engine, setup, self._tell)
        self._kept: dict[tuple[str, int], str] = {}  # name of the image, by Snapshot and position
        self._contact = Contact()

    @property
    def status(self) -> GatewayStatus:
        """Return the state and lag of this region's replication. The gateway adds the status of the peer regions."""
        own = self._own
        contact = self._contact if self._own.members.config.is_secondary else Contact()
        return GatewayStatus(
            state=self.state,
            tip=own.tip,
            elected_under=self.leader.elected_under,
            seeded=self._seeding.is_done,
            lag_bytes=contact.find_lag_bytes(own.durable),
            lag_s=contact.lag_s,
            silent_s=contact.find_silence(time.monotonic()),
            message=self._message,
            kept={name: image for (name, lsn), image in self._kept.items() if own.config.keep.get(name) == lsn},
        )

    async def run(self) -> None:
        """Lead the volume whenever this region is a secondary, until cancelled."""
        async with aclosing(self._seeding):
            await keep_trying(self._lead, self._note_failure, AGAIN_S)

    def _become(self, state: RelayState, message: str = "") -> None:
        if (state, message) != (self.state, self._message):
            log.info("cross-region replication state changed to %s", f"{state.value}: {message}".removesuffix(": "))
            self.state = state
            self._message = message
            self._changes.changed()

    def _tell(self, step: str) -> None:
        """Set the progress message, which is published with the next status heartbeat."""
        self._message = step

    def _note_failure(self, error: BaseException) -> None:
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        expected = isinstance(error, FAILURES)
        message = str(error) if expected else describe_error(error)
        if not expected and message != self._message:
            log.error("replication from the primary region failed", exc_info=error)
        self._become(RelayState.DISCONNECTED, message)

    async def _until(self, holds: Callable[[], bool]) -> None:
        while not holds():
            await self._changes.wait(self._changes.count, LOOK_S)

    async def _lead(self) -> None:
        """Wait until this region is a secondary, then lead its volume until that changes or the leadership is lost."""
        members = self._own.members
        if not members.config.is_secondary:
            self._become(RelayState.PRIMARY)
            self._contact = Contact()
            await self._until(lambda: members.config.is_secondary)
        try:
            await _race(self._serve(), self.leader.watch())
        except LeadershipEnded:
            if members.config.is_secondary:
                raise
        finally:
            await self.leader.resign()

    def _find_source(self) -> tuple[str, PeerRegion | None, int]:
        """Return (name of the primary region, its connection settings, switchover generation).

        The last is the generation of the volume's configuration in which a switchover between regions began, or 0 if
        none is in progress. From that generation on, no instance can be elected writer. So once the gateway has been
        elected leader under that generation, it knows the final end of the log.
        """
        config = self._own.config
        first = config.handover.generation if config.handover else 0
        return config.mandate.primary, config.find_peer(config.mandate.primary), first

    def _has_moved(self, source: object) -> bool:
        return self._find_source() != source or not self._own.members.config.is_secondary

    async def _serve(self) -> None:
        """Replicate from the current primary, switching whenever it changes, until this region becomes the primary."""
        while self._own.members.config.is_secondary:
            primary, peer, first = source = self._find_source()
            if self.leader.elected_under < max(first, 1):
                await self.leader.elect()
            await _race(self._follow(primary, peer), self._until(partial(self._has_moved, source)))

    async def _follow(self, primary: str, peer: PeerRegion | None) -> None:
        """Replicate the log of the region `primary`, for as long as the local log is a prefix of it.

        The coroutine ends only when it is cancelled.
        """
        config = self._own.config
        if primary == config.region and config.seeded:
            self._become(RelayState.HOLDING)
        elif primary == config.region:
            self._become(RelayState.DISCONNECTED, "the others wait for this region, which is empty: fail over to one")
        elif peer is None:
            why = f"{FIELD} lacks the primary, region {primary}" if primary else "no region has said which one writes"
            self._become(RelayState.DISCONNECTED, why)
        else:
            # The previous state referred to another primary
            self._become(RelayState.DISCONNECTED, f"it connects to region {primary}")
            discontinuity = await self._relay_until_discontinuity(peer)
            self._become(RelayState.DIVERGED if discontinuity.diverged else RelayState.OUTDATED, discontinuity.reason)
            await self._keep_snapshots(discontinuity)
        await asyncio.Event().wait()

    async def _relay_until_discontinuity(self, peer: PeerRegion) -> CannotFollow:
        backoff = Backoff(AGAIN_S)
        while True:
            try:
                if trouble := self._peers.find_problem(peer):
                    raise LinkBroken(trouble)
                return await self._relay(peer)
            except LeadershipEnded:
                raise
            except FAILURES as error:
                self._become(RelayState.DISCONNECTED, str(error))
                await asyncio.sleep(backoff.next_pause() if isinstance(error, LinkBroken | FeedBroken) else LATER_S)

    async def _relay(self, peer: PeerRegion) -> CannotFollow:
        """Replicate the primary region's log into the local volume over one connection.

        Return only if the primary's log cannot be appended to the local log; the result says why. An empty volume is
        initialized first. If the volume still needs its initial copy of the primary's pages, that copy runs
        concurrently.
        """
        leader = self.leader
        seeding = self._seeding
        if not leader.history and not (self._own.first_image and await leader.elect()):
            await leader.elect(*await seeding.make_first_image(peer))
        await seeding.prepare(peer)
        copying = asyncio.create_task(self._copy_log(peer))
        try:
            if not seeding.is_done:
                await _race(seeding.run(peer, leader), _await_task(copying))
            return await copying
        finally:
            copying.cancel()
            await asyncio.gather(copying, return_exceptions=True)

    async def _copy_log(self, peer: PeerRegion) -> CannotFollow:
        try:
            async with aclosing(self._links.follow_log(peer, self.leader.end)) as pieces:
                while (discontinuity := await self._take(await anext(pieces))) is None:
                    pass
                return discontinuity
        except LogDropped as error:
            return CannotFollow(reason=f"the primary has dropped log that this region lacks: {error}", diverged=False)

    async def _take(self, piece: SourceLog) -> CannotFollow | None:
        """Append a chunk of the primary's log to the local volume, and update the replication lag.

        If the primary's epoch history shows that its log does not continue the local log, return the reason instead.
        """
        leader = self.leader
        source = piece.history
        at = piece.at
        data = piece.data
        while True:
            step = plan_relay(leader.history, leader.end, source, imaged=self._seeding.imaged)
            if isinstance(step, CannotFollow):
                return step
            if not data:
                break
            if not isinstance(step, Copy) or at != leader.end:
                raise LinkBroken("the primary is being backtracked" if at == leader.end else "it asks for log again")
            if is_same_origin(step.entry, leader.history[-1]):
                part = data if step.upto is None else data[: step.upto - at]
                await leader.append(part)
                at = Lsn(at + len(part))
                data = data[len(part) :]
            else:
                await leader.await_durable(leader.end)
                await leader.elect(step.entry)
        self._contact.note(theirs=piece.durable, own=self._own.durable, now=time.monotonic())
        state = RelayState.FOLLOWING if self._seeding.is_done else RelayState.SEEDING
        if state is not self.state:
            self._become(state)
        return None

    async def _keep_snapshots(self, discontinuity: CannotFollow) -> None:
        """Create page images of the Snapshots that must survive a rebuild of the volume. Run until cancelled."""
        own = self._own

        def find_due() -> list[tuple[str, int]]:
            return [each for each in sorted(own.config.keep.items()) if each not in self._kept]

        while True:
            await self._until(lambda: bool(find_due()))
            name, lsn = find_due()[0]

            def tell(step: str, name: str = name) -> None:
                self._tell(f"{discontinuity.reason}; keeping Snapshot {name}: {step}")

            try:
                with track_work(Work.SNAPSHOT):
                    self._kept[name, lsn] = await make_own_image(
                        own.members,
                        own.images,
                        self._engine,
                        self._setup,
                        Lsn(lsn),
                        zone=own.zone,
                        tell=tell,
                        above=own.durable,
                    )
                self._become(self.state, discontinuity.reason)
            except FAILURES as error:
                self._become(self.state, f"Snapshot {name} cannot be kept, so the volume stays: {error}")
                await asyncio.sleep(LATER_S)


async def _await_task(task: asyncio.Task[Any]) -> None:
    await asyncio.wait([task])


async def _race(*works: Coroutine[Any, Any, None]) -> None:
    """Run coroutines until the first one finishes, and raise its error. The others are cancelled and awaited."""
    for task in await race(*(asyncio.create_task(work) for work in works)):
        task.result()
