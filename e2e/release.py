"""The operator, installed by Helm as users install it."""

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from e2e.images import MAJOR, Images
from e2e.kind import Kind
from e2e.process import ROOT, run, wait_until

NAMESPACE = "borealis-system"
ABSENT = "15"  # a version whose image nobody can pull
SELECTOR = "app.kubernetes.io/name=borealis-operator"


@dataclass(frozen=True, slots=True, kw_only=True)
class Release:
    """The Helm release of the operator."""

    kind: Kind
    chart: Path = ROOT / "helm" / "borealis"

    def install(self, images: Images, *settings: str) -> None:
        """Install or upgrade the release with these images and `settings` (key=value); wait until the operator runs."""
        repository, tag = images.operator.rsplit(":", 1)
        strings = {
            "operator.image.repository": repository,
            "operator.image.tag": tag,
            f"engine.images.{MAJOR}": images.engine,
            f"engine.images.{ABSENT}": "localhost:1/borealis/absent:1",
            **({r"engine.images.8\.4": images.mysql} if images.mysql else {}),
            **({f"engine.images.{MAJOR}-postgis": images.postgis} if images.postgis else {}),
        }
        command = ["helm", "--kubeconfig", str(self.kind.kubeconfig), "upgrade", "--install", "borealis"]
        command += [str(self.chart), "--namespace", NAMESPACE, "--create-namespace", "--wait", "--timeout", "180s"]
        overridden = {setting.partition("=")[0] for setting in settings}  # helm would prefer --set-string
        for key, value in strings.items():
            if key not in overridden:
                command += ["--set-string", f"{key}={value}"]
        for setting in settings:
            command += ["--set", setting]
        run(*command, timeout=240)

    def uninstall(self) -> None:
        """Uninstall the chart and wait until the operator is gone."""
        words = ("uninstall", "borealis", "--namespace", NAMESPACE, "--wait", "--timeout", "90s")
        run("helm", "--kubeconfig", str(self.kind.kubeconfig), *words, timeout=120)
        wait_until("no operator is left", lambda: not self.pods(), timeout=60)  # helm does not wait for the pods

    @contextmanager
    def stopped(self) -> Iterator[None]:
        """Have no operator run during a block."""
        scale = ("scale", "deployment", "-n", NAMESPACE, "-l", SELECTOR, "--replicas")
        form = "jsonpath={.items[0].spec.replicas}"  # after a rollout, terminating pods make the list of pods longer
        replicas = self.kind.kubectl("get", "deployment", "-n", NAMESPACE, "-l", SELECTOR, "-o", form)
        self.kind.kubectl(*scale, "0")
        try:
            wait_until("no operator is left", lambda: not self.pods(), timeout=60)
            yield
        finally:
            self.kind.kubectl(*scale, replicas)

    def notes(self) -> str:
        """Return the notes that the chart prints after an installation."""
        words = ("get", "notes", "borealis", "--namespace", NAMESPACE)
        return run("helm", "--kubeconfig", str(self.kind.kubeconfig), *words)

    def pods(self) -> dict[str, str]:
        """Return the Kubernetes node of each operator pod."""
        form = '{range .items[*]}{.metadata.name} {.spec.nodeName}{"\\n"}{end}'
        listed = self.kind.kubectl("get", "pods", "-n", NAMESPACE, "-l", SELECTOR, "-o", f"jsonpath={form}")
        return dict(line.split() for line in listed.splitlines() if len(line.split()) == 2)

    def leader(self) -> str:
        """Return the name of the operator pod that holds the Lease; empty while no pod does."""
        form = "jsonpath={.spec.holderIdentity}"
        return self.kind.kubectl("get", "lease", "-n", NAMESPACE, "borealis-operator", "-o", form).split("_")[0]

    def make_leader_run_on(self, node: str, *, apart_from: Collection[str] = ()) -> None:
        """Make an operator pod on this Kubernetes node the leader. The standby avoids it, and also `apart_from`."""
        others = [other for other in self.kind.nodes() if other not in (node, self.kind.control_plane)]
        self.kind.kubectl("cordon", *others)
        try:
            self.replace_pod()
            wait_until(f"the leader runs on {node}", lambda: self.pods().get(self.leader()) == node, timeout=60)
        finally:
            self.kind.kubectl("uncordon", *others)
        leader = self.leader()
        avoided = {node, *apart_from}

        def has_distant_standby() -> bool:
            """Delete a standby that is too near: the chart's spread constraints are only preferences."""
            standbys = {pod: place for pod, place in self.pods().items() if pod != leader}
            near = [pod for pod, place in standbys.items() if place in avoided]
            if near:
                self.kind.kubectl("delete", "pod", "-n", NAMESPACE, *near)
            return bool(standbys) and not near

        wait_until(f"a standby apart from {sorted(avoided)}", has_distant_standby, timeout=120)
        self.wait_until_ready(90)
        assert self.leader() == leader, f"{leader} led, now {self.leader()} does"

    def processes(self) -> list[tuple[str, int]]:
        """Return the operator's processes as (Kubernetes node, process id on it)."""
        where = "{.items[*].spec.nodeName}"
        nodes = self.kind.kubectl("get", "pods", "-n", NAMESPACE, "-l", SELECTOR, "-o", f"jsonpath={where}").split()
        return [(node, pid) for node in sorted(set(nodes)) for pid in self.kind.find(node, "borealis-operator")]

    def replace_pod(self) -> None:
        """Replace the operator's pods: Kubernetes waits longer and longer before it restarts a killed container."""
        self.kind.kubectl("delete", "pod", "-n", NAMESPACE, "-l", SELECTOR)
        self.wait_until_ready(90)

    def wait_until_ready(self, timeout: float) -> None:
        """Wait until the operator's Deployment is ready."""
        words = ("rollout", "status", "-n", NAMESPACE, "deployment", "-l", SELECTOR, "--timeout=5s")
        wait_until("the operator is ready", lambda: self.kind.kubectl(*words) or True, timeout=timeout)

    def move_away_from(self, *nodes: str) -> bool:
        """Move operator pods off these Kubernetes nodes; return whether one had to move."""
        jump = "{.items[*].spec.nodeName}"
        places = self.kind.kubectl("get", "pods", "-n", NAMESPACE, "-l", SELECTOR, "-o", f"jsonpath={jump}").split()
        if not set(nodes) & set(places):
            return False
        self.kind.kubectl("cordon", *nodes)
        try:
            self.replace_pod()
        finally:
            self.kind.kubectl("uncordon", *nodes)
        return True
