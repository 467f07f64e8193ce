"""`borealis backtrack` and `borealis clone`: both make an object, and wait until the operator has carried it out."""

import secrets
import time
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from typing import Annotated, Any

import typer

from borealis_local.cli import clusters, output
from borealis_local.cli.client import ApiClient, Object
from borealis_local.cli.commands import NamespaceOption, StateOption
from borealis_local.cli.connection import ContextOption, connect
from borealis_local.cli.creation import TimeoutOption, await_cluster, create_cluster
from borealis_local.cli.times import parse_time, render_time
from borealis_local.errors import CommandError

POLL_S = 0.1
# What a clone takes from its source's spec. Password, backup, readers and protection are its own.
INHERITED = ("masterUsername", "databaseName", "storage", "instance", "parameters", "extensions", "allowedClients")
ToOption = Annotated[str, typer.Option("--to", help="A time (2026-03-01T14:30:00Z, -5m) or an LSN (0/16B3748).")]
SnapshotOption = Annotated[str, typer.Option("--snapshot", help="A Snapshot of the cluster.")]


def backtrack(
    cluster: Annotated[str, typer.Argument(help="Name of the DBCluster.")],
    to: ToOption = "",
    snapshot: SnapshotOption = "",
    undo: Annotated[bool, typer.Option("--undo", help="Go to just before the last backtrack.")] = False,
    timeout: TimeoutOption = 900.0,
    namespace: NamespaceOption = "default",
    context: ContextOption = "",
    state: StateOption = None,
) -> None:
    """Take a running cluster back in time, in place.

    Clients see a failover. What is left behind stays for the cluster's spec.backtrackWindow.

    \b
    Examples:
      borealis backtrack shop --to -5m
      borealis backtrack shop --snapshot before-the-change
      borealis backtrack shop --undo
    """
    with output.errors_to_stderr():
        if [bool(to), bool(snapshot), undo].count(True) != 1:
            raise CommandError("give one of --to, --snapshot and --undo")
        client = connect(state, context)
        clusters.select_cluster(client, namespace, cluster)
        earlier = [each for each in client.items(_backtracks(namespace)) if each["spec"]["clusterName"] == cluster]
        if under_way := [each["metadata"]["name"] for each in earlier if not _has_ended(each)]:
            raise CommandError(f"Backtrack {under_way[0]} is under way: see `kubectl get backtracks -o wide`")
        target = {"undo": _find_last(earlier, cluster)} if undo else _parse_target(to, snapshot)
        with output.progress(f"taking {cluster} back, in {client.place}") as progress:
            path = begin_backtrack(client, namespace, cluster, target)
            done = await_backtrack(client, path, progress.update, timeout=timeout)
        output.say(f"left behind: all up to {done['leftLsn']}; `borealis backtrack {cluster} --undo` goes there again")


def begin_backtrack(client: ApiClient, namespace: str, cluster: str, target: Mapping[str, str]) -> str:
    """Make a Backtrack, and return its path."""
    name = f"{cluster}-{datetime.now(UTC):%Y%m%d-%H%M%S}-{secrets.token_hex(2)}"
    client.request("POST", _backtracks(namespace), render_object("Backtrack", name, {"clusterName": cluster, **target}))
    return f"{_backtracks(namespace)}/{name}"


def await_backtrack(client: ApiClient, path: str, tell: Callable[[str], None], *, timeout: float) -> Object:
    """Return the status of a Backtrack once it is completed. CommandError if it fails, or after `timeout` seconds."""
    deadline = time.monotonic() + timeout
    while time.monotonic() < deadline:
        found = client.request("GET", path)
        status = found.get("status") or {}
        message = next((each["message"] for each in status.get("conditions", ())), "waiting for the operator")
        if status.get("status") == "failed":
            raise CommandError(f"the database is unchanged: {message}")
        tell(message)
        if _has_ended(found):
            return dict(status)
        time.sleep(POLL_S)
    raise CommandError(f"not done after {timeout:.0f} s, and it goes on: see `kubectl get backtracks -o wide`")


def clone(
    source: Annotated[str, typer.Argument(help="Name of the DBCluster to clone.")],
    name: Annotated[str, typer.Argument(help="Name of the new DBCluster.")],
    to: ToOption = "",
    snapshot: SnapshotOption = "",
    copy_on_write: Annotated[
        bool, typer.Option("--copy-on-write", help="Store only what changes. The source cannot be deleted meanwhile.")
    ] = False,
    timeout: TimeoutOption = 900.0,
    namespace: NamespaceOption = "default",
    context: ContextOption = "",
    state: StateOption = None,
) -> None:
    """Make a new cluster with another one's content.

    It has its own endpoints and master password, and no readers. It serves before it has the pages.

    \b
    Examples:
      borealis clone shop test --copy-on-write
      borealis clone shop before-lunch --to 2026-03-01T11:55:00Z
    """
    with output.errors_to_stderr():
        if to and snapshot:
            raise CommandError("give either --to or --snapshot")
        client = connect(state, context)
        known = clusters.select_cluster(client, namespace, source)["spec"]
        origin = ({} if snapshot else {"cluster": source}) | _parse_target(to, snapshot)
        origin["mode"] = "copyOnWrite" if copy_on_write else "copy"
        spec = {**{key: known[key] for key in INHERITED if key in known}, "readers": 0, "source": origin}
        there = client.find(clusters.cluster_path(namespace, name))
        if there is None:
            create_cluster(client, namespace, name, spec)
        elif there["spec"].get("source") != origin:
            raise CommandError(f'there is another DBCluster "{name}": choose another name')
        with output.progress(f"cloning {source}, in {client.place}") as progress:
            status = await_cluster(client, namespace, name, progress.update, timeout)["status"]
        age = " was there already, and" if there else ""
        output.say(f"{name}{age} serves at {status['endpoint']}; Secret {name}-master has its password")


def render_object(kind: str, name: str, spec: Mapping[str, Any]) -> Object:
    """Return the manifest of one of Borealis's kinds."""
    return {"apiVersion": "borealis.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": dict(spec)}


def _backtracks(namespace: str) -> str:
    return f"{clusters.GROUP}/namespaces/{namespace}/backtracks"


def _has_ended(backtrack: Object) -> bool:
    return (backtrack.get("status") or {}).get("status") in ("completed", "failed")


def _find_last(backtracks: list[Object], cluster: str) -> str:
    done = [
        (each["status"]["leftTime"], each["metadata"]["name"]) for each in backtracks if "leftTime" in each["status"]
    ]
    if not done:
        raise CommandError(f"{cluster} has no completed Backtrack: name a time from before it with --to")
    return str(max(done)[1])


def _parse_target(to: str, snapshot: str) -> dict[str, str]:
    """Return the fields that name a point; none for the present."""
    if not to:
        return {"snapshot": snapshot} if snapshot else {}
    return {"lsn": to} if "/" in to else {"time": render_time(parse_time(to, datetime.now(UTC)))}
