"""The gateway, which serves other regions, monitors them, and replicates the primary's log.

It has no durable state, so a new pod can replace it at any time.
"""

import asyncio
import platform
from dataclasses import replace
from pathlib import Path
from typing import Final

from borealis_engine.contract.names import PROTOCOL
from borealis_engine.contract.regions import GatewayStatus, RegionReport
from borealis_engine.contract.status import InstanceStatus, Role
from borealis_engine.contract.versions import LOG_VERSIONS
from borealis_engine.contract.volume import VolumeConfig
from borealis_engine.instance.agent.attachment import InstanceIdentity
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.offsite.regions.link import PeerLinks
from borealis_engine.offsite.regions.own_volume import OwnVolume
from borealis_engine.offsite.regions.peers import PeerWatch
from borealis_engine.offsite.regions.relay import Relay
from borealis_engine.offsite.regions.server import GatewayServer
from borealis_engine.offsite.regions.trust import GatewayTrust
from borealis_engine.service.backoff import Backoff
from borealis_engine.service.progress import describe_progress
from borealis_engine.volume.client.errors import FeedBroken
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.leading.fault_detection import slow_members
from borealis_engine.volume.transport.control_server import Changes
from borealis_engine.volume.transport.tasks import describe_faults, race, start_task

AGAIN_S: Final = 0.5  # seconds until image 0 is asked for again


class Gateway:
    """Connects a cluster to the other regions of its global database: it serves its log, or replicates theirs."""

    def __init__(
        self,
        engine: SqlEngine,
        setup: InstanceSetup,
        identity: InstanceIdentity,
        members: Members,
        changes: Changes,
        *,
        host: str,
        certificate: Path,
    ) -> None:
        """Set up a cluster's gateway, which will listen on `host` for the gateways of other regions.

        `certificate` is the directory of the TLS certificate shown to peers. Raise TlsInvalid if it is unusable.
        """
        self.ready = False  # it answers other regions
        self._engine = engine
        self._name = identity.name
        self._changes = changes
        self._host = host
        own = self.own = OwnVolume(members, zone=identity.zone)
        trust = GatewayTrust(certificate, lambda: own.config.peers)
        self.links = PeerLinks(trust, encrypted=members.config.encrypted)
        self.server = GatewayServer(own, engine.log, trust, self._report)
        self._peers = PeerWatch(own, self.links, self._report, changes.changed)
        self._relay = Relay(own, self.links, self._peers, engine, setup, identity, changes)
        self._message = "it waits for three storage nodes"

    @property
    def gateway_status(self) -> GatewayStatus:
        """Return the state of this region's cross-region replication, and the status of each peer region."""
        status = replace(self._relay.status, peers=self._peers.statuses, asking=self._peers.asking)
        return status if self.ready else replace(status, message=self._message)

    @property
    def status(self) -> InstanceStatus:
        """Return the gateway pod's status for the operator.

        The epoch and the log retention fields are set only while the gateway is the volume's leader, as it is in a
        secondary region.
        """
        members = self.own.members
        leader = self._relay.leader
        leadership = leader.leadership
        keeper = leader.retention
        return InstanceStatus(
            name=self._name,
            role=Role.GATEWAY,
            ready=self.ready,
            epoch=leadership.epoch if leadership else 0,
            durable_lsn=self.own.durable,
            generation=members.config.generation,
            revision=members.config.revision,
            image_lsn=keeper.newest.redo if keeper and keeper.newest else 0,
            retained=keeper.plan.held_by if keeper else "",
            slow=slow_members(leadership.member_health) if leadership else {},
            gateway=self.gateway_status,
            certificates=members.certificates,
            progress=describe_progress(),
            faults=describe_faults(),
            protocol=PROTOCOL,
            log_versions=LOG_VERSIONS,
        )

    def configure(self, config: VolumeConfig) -> VolumeConfig:
        """Adopt a volume configuration if it is newer than the current one. Return the newer of the two."""
        kept = self.own.members.configure(config)
        self._relay.leader.configure(kept)
        self._changes.changed()
        return kept

    async def run(self, stopping: asyncio.Event) -> bool:
        """Run until `stopping` is set, and return True. Return False if the process must be restarted."""
        stop = asyncio.create_task(stopping.wait())
        tasks = [
            start_task(self._watch_volume(), "the volume monitor"),
            start_task(self._serve(), "the gateway"),
        ]
        try:
            await race(stop, *tasks)
        finally:
            await self.own.images.aclose()
        return stopping.is_set()

    async def _watch_volume(self) -> None:
        backoff = Backoff(AGAIN_S)
        while True:
            try:
                await self.own.watch()
            except FeedBroken as error:
                self._message = str(error)
            await backoff.wait()

    async def _serve(self) -> None:
        """Wait until it is known which database the volume holds, then serve other regions and run the replication."""
        await self.own.known.wait()
        async with self.server.serve(self._host), asyncio.TaskGroup() as group:
            self.ready = True
            self._changes.changed()
            group.create_task(self._peers.run())
            group.create_task(self._relay.run())

    def _report(self) -> RegionReport:
        own = self.own
        engine = self._engine
        return RegionReport(
            region=own.config.region,
            mandate=own.config.mandate,
            state=self._relay.state,
            engine=engine.name,
            major=engine.major,
            encrypted=own.members.config.encrypted,
            architecture=platform.machine(),
            tip=own.tip,
            system_identifier=own.description.system_identifier if own.description else 0,
            unfit=own.config.unfit,
            unfit_reason=own.config.unfit_reason,
            operation=own.config.operation,
        )
