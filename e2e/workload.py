"""Clients inside the cluster: a pod with psycopg and the ledger, on a Kubernetes node that no scenario harms.

The ledger runs as a process of the pod, not of kubectl. It therefore survives a broken connection to the API server.
"""

import json
import math
import subprocess
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from itertools import pairwise
from types import MappingProxyType
from typing import Any

from borealis_engine.testing.waiting import DeadlinePassed

from e2e import scripts
from e2e.kind import Kind
from e2e.report import Scenario
from tests.suites import FULL

POD = "client"
# Commits a second. Clients without a limit take all CPU time of a small machine.
STEADY = 80
UNLIMITED = 0
IMPATIENT_S = 1  # a deadline for commits and logins, so that a client soon leaves a writer that is silent
# Arguments: book, the ledger's process, commits, seconds. It polls in the pod: each `kubectl exec` costs much CPU.
AWAIT_COMMITS = """
acked() { cat "$1" 2>/dev/null | grep -c '"outcome": "acked"'; }
goal=$(($(acked "$1") + $3)) end=$(($(date +%s) + $4))
until [ "$(acked "$1")" -ge $goal ]; do
  [ -d "/proc/$2" ] || { echo "the ledger has ended: $(tail -c 2000 "$1.err")" >&2; exit 1; }
  [ "$(date +%s)" -le $end ] || { echo "$goal commits in $1: not within $4 s" >&2; exit 124; }
  sleep 0.2
done
"""
# Arguments: book, the command. Prints the ledger's process.
START = 'book=$1; shift; rm -f "$book"; nohup "$@" >"$book.out" 2>"$book.err" & echo $!'
# Arguments: book, the ledger's process. Prints the ledger's summary.
STOP = 'kill -TERM "$2"; while [ -d "/proc/$2" ]; do sleep 0.1; done; cat "$1.out"'


def manifest(kind: Kind, image: str, *, name: str = POD, labels: Mapping[str, str] = MappingProxyType({})) -> str:
    """Return the client's pod as JSON; it runs on the control plane's node."""
    forever = ["bash", "-c", "while :; do sleep 1; done"]  # bash reaps the ledgers' orphans
    # Without a request, a busy API server starves the ledgers for seconds, which would count as the database's pause
    resources = {"requests": {"cpu": "500m"}} if name == POD else {}
    container = {"name": POD, "image": image, "command": forever, "workingDir": "/tmp", "resources": resources}
    spec = {
        "nodeName": kind.control_plane,
        "tolerations": [{"operator": "Exists"}],
        "terminationGracePeriodSeconds": 0,
        "automountServiceAccountToken": False,
        "containers": [container],
    }
    return json.dumps(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": dict(labels)}, "spec": spec}
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientPod:
    """A pod that runs clients of the database."""

    kind: Kind
    pod: str = POD
    direct: bool = False  # `shell` needs no API server

    def start(self, image: str, **labels: str) -> None:
        """Create the pod and wait until it is ready."""
        self.kind.kubectl("apply", "-f", "-", stdin=manifest(self.kind, image, name=self.pod, labels=labels))
        self.kind.kubectl("wait", "--for=condition=Ready", f"pod/{self.pod}", "--timeout=180s", timeout=190)

    def shell(self, script: str, *arguments: str, timeout: float = 60, check: bool = True) -> str:
        """Run a shell script in the pod and return its output."""
        command = ("sh", "-c", script, "sh", *arguments)
        if self.direct:
            return self.kind.exec_directly(self.kind.control_plane, self.pod, *command, timeout=timeout, check=check)
        return self.kind.kubectl("exec", self.pod, "--", *command, timeout=timeout, check=check)

    def python(self, script: str, *arguments: str, timeout: float = 60) -> str:
        """Run a Python script in the pod, which has psycopg and SQLAlchemy, and return its output."""
        return self.kind.kubectl("exec", "-i", self.pod, "--", "python", "-", *arguments, timeout=timeout, stdin=script)

    def ask(self, url: str, *statements: str, timeout: float = 240) -> str:
        """Return the first value of the last statement, once the endpoint leads to an instance."""
        return self.python(scripts.ASK, url, *statements, timeout=timeout).strip()

    @contextmanager
    def converse(self, script: str, *arguments: str) -> Iterator[subprocess.Popen[str]]:
        """Run a Python script that prints `open` and then reads its standard input; yield the process."""
        command = self.kind.kubectl_command("exec", "-i", self.pod, "--", "python", "-u", "-c", script, *arguments)
        pipe = subprocess.PIPE
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, text=True) as process:
            try:
                assert process.stdout
                first = process.stdout.readline()
                assert first.strip() == "open", first + process.stdout.read()
                yield process
            finally:
                process.kill()


@dataclass(slots=True, kw_only=True)
class Ledger:
    """A ledger that runs in the client pod during a scenario.

    Use it as a context manager, then call `audit`. `summary` is set when the block ends, `verdict` by `audit`.
    """

    client: ClientPod
    url: str
    name: str
    clients: int = 4
    rate: int = UNLIMITED if FULL else STEADY
    deadline: float = 5
    verdict: dict[str, Any] = field(default_factory=dict)
    summary: dict[str, Any] = field(default_factory=dict)
    _pid: str = ""

    @property
    def _book(self) -> str:
        return f"/tmp/{self.name}.jsonl"

    def _command(self) -> list[str]:
        options = {
            "url": self.url,
            "book": self._book,
            "clients": self.clients,
            "rate": self.rate,
            "deadline": self.deadline,
        }
        return ["borealis", "ledger", "run", "--json", *(f"--{name}={value}" for name, value in options.items())]

    def _summarise(self, output: str) -> dict[str, Any]:
        return dict(json.loads(output))

    def __enter__(self) -> Ledger:
        self._pid = self.client.shell(START, self._book, *self._command()).strip()
        with ExitStack() as failed:
            failed.push(self)
            self.wait_for_commits(20, timeout=60)
            failed.pop_all()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: object) -> None:
        if kind is None:
            self.summary = self._summarise(self.client.shell(STOP, self._book, self._pid))
        else:
            self.client.shell('kill -TERM "$1"', self._pid, check=False)

    def acked(self) -> int:
        """Return the number of commits acknowledged until now."""
        return int(self.client.shell("""grep -c '"outcome": "acked"' "$1" || true""", self._book) or 0)

    def wait_for_commits(self, more: int, *, timeout: float) -> None:
        """Wait until `more` further commits are acknowledged."""
        self.client.shell(AWAIT_COMMITS, self._book, self._pid, str(more), f"{timeout:.0f}", timeout=timeout + 30)

    def audit(self, scenario: Scenario, *, longest_gap: float = math.inf) -> None:
        """Check that no acknowledged row is lost, and add the figures to the scenario's line.

        `longest_gap` is the limit, in seconds, for the time between two acknowledged commits.
        """
        out = self.client.shell(
            'borealis ledger check --url "$1" --book "$2" --json', self.url, self._book, check=False
        )
        self.verdict = json.loads(out)
        broken = {key: self.verdict[key] for key in ("lost", "doubled", "risen")}
        scenario.acked += self.verdict["acked"]
        scenario.lost += self.verdict["lost"]
        scenario.seconds = max(scenario.seconds, self.verdict["longest_gap"])
        counts = broken | {key: self.summary[key] for key in ("unknown", "refused")}
        scenario.figures |= {key: scenario.figures.get(key, 0) + count for key, count in counts.items()}
        scenario.figures["errors"] = dict(Counter(scenario.figures.get("errors")) + Counter(self.summary["errors"]))
        assert not any(broken.values()), f"broken promises: {self.verdict}"
        assert scenario.lost == 0
        if scenario.seconds >= longest_gap:
            raise DeadlinePassed(f"no commit for {scenario.seconds:.1f} s, and the limit is {longest_gap:g} s")

    def find_gaps(self, longer_than: float) -> list[float]:
        """Return the seconds of each time without an acknowledged commit that was longer than this."""
        rows = map(json.loads, self.client.shell('cat "$1"', self._book).splitlines())
        ends = sorted(row["end"] for row in rows if row.get("outcome") == "acked")
        return [round(gap, 3) for before, after in pairwise(ends) if (gap := after - before) > longer_than]

    def audit_undisturbed(self, scenario: Scenario) -> None:
        """Check also that no commit failed and that every outcome is known."""
        self.audit(scenario)
        assert self.summary["refused"] == self.summary["unknown"] == 0, self.summary


@contextmanager
def side_by_side(ledgers: Sequence[Ledger]) -> Iterator[Sequence[Ledger]]:
    """Run several ledgers during a block."""
    with ExitStack() as stack:
        yield [stack.enter_context(ledger) for ledger in ledgers]
