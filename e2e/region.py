"""One region of a global database: a namespace of some kind cluster, whose pods reach no other namespace but DNS's."""

import base64
import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

import pykube
from borealis_engine.contract.names import GATEWAY_PORT
from borealis_engine.testing.waiting import DeadlinePassed

from e2e.database import Database
from e2e.kind import RESTRICTED, Kind
from e2e.process import wait_until

NAME = "world"  # of the DBCluster in each region
GATEWAY = {"borealis.dev/component": "gateway"}
GONE_S = 180


@dataclass(frozen=True, slots=True, kw_only=True)
class Region:
    """A region, whose name is also that of its namespace."""

    kind: Kind
    database: Database

    @property
    def name(self) -> str:
        """The name of region and namespace."""
        return self.database.namespace

    def kubectl(self, *words: str, stdin: str | None = None, check: bool = True) -> str:
        """Run kubectl in the namespace, and return its output."""
        return self.kind.kubectl("--namespace", self.name, *words, stdin=stdin, check=check)

    def apply(self, api: str, kind: str, name: str, spec: dict[str, Any]) -> None:
        """Create an object in the namespace."""
        body = {"apiVersion": api, "kind": kind, "metadata": {"name": name}, "spec": spec}
        self.kubectl("apply", "-f", "-", stdin=json.dumps(body))

    def allow_egress(self, name: str, labels: dict[str, str], rule: dict[str, Any]) -> None:
        """Let the pods with these labels open the connections of `rule`, and none that no other call allows.

        NetworkPolicies only add up, and the operator's own one admits everybody to PostgreSQL and to the probes. So no
        rule for ingress could separate two regions.
        """
        spec = {"podSelector": {"matchLabels": labels}, "policyTypes": ["Egress"], "egress": [rule]}
        self.apply("networking.k8s.io/v1", "NetworkPolicy", name, spec)

    def allow_gateway(self, peer: dict[str, Any], port: int) -> None:
        """Let the gateway, and no other pod, connect to one port of a NetworkPolicy's peer."""
        self.allow_egress("to-the-other-region", GATEWAY, {"to": [peer], "ports": [{"protocol": "TCP", "port": port}]})

    def expose_gateway(self) -> tuple[str, int]:
        """Create a NodePort for the gateway, which need not exist yet; return its address on the docker network."""
        spec = {"type": "NodePort", "selector": GATEWAY, "ports": [{"port": GATEWAY_PORT}]}
        self.apply("v1", "Service", "entrance", spec)
        return self.find_node_port("entrance")

    def find_node_port(self, service: str) -> tuple[str, int]:
        """Wait until a Service has a NodePort; return its address on the docker network."""
        look = ("get", "service", service, "-o", "jsonpath={.spec.ports[0].nodePort}")
        port = wait_until(f"{service} in {self.name} has a NodePort", lambda: self.kubectl(*look) or None, timeout=60)
        (address,) = self.kind.addresses([self.kind.control_plane]).values()
        return address, int(port)

    def list_places(self, component: str, *ports: int) -> list[str]:
        """Return host:port for these ports of one pod of a component."""
        return [f"{self._find_pod(component)['status']['podIP']}:{port}" for port in ports]

    def python(self, component: str, script: str, *arguments: str) -> Any:
        """Run a Python script in one pod of a component, and return the JSON that it prints."""
        pod = self._find_pod(component)["metadata"]["name"]
        return json.loads(self.kubectl("exec", "-i", pod, "--", "python3", "-", *arguments, stdin=script))

    def read_gateway_identity(self) -> str:
        """Return the key of the gateway and its certificate, as PEM."""
        held = json.loads(self.kubectl("get", "secret", f"{NAME}-gateway", "-o", "json"))["data"]
        return "\n".join(base64.b64decode(held[name]).decode() for name in ("tls.key", "tls.crt"))

    def describe(self) -> str:
        """Return what explains a failure: the DBCluster with its conditions, pods, events, and the gateway's logs."""
        logs = ("logs", "--selector=borealis.dev/component=gateway", "--prefix", "--timestamps", "--tail=80")
        looks = (
            ("get", "dbclusters", "-o", "jsonpath={.items[*].spec.global}{'\\n'}{.items[*].status.global}"),
            ("get", "dbclusters", "-o", "jsonpath={range .items[*].status.conditions[*]}{@}{'\\n'}{end}"),
            ("get", "pods,services,endpointslices,networkpolicies", "-o", "wide"),
            ("get", "events", "--field-selector=involvedObject.kind=DBCluster", "--sort-by=.lastTimestamp"),
            ("get", "events", "--field-selector=type=Warning", "--sort-by=.lastTimestamp"),
            (*logs, "--previous"),
            logs,
        )
        return "\n".join(f"--- {self.name}: {' '.join(look)}\n{self.kubectl(*look, check=False)}" for look in looks)

    def _find_pod(self, component: str) -> dict[str, Any]:
        running = [pod for pod in self.database.pods(component=component) if pod["status"]["phase"] == "Running"]
        assert running, f"no {component} pod runs in {self.name}"
        return running[0]


def select_namespace(name: str) -> dict[str, Any]:
    """Return the peer of a NetworkPolicy that stands for all pods of a namespace."""
    return {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": name}}}


@contextmanager
def secluded(**kinds: Kind) -> Iterator[list[Region]]:
    """Yield an empty region for each name. Afterwards delete all at once, and wait until nothing of them is left."""
    regions = [Region(kind=kind, database=_connect(kind, name)) for name, kind in kinds.items()]
    try:
        for region in regions:
            region.kubectl("create", "namespace", region.name)
            region.kubectl("label", "namespace", region.name, RESTRICTED)
            region.allow_egress("within-the-region", {}, {"to": [{"podSelector": {}}, select_namespace("kube-system")]})
        yield regions
    finally:
        for region in regions:
            region.database.api.session.close()
            region.kubectl("delete", "namespace", region.name, "--ignore-not-found", "--wait=false")
        for region in regions:
            _await_deletion(region)


def _connect(kind: Kind, namespace: str) -> Database:
    api = pykube.HTTPClient(pykube.KubeConfig.from_file(str(kind.kubeconfig)))
    return Database(api=api, namespace=namespace, name=NAME)


def _await_deletion(region: Region) -> None:
    look = ("get", "namespace", region.name, "--ignore-not-found", "-o", "name")
    try:
        wait_until(f"namespace {region.name} is gone", lambda: not region.kubectl(*look), timeout=GONE_S, every=1)
    except DeadlinePassed as late:
        raise DeadlinePassed(f"{late}\n{region.describe()}") from late
