"""One region of a test global database: a separate local mode installation with one DBCluster.

Tests change the DBCluster only by applying its Kubernetes manifest.
"""

import base64
import json
import secrets
import signal
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlencode

from borealis_engine.service.host.signals import signal_all
from borealis_engine.service.paths import exists
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations.access import find_login
from borealis_manage.operations.clusters import cluster_path, render_object

from borealis_local import sessions
from borealis_local.local_cluster import LocalCluster
from borealis_local.soak.processes import find_processes
from borealis_local.soak.startup import KEY
from borealis_local.state import State
from borealis_local.statuses import CORE

PASSWORD: Final = "master-password"  # name of the Secret
OPERATOR: Final = ""  # its name among the pods' processes
TAIL: Final = 3000  # characters of each log in a failure's message


@dataclass(kw_only=True)
class Region:
    """One region of a test global database. `start` creates its Secrets."""

    name: str
    local: LocalCluster
    applied: list[Mapping[str, Any]] = field(default_factory=list)  # the specs of all its manifests, the oldest first

    @property
    def spec(self) -> Mapping[str, Any]:
        """The spec of the manifest that was applied last."""
        return self.applied[-1]

    @cached_property
    def client(self) -> ApiClient:
        """An API client with a persistent connection, which makes frequent polling cheap."""
        return self.local.client().keep_connection()

    def start(self, password: str) -> None:
        """Start local mode without a cluster, and create Secrets with the master password and a new encryption key."""
        self.local.borealis("local", "up", "--empty")
        for name, key, value in ((PASSWORD, "password", password.encode()), (KEY, "key", secrets.token_bytes(32))):
            data = {key: base64.b64encode(value).decode()}
            self.client.apply(
                {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data}, "default"
            )

    def restart(self) -> None:
        """Start local mode again after `borealis local down`, without waiting for the cluster."""
        self.local.borealis("local", "up", "--empty", "--no-wait")
        del self.client

    def apply(self, spec: Mapping[str, Any]) -> None:
        """Apply the DBCluster's whole manifest."""
        self.client.apply(render_object("DBCluster", self.local.name, spec), "default")
        self.applied.append(spec)

    def declare(self, **fields: object) -> None:
        """Set the given fields of `spec.global`, and apply the DBCluster's manifest again. None removes a field."""
        merged = {"region": self.name, **self.spec.get("global", {}), **fields}
        self.apply({**self.spec, "global": {key: value for key, value in merged.items() if value is not None}})

    def read(self) -> Object:
        """Return the DBCluster; empty while there is none."""
        return self.client.find(cluster_path("default", self.local.name)) or {}

    def status(self) -> dict[str, Any]:
        """Return the DBCluster's status; empty while there is none."""
        return dict(self.read().get("status", {}))

    def place(self) -> dict[str, Any]:
        """Return `status.global`; empty while there is none."""
        return dict(self.status().get("global", {}))

    def condition(self, kind: str) -> Mapping[str, str]:
        """Return a condition of the DBCluster; empty while there is none."""
        return next((each for each in self.status().get("conditions", ()) if each["type"] == kind), {})

    def find_gateway_host(self) -> str:
        """Return the cluster IP of the gateway's Service.

        Return "" until the Service exists and the DBCluster's `status.global` has the gateway's certificate.
        """
        service = self.client.find(f"{CORE}/services/{self.local.name}-gateway")
        return str(service["spec"]["clusterIP"]) if service and self.place().get("certificate") else ""

    def writes(self) -> bool:
        """Return whether this region is the primary, has a writer, and is not switching over to another region."""
        status = self.status()
        place = status.get("global", {})
        return bool(status.get("writer") and place.get("primary") == self.name and not place.get("switchingTo"))

    def follows(self, primary: str) -> bool:
        """Return whether this region is an available secondary that replicates from `primary`."""
        status = self.status()
        place = status.get("global", {})
        found = (status.get("status"), place.get("primary"), place.get("state"))
        return found == ("available", primary, "following") and not status.get("writer")

    def peek(self, statement: str, *, reader: bool = True) -> list[Any] | None:
        """Return the first column of a statement's rows; None if the endpoint refuses the session or the statement."""
        try:
            return self.local.ask(statement, reader=reader)
        except sessions.DRIVER_ERRORS:
            return None

    def list_instance_uris(self) -> list[str]:
        """Return a direct connection URI for each instance that has an IP address, regardless of its role."""
        login = find_login(self.client, self.read(), reader=False)
        selector = f"borealis.dev/cluster={self.local.name},borealis.dev/component=instance"
        pods = self.client.items(f"{CORE}/pods?{urlencode({'labelSelector': selector})}")
        return [login.uri_at([address]) for pod in pods if (address := pod.get("status", {}).get("podIP"))]

    @property
    def supervisor(self) -> int:
        """The process ID of this region's local mode supervisor, the ancestor of all of its processes."""
        return int(State(root=self.local.state).lock.read_text())

    def kill(self, pod: str) -> bool:
        """SIGKILL all processes of the named pod, or of the operator. Return whether any were running."""
        found = find_processes(self.supervisor).get(pod, [])
        signal_all(signal.SIGKILL, found)
        return bool(found)

    @property
    def logs(self) -> Path:
        """The directory with the logs of the region's current and deleted pods, its operator and its supervisor."""
        return State(root=self.local.state).logs

    def describe(self) -> str:
        """Return diagnostics for a failure: the cluster's status, and the tails of the operator and gateway logs."""
        status = self.status()
        shown = {key: status.get(key) for key in ("status", "writer", "readers", "storage", "epoch", "replication")}
        shown["global"] = place = {**status.get("global", {}), "certificate": "..."}
        lines = [f"--- region {self.name}", json.dumps(shown), f"pods: {self.local.names('pods')}"]
        for each in status.get("conditions", ()):
            if each["type"].startswith("Global") or each["status"] != "True":
                lines.append(f"{each['type']}={each['status']} {each.get('reason')}: {each.get('message')}")
        for log in (self.logs / "operator.log", self.logs / f"default_{place.get('gateway')}/gateway.log"):
            if exists(log):
                lines += [f"{log.name}:", log.read_text(errors="replace")[-TAIL:]]
        return "\n".join(lines)
