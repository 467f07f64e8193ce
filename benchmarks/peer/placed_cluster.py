"""A cluster in local mode each of whose pods has a disk of its own.

A pod's directory is named after an id that exists only once the pod does, and the disk must be mounted there before
the pod starts. So the nodes take no pods from local mode's scheduler, and this module binds each pod after the mount.
"""

import shutil
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Final

from borealis_local.control.placement import Placed, SchedulingState, choose_node
from borealis_local.machinery.claims import claim_names
from borealis_local.node.volumes import pod_directory
from borealis_local.state import State

from benchmarks.cluster import Cluster
from benchmarks.local_cluster import MERGE, ROOMY

_NAMESPACE: Final = "/api/v1/namespaces/default"
Mount = Callable[[str, Path], object]  # gives a pod, by its name, a disk at a path


class PlacedCluster(Cluster):
    """A cluster whose pods start only within `have_placed`."""

    @contextmanager
    def created(self) -> Iterator[ExitStack]:
        """Create the cluster for a block. What enters the stack ends after the pods, and before their directories."""
        self.root.mkdir(parents=True)
        with ExitStack() as stack:
            stack.callback(shutil.rmtree, self.root, ignore_errors=True)
            mounts = stack.enter_context(ExitStack())
            stack.callback(self._borealis, "local", "down")
            self._borealis("local", "up", "--empty")
            self.schedule(on=False)
            self.beside(self.name, {"readers": 0, "databaseName": "app", "storage": dict(ROOMY)})
            yield mounts

    def have_placed(self, readers: int, mount: Mount, *, materializer: bool) -> None:
        """Start each new pod on its disk, until the cluster is whole with so many readers, and has a `materializer`."""

        def is_whole() -> bool:
            for pod in self._client().items(f"{_NAMESPACE}/pods"):
                if not pod["spec"].get("nodeName"):
                    self._place(pod, mount)
            return self.whole(readers) and (not materializer or bool(self.materializer()[0]))

        self.scale(readers)
        self.until(is_whole, "the cluster does not become whole on its disks", pause=0.2)

    def _place(self, pod: Mapping[str, Any], mount: Mount) -> None:
        """Bind a pod, unless its claim or a fitting node is still missing."""
        client, name = self._client(), pod["metadata"]["name"]
        claims = [client.find(f"{_NAMESPACE}/persistentvolumeclaims/{each}") for each in claim_names(pod)]
        nodes = [{**node, "spec": {}} for node in client.items("/api/v1/nodes")]
        bound = [each for each in client.items(f"{_NAMESPACE}/pods") if each["spec"].get("nodeName")]
        choice = choose_node(pod, SchedulingState(nodes=nodes, pods=bound))
        if None in claims or not isinstance(choice, Placed):
            return
        claim = next(iter(claims), None)
        # A claim's directory is named as a pod's is
        state = State(root=self.state)
        mount(name, pod_directory(state.volumes, claim) if claim else pod_directory(state.pods, pod))
        client.request("PATCH", f"{_NAMESPACE}/pods/{name}", {"spec": {"nodeName": choice.node}}, kind=MERGE)
