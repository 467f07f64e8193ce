"""Evidence of a failed scenario: objects, events, descriptions and logs of everything that belongs to Borealis."""

import contextlib
import re
from pathlib import Path

from e2e.kind import Kind
from e2e.process import OUT, CommandFailed

KINDS = (
    "dbclusters,dbinstances,snapshots,backtracks,hpa,pdb,pods,pvc,services,endpointslices,networkpolicies,configmaps,"
    "leases,events"
)


def collect(kind: Kind, scenario: str) -> Path:
    """Write the evidence to `e2e/out/<scenario>/` and return the folder.

    What cannot be read is left out, because the cluster may be half dead.
    """
    folder = OUT / re.sub(r"[^a-z0-9]+", "-", scenario.lower()).strip("-")
    folder.mkdir(parents=True, exist_ok=True)
    _save(kind, folder / "nodes.txt", "get", "nodes", "-o", "wide", "--show-labels")
    namespaces = kind.kubectl("get", "namespaces", "-o", "jsonpath={.items[*].metadata.name}", check=False).split()
    for namespace in (name for name in namespaces if not name.startswith(("kube-", "local-path"))):
        _save(kind, folder / f"{namespace}.txt", "get", KINDS, "-n", namespace, "-o", "wide")
        _save(kind, folder / f"{namespace}.events", "get", "events", "-n", namespace, "--sort-by=.lastTimestamp")
        _save(kind, folder / f"{namespace}.yaml", "get", KINDS, "-n", namespace, "-o", "yaml")
        _save(kind, folder / f"{namespace}.describe", "describe", "pods,dbclusters,dbinstances,hpa", "-n", namespace)
        _logs(kind, folder, namespace)
    return folder


def summarize(folder: Path) -> str:
    """Return the last events and the end of the operator's log, for a machine that keeps only the output of a run."""
    files = sorted([*folder.glob("*.events"), *folder.glob("*operator*.log")])
    ends = ("\n".join([file.name, *(line[:300] for line in file.read_text().splitlines()[-25:])]) for file in files)
    return "\n\n".join([f"all evidence is in {folder}", *ends])


def _logs(kind: Kind, folder: Path, namespace: str) -> None:
    pods = kind.kubectl("get", "pods", "-n", namespace, "-o", "name", check=False).split()
    for pod in pods:
        name = f"{namespace}.{pod.removeprefix('pod/')}"
        words = ("logs", "-n", namespace, pod, "--all-containers", "--timestamps", "--tail=5000")
        _save(kind, folder / f"{name}.log", *words)
        _save(kind, folder / f"{name}.previous.log", *words, "--previous")


def _save(kind: Kind, path: Path, *words: str) -> None:
    with contextlib.suppress(CommandFailed):
        path.write_text(kind.kubectl(*words, timeout=20))
