"""Injects faults into the pods and nodes of a local cluster, and undoes freezes and power cuts.

Invariant: `heal` leaves no process frozen and no node without power.
"""

import signal
import threading
import time
from collections.abc import Mapping
from http import HTTPStatus
from typing import Any, Final, assert_never

from borealis_engine.service.host.signals import freeze_all, signal_all
from borealis_engine.storage.disk.blobs import FOLDER, UNFINISHED
from borealis_manage.errors import RequestFailed

from borealis_local.control.bootstrap import zone_of
from borealis_local.local_cluster import LocalCluster
from borealis_local.soak.faults import Action, Fault, Moment, Target
from borealis_local.soak.processes import find_processes
from borealis_local.state import State, supervisor_pid

PODS: Final = "/api/v1/namespaces/default/pods"
# For each Moment: a pattern of files in the state directory that indicate it, and its approximate duration in seconds
SIGNS: Final[Mapping[Moment, tuple[str, float]]] = {
    Moment.CAPTURE: ("p/*/*/maker*/spool/*", 2.0),
    Moment.PUBLICATION: (f"v/*/{FOLDER}/*{UNFINISHED}", 0.3),
}
DUE_S: Final = 8.0
POLL_S: Final = 0.02
Pod = Mapping[str, Any]


class Injector:
    """Injects faults one after another. Their effects may overlap."""

    def __init__(self, local: LocalCluster) -> None:
        self._local = local
        self._frozen: list[tuple[threading.Timer, list[int]]] = []  # timers that thaw processes; `heal` empties it
        self._power_off_until = 0.0  # of time.monotonic: every node has power from then on

    def inject(self, fault: Fault) -> str:
        """Inject a fault and describe the affected pod. Return "" if there was no target, or it had no processes."""
        met = self._await(fault)
        if not (pods := self.find_pods(fault.target)):
            return ""
        pod = pods[int(fault.choice * len(pods))]
        try:
            return f"{name_of(pod)}{met}" if self._do(fault, pod) else ""
        except RequestFailed as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return ""  # it was deleted just now

    def find_pods(self, target: Target) -> list[Pod]:
        """Return the pods that currently have the role `target` and are not being deleted, sorted by name."""
        label = f"{'component' if target in (Target.STORAGE, Target.MATERIALIZER) else 'role'}%3D{target}"
        pods = self._local.client().items(f"{PODS}?labelSelector=borealis.dev%2F{label}")
        return sorted((pod for pod in pods if "deletionTimestamp" not in pod["metadata"]), key=name_of)

    def heal(self) -> None:
        """Resume all frozen processes, and wait until every node has power again."""
        for timer, processes in self._frozen:
            timer.cancel()
            signal_all(signal.SIGCONT, processes)
        self._frozen.clear()
        time.sleep(max(0.0, self._power_off_until - time.monotonic()))

    def processes(self, pod: Pod) -> list[int]:
        """Return the processes of a pod, the main one first; empty while its container does not run."""
        return find_processes(supervisor_pid(State(root=self._local.state)) or 0).get(name_of(pod), [])

    def _await(self, fault: Fault) -> str:
        """Wait a limited time for the cluster activity that the fault is meant to interrupt.

        Return a phrase that names the activity for the log, or "" if it did not occur.
        """
        sign, lasts = SIGNS.get(fault.moment, ("", 0.0))
        until = time.monotonic() + DUE_S
        while sign and time.monotonic() < until:
            if any(self._local.state.glob(sign)):
                time.sleep(fault.choice * lasts)
                return f" during a {fault.moment}"
            time.sleep(POLL_S)
        return ""

    def _do(self, fault: Fault, pod: Pod) -> object:
        """Apply a fault to a pod. The result is truthy if it affected anything."""
        processes = self.processes(pod)
        match fault.action:
            case Action.KILL:
                signal_all(signal.SIGKILL, processes[:1])
            case Action.KILL_SERVER:
                return self._order({"postgres": {"namespace": "default", "name": name_of(pod)}})["killed"]
            case Action.FREEZE:
                self._freeze(processes, fault.seconds)
            case Action.FREEZE_MAIN:
                self._freeze(processes[:1], fault.seconds)
            case Action.DELETE:
                self._local.client().request("DELETE", f"{PODS}/{name_of(pod)}")
            case Action.POWER:
                return self._cut({"node": pod["spec"]["nodeName"]}, fault.seconds)
            case Action.ZONE:
                return self._cut({"zone": zone_of(pod["spec"]["nodeName"])}, fault.seconds)
            case _:
                assert_never(fault.action)
        return processes

    def _freeze(self, processes: list[int], seconds: float) -> None:
        frozen = freeze_all(processes)
        timer = threading.Timer(seconds, signal_all, (signal.SIGCONT, frozen))
        timer.daemon = True
        timer.start()
        self._frozen.append((timer, frozen))

    def _cut(self, place: Mapping[str, str], seconds: float) -> object:
        dark = self._order({**place, "seconds": seconds})["off"]
        self._power_off_until = max(self._power_off_until, time.monotonic() + seconds)
        return dark

    def _order(self, body: Mapping[str, object]) -> dict[str, Any]:
        return dict(self._local.client().request("POST", "/local/kill", body))


def await_successor(local: LocalCluster, epoch: int, when: str) -> None:
    """Wait until a new writer has replaced the writer of `epoch`. `when` describes the kill, for the timeout error."""

    def has_successor() -> bool:
        status = local.status()
        return bool(status.get("writer")) and status.get("epoch", 0) > epoch

    local.until(has_successor, f"no writer follows the one that died {when}")


def is_ready(pod: Pod) -> bool:
    """Return whether a pod's Ready condition is True."""
    conditions = (pod.get("status") or {}).get("conditions") or ()
    return any(each["type"] == "Ready" and each["status"] == "True" for each in conditions)


def name_of(pod: Pod) -> str:
    """Return the name of a pod."""
    return str(pod["metadata"]["name"])
