"""A simulated gateway, the pod through which a region of a global database communicates with the other regions.

It serves its own volume's log, fetches the primary's log while its region is a secondary, and sends status reports. It
reads its own volume from a random member, whose durable LSN and epoch history may be stale.
"""

from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.regions import GatewayStatus, GlobalConfig, PeerStatus, RegionReport, RelayState, Tip
from borealis_engine.contract.volume import Lsn
from borealis_engine.testing.simulator.actors.relay import Shipment, SimulatedRelay
from borealis_engine.testing.simulator.actors.storage import SimulatedNode
from borealis_engine.testing.simulator.model import wal
from borealis_engine.testing.simulator.model.distance import Distance
from borealis_engine.testing.simulator.model.setting import Setting
from borealis_engine.volume.core import lineage

STEP_S: Final = 0.04  # seconds between two reports, and between two requests for log
SILENT_S: Final = 0.3  # seconds without an answer after which a connection counts as lost
SHIPPED: Final = 6000  # the maximum bytes per shipment: more than a record, and more than a relay can accept


@dataclass(slots=True, kw_only=True)
class LogConnection:
    """The connection on which a secondary region fetches log from the primary's gateway, one request at a time."""

    mandate: tuple[int, int, str]  # the rank of the mandate under which it was opened
    asked_at: float | None = None  # None while no request is under way
    known: int = 0  # the end of what the source had acknowledged at the first request
    reached: int = 0  # only members whose durable LSN is at least this serve the connection


class SimulatedGateway:
    """The simulated gateway of one region, across all restarts of its pod."""

    def __init__(
        self, *, relay: SimulatedRelay, setting: Setting, nodes: list[SimulatedNode], distance: Distance
    ) -> None:
        self.relay = relay
        self.peers: dict[str, SimulatedGateway] = {}  # by region
        self._world = setting.world
        self._oracle = setting.oracle
        self._nodes = nodes
        self._distance = distance
        self._reports: dict[str, tuple[RegionReport, float]] = {}  # the last one that came, and when
        self._connection: LogConnection | None = None
        self._world.after(STEP_S * self._world.random.random(), self._step)

    @property
    def regions(self) -> GlobalConfig:
        """The volume's global database configuration, as far as the gateway knows it."""
        assert self.relay.config.regions is not None
        return self.relay.config.regions

    def crash(self, seconds: float) -> None:
        """Kill the gateway's pod. Its replacement starts after `seconds`."""
        self.relay.crash()
        self.relay.up = False
        self.relay.history = ()
        self._reports = {}
        self._hang_up()
        self._world.after(seconds, setattr, self.relay, "up", True)

    def _step(self) -> None:
        self._world.after(STEP_S, self._step)
        relay = self.relay
        regions = self.regions
        if not relay.up:
            return
        if regions.handover and 0 < relay.elected_under < regions.handover.generation:
            relay.resign()  # it has missed a configuration under which a writer may have been elected
        if relay.proposer is None:
            relay.promote()
        self._fetch(regions)
        report = RegionReport(
            region=regions.region,
            mandate=regions.mandate,
            state=self.state,
            engine="",
            major="",
            encrypted=False,
            tip=self._find_tip(),
        )
        for name, peer in self.peers.items():
            self._distance.send(regions.region, name, peer.hear_report, report)

    # --- reports ------------------------------------------------------------------------------------------------

    @property
    def state(self) -> RelayState:
        """The gateway's replication state, such as primary, following or diverged."""
        regions = self.regions
        if regions.mandate.primary == regions.region:
            return RelayState.PRIMARY if regions.writes else RelayState.HOLDING
        if isinstance(self.relay.plan, lineage.CannotFollow):
            return RelayState.DIVERGED if self.relay.plan.diverged else RelayState.OUTDATED
        return RelayState.DISCONNECTED if self.relay.plan is None else RelayState.FOLLOWING

    def read_status(self) -> GatewayStatus | None:
        """Return what the operator sees of the gateway; None while its pod is down."""
        if not self.relay.up:
            return None
        peers = tuple(
            PeerStatus(name=name, report=report, lag_s=silent, trouble="it is silent" if silent > SILENT_S else "")
            for name, (report, at) in self._reports.items()
            for silent in [self._world.now - at]
        )
        elected_under = self.relay.elected_under
        seeded = bool(self.relay.history)
        return GatewayStatus(
            state=self.state, tip=self._find_tip(), elected_under=elected_under, seeded=seeded, peers=peers
        )

    def hear_report(self, report: RegionReport) -> None:
        """Store a status report from another region's gateway, even if it arrives out of order."""
        if self.relay.up:
            self._reports[report.region] = (report, self._world.now)

    def _find_tip(self) -> Tip:
        if self.relay.leading:
            return lineage.find_tip(self.relay.history, self.relay.durable)
        member = self._choose_member(0)
        return lineage.find_tip(member.node.feed_history, member.node.readable) if member else Tip()

    # --- log ----------------------------------------------------------------------------------------------------

    def _fetch(self, regions: GlobalConfig) -> None:
        """Request log from the primary region.

        Reconnect first if the primary was reassigned, or a request timed out.
        """
        now = self._world.now
        old = self._connection
        if old and (old.mandate != regions.mandate.rank or now - (old.asked_at or now) > SILENT_S):
            self._hang_up()
        if (source := self.peers.get(regions.mandate.primary)) is None:
            return
        connection = self._connection = self._connection or LogConnection(mandate=regions.mandate.rank)
        if connection.asked_at is None:
            connection.asked_at = now
            self._distance.send(regions.region, regions.mandate.primary, source.serve, self, connection, self.relay.end)

    def _hang_up(self) -> None:
        self._connection = None
        self.relay.take_shipment(None)

    def serve(self, asker: SimulatedGateway, connection: LogConnection, start: Lsn) -> None:
        """Answer another region's request for log, if this region is the primary.

        The answer is empty unless some storage node can serve all commits that preceded the connection's first request.
        """
        regions = self.regions
        if not self.relay.up or regions.mandate.primary != regions.region:
            return
        connection.known = connection.known or self._oracle.end
        member = self._choose_member(max(connection.known, connection.reached))
        shipment = None
        if member is not None:
            history = member.node.feed_history
            # The durable LSN may be inside a record that was later truncated
            connection.reached = min(member.node.readable, self._oracle.end)
            shipment = Shipment(
                source=regions.region,
                mandate=connection.mandate,
                known=connection.known,
                history=history,
                image=self._oracle.content(history[:1], wal.BASE, history[1].start),
                start=start,
                data=member.disk.written(start, min(self.find_limit(member), start + SHIPPED)),
            )
        self._distance.send(regions.region, asker.regions.region, asker.hear_answer, connection, shipment)

    @staticmethod
    def find_limit(member: SimulatedNode) -> Lsn:
        """Return the LSN up to which a member's log may be sent to another region."""
        return member.node.readable

    def hear_answer(self, connection: LogConnection, shipment: Shipment | None) -> None:
        """Pass log from the primary region to the local volume's leader. None means that none is available yet."""
        if connection is self._connection:
            connection.asked_at = None
            if shipment is not None:
                self.relay.take_shipment(shipment)

    def _choose_member(self, reached: int) -> SimulatedNode | None:
        """Return a random member whose readable log reaches an LSN; None if there is none."""
        able = [each for each in self._nodes if each.up and each.node.readable >= max(reached, wal.BASE + 1)]
        return self._world.random.choice(able) if able else None
