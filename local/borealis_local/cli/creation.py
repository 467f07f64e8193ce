"""The creation of a DBCluster by a command, and the wait until it is available."""

import math
import time
from collections.abc import Callable, Mapping
from typing import Annotated, Any, Final

import typer

from borealis_local.cli import clusters
from borealis_local.cli.client import ApiClient, Object
from borealis_local.cli.commands import POLL_S
from borealis_local.errors import CommandError

GIB: Final = 1 << 30
SMALLEST_GIB: Final = 10  # the default of spec.storage.size
SHOWN: Final = ("Ready", "PodsRunning")  # conditions that say what a new cluster waits for
REFUSALS: Final = ("ConfigInvalid", "NameTaken", "SourceMissing")  # reasons of conditions; the user has to act
NOT_RESTORED: Final = "cannot be restored"  # in the message of an instance that has failed to read spec.source
TimeoutOption = Annotated[float, typer.Option(help="Seconds to wait.")]


def choose_storage(size: int) -> str:
    """Return a spec.storage.size with room for a database of `size` bytes and its log."""
    return f"{max(SMALLEST_GIB, math.ceil(2 * size / GIB))}Gi"


def create_cluster(client: ApiClient, namespace: str, name: str, spec: Mapping[str, Any]) -> None:
    """Create a DBCluster. An existing one is never changed: the server refuses then."""
    body = {"apiVersion": "borealis.dev/v1alpha1", "kind": "DBCluster", "metadata": {"name": name}, "spec": spec}
    client.request("POST", clusters.cluster_path(namespace), body)


def await_cluster(client: ApiClient, namespace: str, name: str, show: Callable[[str], None], seconds: float) -> Object:
    """Return a DBCluster once it is ready. CommandError with its own message if it cannot be, or not in time."""
    deadline = time.monotonic() + seconds
    while True:
        cluster = clusters.select_cluster(client, namespace, name)
        conditions = {each["type"]: each for each in (cluster.get("status") or {}).get("conditions", ())}
        if conditions.get("Ready", {}).get("status") == "True":
            return cluster
        for each in conditions.values():
            if each.get("reason") in REFUSALS or NOT_RESTORED in each.get("message", ""):
                raise CommandError(f"{each['message']}\nDBCluster {name} goes on trying until you delete it")
        unmet = [conditions[kind] for kind in SHOWN if conditions.get(kind, {}).get("status") == "False"]
        message = "; ".join(each["message"] for each in unmet) or clusters.progress(cluster)
        if time.monotonic() > deadline:
            raise CommandError(f"{name} is not ready after {seconds:.0f} s, and goes on trying: {message}")
        show(f"{name}: {message}")
        time.sleep(POLL_S)
