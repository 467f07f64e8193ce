"""One schedule: six nodes in three zones, three instances, two readers; first faults, then quiet, then the verdict."""

from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.volume import Generation, Member, MemberId, VolumeConfig
from borealis_engine.simulator.actors.agent import SimulatedAgent
from borealis_engine.simulator.actors.keeper import SimulatedKeeper
from borealis_engine.simulator.actors.maker import SimulatedMaker
from borealis_engine.simulator.actors.operator import SimulatedOperator
from borealis_engine.simulator.actors.reader import SimulatedReader
from borealis_engine.simulator.actors.snapshots import SimulatedSnapshots
from borealis_engine.simulator.actors.storage import SimulatedNode
from borealis_engine.simulator.model.clockwork import Clockwork
from borealis_engine.simulator.model.key_oracle import KeyOracle
from borealis_engine.simulator.model.network import Network
from borealis_engine.simulator.model.oracle import Oracle
from borealis_engine.simulator.model.setting import LEASE, Setting
from borealis_engine.simulator.model.violation import require
from borealis_engine.simulator.schedules.faults import Faults
from borealis_engine.simulator.schedules.plan import Plan
from borealis_engine.simulator.schedules.retention_scripts import RETENTION
from borealis_engine.simulator.schedules.scene import Scene

COMMIT_S: Final = 8.0  # seconds after the faults within which a writer must commit: ten leases
QUIET_S: Final = 12.0  # seconds after the faults within which the whole world must have recovered
LOOK_S: Final = 0.1  # seconds between checks of that


@dataclass(frozen=True, slots=True, kw_only=True)
class Totals:
    """Counts of what happened in one or more schedules."""

    elections: int = 0
    truncations: int = 0
    crashes: int = 0
    acked_bytes: int = 0
    fed_bytes: int = 0
    replaced: int = 0
    dropped: int = 0  # how often a disk has dropped log or an image
    committed: int = 0  # schedules that acknowledged anything before the faults ended
    steps: int = 0

    def __add__(self, other: "Totals") -> "Totals":
        return Totals(**{name: getattr(self, name) + getattr(other, name) for name in Totals.__slots__})


class World:
    """All actors of one schedule."""

    def __init__(self, plan: Plan, *, trace: bool = False) -> None:
        self.clockwork = Clockwork(plan.seed, trace=trace)
        self.oracle = Oracle(KeyOracle(encrypted=plan.encrypted))
        scene = _make_volume(plan, self.clockwork, self.oracle)
        self.nodes, self.agents, self.readers, self.operator = scene.nodes, scene.agents, scene.readers, scene.operator
        self._until = plan.until
        self.faults = Faults(scene, plan)

    def run(self) -> Totals:
        """Run the schedule and return its counts. Violation if a rule is broken."""
        self.clockwork.run(self._until)
        committed = bool(self.oracle.truth)
        self._recover()
        return Totals(
            elections=self.oracle.elections,
            truncations=self.oracle.truncations,
            crashes=sum(node.crashes for node in self.nodes),
            acked_bytes=len(self.oracle.truth),
            fed_bytes=self.oracle.fed,
            replaced=self.oracle.replaced,
            dropped=self.oracle.retention.dropped,
            committed=committed,
            steps=self.clockwork.steps,
        )

    def _recover(self) -> None:
        """Wait until a writer commits. Then stop all clients, and wait until all nodes and readers have the log."""
        world, before = self.clockwork, self.oracle.end
        soon, deadline = world.now + COMMIT_S, world.now + QUIET_S
        while not (self._leading() and self.oracle.end > before):
            require(world.now < soon, "a writer comes and commits once the faults ended")
            self.operator.finish_replacements()
            for agent in self.agents:
                agent.promote()
            world.run(world.now + LOOK_S)
        for agent in self.agents:
            agent.busy = False
        while not self._settled():
            require(world.now < deadline, "all nodes and readers become current", *self._ends(), self.operator.config)
            self.operator.finish_replacements()
            world.run(world.now + LOOK_S)
        self.oracle.check_final_state([node.disk for node in self._members()])

    def _leading(self) -> bool:
        return any(agent.leading for agent in self.agents)

    def _members(self) -> list[SimulatedNode]:
        """Return the members that can follow the leader.

        One that has promised the same epoch to another candidate, which then crashed, is out until the next election.
        """
        ids = {member.id for member in self.operator.config.members}
        nodes = [node for node in self.nodes if node.id in ids]
        for agent in self.agents:
            if agent.leading and agent.proposer is not None:
                mine = (agent.proposer.epoch, agent.owner)
                states = [(node, node.disk.state) for node in nodes]
                return [n for n, s in states if s.promised < mine[0] or (s.promised, s.owner) == mine]
        return nodes

    def _ends(self) -> list[int]:
        return [*(n.disk.state.flush for n in self._members()), *(reader.replayed for reader in self.readers)]

    def _settled(self) -> bool:
        epochs = {node.disk.state.epoch for node in self._members()}
        return self.operator.settled and self._leading() and len(epochs) == 1 and set(self._ends()) == {self.oracle.end}


def _make_volume(plan: Plan, world: Clockwork, oracle: Oracle) -> Scene:
    """Return the actors of one volume, on a network of their own."""
    network = Network(world)
    setting = Setting(
        config=_config(), lease=LEASE, world=world, network=network, oracle=oracle, lends=plan.lends,
        images=plan.images or plan.script in RETENTION,
    )  # fmt: skip
    nodes = [SimulatedNode(member=m, setting=setting) for m in setting.config.members]
    by_id = {node.id: node for node in nodes}
    for node in nodes:
        node.peers = by_id
    oracle.configured(setting.config)
    oracle.disks = {node.id: node.disk for node in nodes}
    agents = [SimulatedAgent(name=f"agent-{i}", setting=setting, nodes=by_id) for i in range(3)]
    oracle.agents = agents
    readers = [SimulatedReader(name=f"reader-{i}", setting=setting, nodes=by_id) for i in range(2)]
    keepers, makers = list[SimulatedKeeper](), list[SimulatedMaker]()
    if setting.images:
        keepers = [SimulatedKeeper(agent=agent, setting=setting, nodes=by_id) for agent in agents]
        makers = [SimulatedMaker(name=f"maker-{i}", setting=setting, nodes=by_id) for i in range(2)]
    operator = SimulatedOperator(setting=setting, nodes=nodes, by_id=by_id, agents=agents, readers=[*readers, *makers])
    return Scene(
        world=world, network=network, nodes=nodes, agents=agents, operator=operator, readers=readers, keepers=keepers,
        makers=makers, snapshots=SimulatedSnapshots(setting=setting, operator=operator, nodes=nodes, agents=agents),
        clone=lambda: _make_volume(plan, world, Oracle(oracle.keys)),
    )  # fmt: skip


def _config() -> VolumeConfig:
    members = tuple(
        Member(id=MemberId(f"{i:016x}"), name=f"node-{i}", zone="abc"[i // 2], address=f"node-{i}", disk_id=f"disk-{i}")
        for i in range(6)
    )
    return VolumeConfig(cluster_uid="sim", generation=Generation(1), revision=1, sealed=True, members=members)
