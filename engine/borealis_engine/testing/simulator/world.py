"""One simulation run of a volume: inject faults, recover, and check the result.

A run has six storage nodes, three instances that can become the writer, and two more that only read the log.
"""

from dataclasses import dataclass, replace
from typing import Final

from borealis_engine.contract.regions import GlobalConfig
from borealis_engine.contract.versions import Level
from borealis_engine.contract.volume import Generation, Member, MemberId, VolumeConfig
from borealis_engine.testing.simulator.actors.agent import SimulatedAgent
from borealis_engine.testing.simulator.actors.keeper import SimulatedKeeper
from borealis_engine.testing.simulator.actors.maker import SimulatedMaker
from borealis_engine.testing.simulator.actors.operator import SimulatedOperator
from borealis_engine.testing.simulator.actors.reader import SimulatedReader
from borealis_engine.testing.simulator.actors.snapshots import SimulatedSnapshots
from borealis_engine.testing.simulator.actors.spill import SimulatedSpill
from borealis_engine.testing.simulator.actors.storage import SimulatedNode
from borealis_engine.testing.simulator.model.clockwork import Clockwork
from borealis_engine.testing.simulator.model.key_oracle import KeyOracle
from borealis_engine.testing.simulator.model.network import Network
from borealis_engine.testing.simulator.model.oracle import Oracle
from borealis_engine.testing.simulator.model.setting import LEASE, Setting
from borealis_engine.testing.simulator.model.violation import require
from borealis_engine.testing.simulator.schedules.faults import stage_faults
from borealis_engine.testing.simulator.schedules.plan import Plan
from borealis_engine.testing.simulator.schedules.retention_scripts import RETENTION
from borealis_engine.testing.simulator.schedules.scene import Scene

COMMIT_S: Final = 8.0  # seconds after the faults within which a writer must commit: ten leases
QUIET_S: Final = 12.0  # seconds after the faults within which the whole world must have recovered
LOOK_S: Final = 0.1  # seconds between checks of that


@dataclass(frozen=True, slots=True, kw_only=True)
class Totals:
    """Event counts, such as elections and crashes, summed over one or more simulation runs."""

    elections: int = 0
    truncations: int = 0
    crashes: int = 0
    acked_bytes: int = 0
    fed_bytes: int = 0
    replaced: int = 0
    dropped: int = 0  # how often a disk has dropped log or an image
    cuts: int = 0  # elections that have cut epochs out of the history
    committed: int = 0  # schedules that acknowledged anything before the faults ended
    steps: int = 0
    switchovers: int = 0  # mandates that were handed over before the faults ended
    switched: int = 0  # schedules with one of those
    failovers: int = 0
    diverged: int = 0  # volumes that ended with log that their primary lacks

    def __add__(self, other: Totals) -> Totals:
        return Totals(**{name: getattr(self, name) + getattr(other, name) for name in Totals.__slots__})


class World:
    """All simulated components of one single-region run."""

    def __init__(self, plan: Plan, *, trace: bool = False) -> None:
        self.clockwork = Clockwork(plan.seed, trace=trace)
        self.oracle = Oracle(KeyOracle(encrypted=plan.encrypted))
        self._scene = make_volume(plan, self.clockwork, self.oracle)
        self._spill = SimulatedSpill(self._scene.setting, self._scene.nodes, self._scene.agents)
        self._until = plan.until
        self.faults = stage_faults(self._scene, plan)

    def run(self) -> Totals:
        """Run the simulation, and return its statistics. Raise Violation if an invariant is broken."""
        self.clockwork.run(self._until)
        committed = bool(self.oracle.truth)
        self._recover()
        return replace(count_totals(self._scene), committed=committed, steps=self.clockwork.steps)

    def _recover(self) -> None:
        """Wait until a writer commits. Then stop all clients, and wait until all nodes and readers have the log."""
        world = self.clockwork
        scene = self._scene
        before = self.oracle.end
        soon = world.now + COMMIT_S
        deadline = world.now + QUIET_S
        while not (scene.leading and self.oracle.end > before):
            require(world.now < soon, "a writer comes and commits once the faults ended")
            scene.operator.finish_replacements()
            for agent in scene.agents:
                agent.promote()
            world.run(world.now + LOOK_S)
        for agent in scene.agents:
            agent.busy = False
        while not scene.settled:
            require(world.now < deadline, "all nodes and readers become current", *scene.ends, scene.operator.config)
            scene.operator.finish_replacements()
            world.run(world.now + LOOK_S)
        self.oracle.check_final_state([node.disk for node in scene.members])
        self._spill.check_final_state(scene.members)


def count_totals(scene: Scene) -> Totals:
    """Return one volume's statistics, such as its elections, crashes and acknowledged bytes."""
    oracle = scene.setting.oracle
    return Totals(
        elections=oracle.elections,
        truncations=oracle.truncations,
        crashes=sum(node.crashes for node in scene.nodes),
        acked_bytes=len(oracle.truth),
        fed_bytes=oracle.fed,
        replaced=oracle.replaced,
        dropped=oracle.retention.dropped,
        cuts=oracle.history.cuts,
    )


def make_volume(
    plan: Plan, world: Clockwork, oracle: Oracle, regions: GlobalConfig | None = None, stamp: int = 0
) -> Scene:
    """Create the simulated components of one volume, on their own network.

    In a global database, each component's name is prefixed with the name of its region. `stamp` is a number that is
    mixed into each log record, so that no two regions write identical bytes.
    """
    network = Network(world)
    at = f"{regions.region}-" if regions else ""
    setting = Setting(
        config=replace(_config(at, 1 if plan.development else 6), regions=regions, level=max(Level)),
        lease=LEASE,
        world=world,
        network=network,
        oracle=oracle,
        lends=plan.lends,
        images=plan.images or plan.script in RETENTION,
        stamp=stamp,
    )
    nodes = [SimulatedNode(member=m, setting=setting) for m in setting.config.members]
    by_id = {node.id: node for node in nodes}
    for node in nodes:
        node.peers = by_id
    oracle.configured(setting.config)
    oracle.disks = {node.id: node.disk for node in nodes}
    agents = [SimulatedAgent(name=f"{at}agent-{i}", setting=setting, nodes=by_id) for i in range(3)]
    oracle.agents = agents
    readers = [SimulatedReader(name=f"{at}reader-{i}", setting=setting, nodes=by_id) for i in range(2)]
    keepers = list[SimulatedKeeper]()
    makers = list[SimulatedMaker]()
    if setting.images:
        keepers = [SimulatedKeeper(agent=agent, setting=setting, nodes=by_id) for agent in agents]
        makers = [SimulatedMaker(name=f"maker-{i}", setting=setting, nodes=by_id) for i in range(2)]
    operator = SimulatedOperator(setting=setting, nodes=nodes, by_id=by_id, agents=agents, readers=[*readers, *makers])
    return Scene(
        world=world,
        network=network,
        nodes=nodes,
        agents=agents,
        operator=operator,
        readers=readers,
        keepers=keepers,
        makers=makers,
        snapshots=SimulatedSnapshots(setting=setting, operator=operator, nodes=nodes, agents=agents),
        clone=lambda: make_volume(plan, world, Oracle(oracle.keys)),
        setting=setting,
    )


def _config(at: str = "", count: int = 6) -> VolumeConfig:
    members = tuple(
        Member(
            id=MemberId(f"{i:016x}"), name=f"{at}node-{i}", zone="abc"[i // 2], address=f"node-{i}", disk_id=f"disk-{i}"
        )
        for i in range(count)
    )
    return VolumeConfig(
        cluster_uid="sim", generation=Generation(1), revision=1, sealed=True, members=members, development=count < 6
    )
