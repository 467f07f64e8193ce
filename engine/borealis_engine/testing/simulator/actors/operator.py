"""The part of the operator that a simulated volume needs: it replaces members, one at a time.

It keeps one configuration, changes it by compare-and-swap, and pushes it to the actors that it reaches. It reads the
joiner's status periodically and acts on stale observations, as any operator does. It may be down for a while, and may
abandon a replacement.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from random import Random
from typing import Final

from borealis_engine.contract.regions import GlobalConfig
from borealis_engine.contract.volume import Generation, Joining, Member, MemberId, Pin, VolumeConfig
from borealis_engine.testing.simulator.actors.agent import SimulatedAgent
from borealis_engine.testing.simulator.actors.reader import SimulatedReader
from borealis_engine.testing.simulator.actors.storage import SimulatedNode
from borealis_engine.testing.simulator.model.setting import Setting

PATIENCE_S: Final = 2.5  # seconds that a joiner has, after the faults, before another one is tried


class SimulatedOperator:
    """The simulated operator, which replaces members and distributes the volume's configuration."""

    def __init__(
        self,
        *,
        setting: Setting,
        nodes: list[SimulatedNode],
        by_id: dict[MemberId, SimulatedNode],
        agents: Sequence[SimulatedAgent],
        readers: Sequence[SimulatedReader],
    ) -> None:
        self.config: VolumeConfig = setting.config
        self._setting = setting
        self._world = setting.world
        self._oracle = setting.oracle
        self._nodes = nodes
        self._by_id = by_id
        self._agents = agents
        self._readers = readers
        self._random = Random(setting.world.random.random())
        self._away_until = 0.0  # it does nothing before this time
        self._quiet = False  # whether the faults have ended
        self.reach: Sequence[float] = (0.8, 1.0)  # the share of the actors that learn of new pins at once
        self._since = 0.0  # when the configuration was last changed
        for node in nodes:
            node.ask_operator = partial(self._later, self._remind, node)

    # --- injected faults and requests -----------------------------------------------------------------------------

    def crash(self, seconds: float) -> None:
        """Simulate an operator outage that lasts for `seconds`."""
        self._away_until = self._world.now + seconds

    def replace(self, *, lost: bool, old: MemberId | None = None) -> None:
        """Start replacing the storage node `old`. By default, choose a node that is already lost, or else any node.

        If `lost` is set, the replaced node and its disk are destroyed permanently.
        """
        if self.config.joining is not None or self.away:
            return
        gone = [member.id for member in self.config.members if self._by_id[member.id].dead]
        old = old or (gone[0] if gone else self._random.choice(self.config.members).id)
        if lost:
            self._by_id[old].crash()
            self._by_id[old].gone = True  # with its disk
        self._begin(self._by_id[old].zone, old)

    def grow(self) -> None:
        """Grow a development cluster's volume to six members, adding each as soon as the one before has joined."""
        if self.config.development:
            if self.config.joining is None and not self.away:
                self._begin("abc"[len(self.config.members) % 3], MemberId(""))
            self._later(self.grow)

    def _begin(self, zone: str, old: MemberId) -> None:
        number = len(self._nodes)
        new = Member(id=MemberId(f"{number:016x}"), name=f"node-{number}", zone=zone, address=f"node-{number}")
        joint = replace(self._next(), joining=Joining(member=new, replaces=old))
        node = SimulatedNode(member=new, setting=replace(self._setting, config=joint))
        node.peers = self._by_id
        self._by_id[new.id] = node
        node.ask_operator = partial(self._later, self._remind, node)
        self._nodes.append(node)
        self._oracle.disks[node.id] = node.disk
        self._swap(joint)
        self._later(self._watch, joint.generation)

    def give_up(self) -> None:
        """Abandon the replacement in progress, if any, and return to the old six members."""
        if self.config.joining is not None and not self.away:
            self._swap(replace(self._next(), joining=None))

    def finish_replacements(self) -> None:
        """Distribute the volume's configuration, and replace the lost members one at a time.

        The simulator calls this repeatedly once it has stopped injecting faults.
        """
        if not self._quiet:
            self._quiet = True
            self._away_until = 0.0
            self.announce()
        self._overtake()
        if self.config.joining is None:
            if lost := next(filter(self._is_lost, self.config.members), None):
                self.replace(lost=False, old=lost.id)
        elif self._world.now > self._since + PATIENCE_S:
            self.give_up()

    def _overtake(self) -> None:
        """Raise the configuration's generation above a higher one that a member reports but that was never issued.

        This is done only while a write quorum has the operator's current generation.
        """
        live = [node for node in self._nodes if node.up and not node.node.unfit]
        heard = max((node.generation for node in live), default=0)
        mine = [node for node in live if node.generation == self.config.generation]
        if heard > self.config.generation and len(mine) >= self.config.write_quorum:
            self._swap(replace(self.config, generation=Generation(heard + 1)))

    def revise(self, pins: tuple[Pin, ...]) -> None:
        """Replace the retention pins. The membership is unchanged, so only the revision is incremented."""
        self.config = replace(self.config, revision=self.config.revision + 1, pins=pins)
        self._world.note("operator", "revision", self.config.revision, pins)
        self._push(self._random.choice(self.reach))

    def assign(self, regions: GlobalConfig) -> None:
        """Set the volume's global database configuration.

        If the region changes between primary and secondary, the volume's generation is incremented.
        """
        config = replace(self.config, revision=self.config.revision + 1, regions=regions)
        if self.changes_role(self.config, config):
            self._swap(replace(config, generation=Generation(config.generation + 1)))
        else:
            self.config = config
            self._push(self._random.choice(self.reach))

    @staticmethod
    def changes_role(before: VolumeConfig, after: VolumeConfig) -> bool:
        """Return whether the volume changes between primary and secondary."""
        return before.is_secondary != after.is_secondary

    @property
    def away(self) -> bool:
        """Whether the operator is down after a crash."""
        return self._world.now < self._away_until

    def announce(self) -> None:
        """Send the volume's configuration to all simulated storage nodes and instances."""
        self._push(1.0)

    @property
    def settled(self) -> bool:
        """Whether the membership is stable: no member is permanently lost, and no new member is joining."""
        return self.config.joining is None and not any(map(self._is_lost, self.config.members))

    # --- reconciliation -------------------------------------------------------------------------------------------

    def _is_lost(self, member: Member) -> bool:
        """Return whether a member can never return to service.

        That includes a member that cannot start because of corrupt log which all other members have already dropped.
        The real operator replaces any member that has been failing for a long time. The simulator uses no such timeout,
        because replacing the member would hide a bug in the repair.
        """
        node = self._by_id[member.id]
        others = (other for other in self.config.members if other != member)
        kept = min((self._by_id[other.id].disk.state.start for other in others), default=0)
        return node.dead or (bool(node.node.unfit) and any(start < kept for start, _ in node.disk.holes))

    def _next(self) -> VolumeConfig:
        return replace(self.config, generation=Generation(self.config.generation + 1))

    def _swap(self, config: VolumeConfig) -> None:
        self._world.note("operator", "generation", config.generation, config.joining)
        self._oracle.configured(config)
        self.config = config
        self._since = self._world.now
        self._push(1.0 if self._quiet else self._random.choice((0.0, 0.3, 0.8, 1.0)))

    def _push(self, share: float) -> None:
        """Push the configuration to a share of the actors. The others learn it from each other."""
        everybody: list[SimulatedNode | SimulatedAgent | SimulatedReader] = [
            *self._nodes,
            *self._agents,
            *self._readers,
        ]
        for one in everybody:
            if self._random.random() < share:
                self._later(_tell, one, self.config)

    def _remind(self, node: SimulatedNode) -> None:
        """Send the volume configuration to a storage node that reports having no configuration."""
        if self.away:
            self._later(self._remind, node)
        elif node.up:
            node.hear_operator(self.config)

    def _watch(self, generation: Generation) -> None:
        """Finish a member replacement once the new storage node reports that it has caught up."""
        joining = self.config.joining
        if joining is None or self.config.generation != generation:
            return
        if not self.away and self.sees_current(self._by_id[joining.member.id], generation):
            self._later(self._finish, generation)
        else:
            self._later(self._watch, generation)

    @staticmethod
    def sees_current(joiner: SimulatedNode, generation: Generation) -> bool:
        """Return whether the joining storage node reports that it has caught up, under configuration `generation`."""
        return joiner.current and joiner.generation == generation

    def _finish(self, generation: Generation) -> None:
        joining = self.config.joining
        if joining is not None and self.config.generation == generation:
            new = replace(joining.member, disk_id=self._by_id[joining.member.id].disk.id)
            self._swap(self._next().admit(new))

    def _later(self, do: Callable[..., None], *args: object) -> None:
        self._world.after(self._random.choice((0.01, 0.05, 0.4)) * self._random.random(), do, *args)


def _tell(one: SimulatedNode | SimulatedAgent | SimulatedReader, config: VolumeConfig) -> None:
    if not isinstance(one, SimulatedNode):
        one.configure(config)
    elif one.up:
        one.hear_operator(config)
