"""Binds pods to nodes, one at a time, so that each choice takes the earlier ones into account."""

from collections.abc import Mapping
from typing import Any

from borealis_local.control.placement import Placed, SchedulingState, choose_node
from borealis_local.control.provisioner import PROVISIONER
from borealis_local.machinery.claims import claim_names
from borealis_local.machinery.resources import Group
from borealis_local.server.api import CONTROL, Api
from borealis_local.server.store import Key
from borealis_local.server.writes import timestamp

Object = Mapping[str, Any]
PODS = Group("", "pods")
NODES = Group("", "nodes")
CLAIMS = Group("", "persistentvolumeclaims")
VOLUMES = Group("", "persistentvolumes")
CLASSES = Group("storage.k8s.io", "storageclasses")
GROUPS = frozenset({PODS, NODES, CLAIMS, VOLUMES, CLASSES})


class Scheduler:
    """Local mode's scheduler, which assigns each unscheduled pod to a simulated Kubernetes node."""

    def __init__(self, api: Api) -> None:
        self._api = api

    async def sync(self) -> float | None:
        """Bind the pods that fit on a node, and give the others a condition that says why none fits."""
        for pod in self._api.store.list(PODS):
            if not pod["spec"].get("nodeName") and "deletionTimestamp" not in pod["metadata"]:
                self._schedule(pod)
        return None

    def _schedule(self, pod: Object) -> None:
        missing = [c for c in claim_names(pod) if self._claim(pod, c) is None]
        if missing:
            self._unschedulable(pod, f'persistentvolumeclaim "{missing[0]}" not found')
            return
        store = self._api.store
        if any(self._never_bound(pod, c) for c in claim_names(pod)):
            count = len(store.list(NODES))
            message = f"0/{count} nodes are available: pod has unbound immediate PersistentVolumeClaims."
            self._unschedulable(pod, message)
            return
        bound = [p for p in store.list(PODS) if p["spec"].get("nodeName")]
        cluster = SchedulingState(nodes=store.list(NODES), pods=bound, volumes=self._volumes(pod))
        choice = choose_node(pod, cluster)
        if isinstance(choice, Placed):
            self._bind(pod, choice.node)
        else:
            self._unschedulable(pod, choice.message)

    def _claim(self, pod: Object, name: str) -> Object | None:
        return self._api.store.get(Key(CLAIMS, pod["metadata"]["namespace"], name))

    def _never_bound(self, pod: Object, name: str) -> bool:
        """Return whether a PVC can never be bound, because local mode does not provision its storage class."""
        claim = self._claim(pod, name)
        if claim is None or claim["spec"].get("volumeName"):
            return False
        found = self._api.store.get(Key(CLASSES, "", claim["spec"].get("storageClassName") or ""))
        return found is None or found["provisioner"] != PROVISIONER

    def _volumes(self, pod: Object) -> list[Object]:
        claims = [c for n in claim_names(pod) if (c := self._claim(pod, n)) is not None]
        names = [c["spec"]["volumeName"] for c in claims if c["spec"].get("volumeName")]
        return [v for n in names if (v := self._api.store.get(Key(VOLUMES, "", n))) is not None]

    def _bind(self, pod: Object, node: str) -> None:
        metadata = pod["metadata"]
        resource = self._api.kind("v1", "Pod")
        new = {**pod, "spec": {**pod["spec"], "nodeName": node}}
        bound = self._api.writes.update(resource, metadata["namespace"], metadata["name"], new, CONTROL)
        self._condition(bound, {"type": "PodScheduled", "status": "True"})

    def _unschedulable(self, pod: Object, message: str) -> None:
        condition = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message}
        self._condition(pod, condition)

    def _condition(self, pod: Object, condition: dict[str, Any]) -> None:
        status = pod.get("status") or {}
        others = [c for c in status.get("conditions", ()) if c["type"] != condition["type"]]
        old = next((c for c in status.get("conditions", ()) if c["type"] == condition["type"]), None)
        if old is not None and {k: v for k, v in old.items() if k != "lastTransitionTime"} == condition:
            return
        new = {**status, "conditions": [*others, {**condition, "lastTransitionTime": timestamp()}]}
        self._api.patch_status(self._api.kind("v1", "Pod"), dict(pod), new)
