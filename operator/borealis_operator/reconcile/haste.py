"""Notice that a cluster has lost its writer, so that its requests pass those of other clusters (`kube.turns`).

A cluster is in haste from the moment at which the agent of its last writer is suspect or in another role, until a pass
has seen a writer that serves, and has switched the endpoints. An operator that has just started knows no last writer.
"""

import asyncio
from dataclasses import dataclass, field

from borealis_engine.contract.status import InstanceStatus, Role

from borealis_operator.api.cluster import ClusterKey
from borealis_operator.kube.turns import HASTE
from borealis_operator.observe.port import Agents


@dataclass(slots=True)
class WriterWatch:
    """The last writers of all clusters of one operator."""

    _writers: dict[ClusterKey, tuple[str, asyncio.Future[None]]] = field(default_factory=dict)  # pod's uid, its loss

    def keep_writer(self, key: ClusterKey, uid: str) -> None:
        """Remember the pod that a pass has found to be the writer. That ends the haste from the next pass on."""
        self._writers[key] = (uid, asyncio.get_running_loop().create_future())

    def check_writer(self, key: ClusterKey, agents: Agents) -> None:
        """Put the cluster in haste if its last writer is lost, also the pass that is under way."""
        uid, lost = self._writers.get(key, ("", None))
        if lost is not None and not lost.done():
            agent = agents.latest(uid)
            if agent.suspect or not isinstance(agent.status, InstanceStatus) or agent.status.role is not Role.WRITER:
                lost.set_result(None)

    def begin_pass(self, key: ClusterKey, agents: Agents) -> None:
        """Tie the requests of the running task to the loss of the cluster's writer."""
        self.check_writer(key, agents)
        HASTE.set(self._writers[key][1] if key in self._writers else None)

    def forget_writer(self, key: ClusterKey) -> None:
        """Forget a cluster that is gone, or is to have no writer."""
        self._writers.pop(key, None)
