"""`borealis snapshot`: take, list, restore and delete Snapshots."""

from typing import Annotated

import typer
from borealis_engine.contract.dbcluster.conditions import read_condition

from borealis_manage.cli import output
from borealis_manage.cli.creation import CreationOptions, create_cluster
from borealis_manage.cli.options import (
    ClusterArgument,
    IgnoreNotFoundOption,
    OutputOption,
    Target,
    TimeoutOption,
    WaitOption,
    YesOption,
    complete_clusters,
    complete_snapshots,
    on_kubernetes,
    with_options,
)
from borealis_manage.cli.spec_options import SpecOptions
from borealis_manage.kube.client import Object
from borealis_manage.operations import clusters, snapshots

COLUMNS = ("NAME", "CLUSTER", "STATUS", "TAKEN", "KEPT IN")
SnapshotArgument = Annotated[
    str, typer.Argument(metavar="SNAPSHOT", help="Name of the Snapshot.", autocompletion=complete_snapshots)
]
app = typer.Typer(help="Take, list, restore and delete Snapshots.", no_args_is_help=True, rich_markup_mode=None)


@app.command()
@on_kubernetes
def create(
    target: Target,
    cluster: ClusterArgument = "",
    name: Annotated[str, typer.Argument(metavar="NAME", help="Default: the cluster's name and the time.")] = "",
    transient: Annotated[
        bool, typer.Option("--delete-with-cluster", help="Delete the Snapshot when its cluster is deleted.")
    ] = False,
    wait: WaitOption = True,
    timeout: TimeoutOption = 300.0,
    form: OutputOption = None,
) -> None:
    """Take a Snapshot of all committed data.

    No data is copied. The Snapshot is kept on the cluster's disks, and in its backup if it has one.

    \b
    Examples:
      borealis snapshot create shop before-the-change
    """
    client = target.connect()
    live = clusters.select_cluster(client, client.namespace, cluster)
    output.note(client.locate(f"taking a Snapshot of DBCluster {live['metadata']['name']}"))
    snapshot, new = snapshots.begin_snapshot(client, live, name, retain=not transient)
    name = snapshot["metadata"]["name"]
    if not new:
        output.note(f"Snapshot {name} exists since {snapshot['metadata']['creationTimestamp']}, and stays as it is")
    if wait:
        with output.awaiting(f"waiting for {name}") as progress:
            snapshot = snapshots.await_snapshot(client, name, progress, timeout)
    if form:
        output.show(snapshot, form)
    else:
        restoring = target.spell(f"snapshot restore {name} NEW")
        output.say(f"Snapshot {name} is {'available' if wait else 'being taken'}; `{restoring}` restores it")


@app.command("list")
@app.command("ls", hidden=True)  # as `backup ls`
@on_kubernetes
def list_snapshots(
    target: Target,
    cluster: Annotated[
        str,
        typer.Argument(metavar="CLUSTER", help="List only those of this DBCluster.", autocompletion=complete_clusters),
    ] = "",
    form: OutputOption = None,
) -> None:
    """List the Snapshots, oldest first.

    \b
    Examples:
      borealis snapshot list shop
    """
    client = target.connect()
    found = snapshots.list_snapshots(client, cluster)
    if form:
        output.show_list(found, form)
    elif found:
        orphans = snapshots.find_orphans(client, found)
        output.show_columns(COLUMNS, [_render_row(it, has_disks=it["metadata"]["name"] not in orphans) for it in found])
    else:
        output.note(client.locate(f"there is no Snapshot{f' of {cluster}' if cluster else ''}"))


def _render_row(snapshot: Object, *, has_disks: bool) -> tuple[str, ...]:
    status = snapshot.get("status") or {}
    stored = status["backup"] if status.get("backup", {}).get("url") else None
    on_disks = has_disks and not (stored and stored.get("only"))
    places = ", ".join(["disks"] * on_disks + ["backup"] * bool(stored)) or "nowhere"
    if stored and (said := read_condition(snapshot, "Stored")) and not said.is_true:
        places += f" ({said.reason})"
    state = "deleting" if clusters.is_deleted(snapshot) else status.get("status", "new")
    kept = places if state == "available" else "-"
    return snapshot["metadata"]["name"], snapshot["spec"]["clusterName"], state, status.get("time", "-"), kept


@app.command()
@on_kubernetes
@with_options(spec=SpecOptions, how=CreationOptions)
def restore(
    target: Target,
    spec: SpecOptions,
    how: CreationOptions,
    snapshot: SnapshotArgument,
    name: Annotated[str, typer.Argument(metavar="NEW", help="Name of the new DBCluster.")],
) -> None:
    """Restore a Snapshot into a new cluster.

    The new cluster has its own endpoints and password. It inherits the settings of the Snapshot's cluster, unless
    options override them. To rewind the original cluster instead, use `borealis backtrack --snapshot`.

    \b
    Examples:
      borealis snapshot restore before-the-change shop-before
      borealis snapshot restore before-the-change encrypted --kms-key-id secret://shop-key
    """
    create_cluster(target, name, spec, how, snapshot)


@app.command()
@on_kubernetes
def delete(
    target: Target, snapshot: SnapshotArgument, yes: YesOption = False, ignore_not_found: IgnoreNotFoundOption = False
) -> None:
    """Delete a Snapshot.

    \b
    Examples:
      borealis snapshot delete before-the-change
    """
    client = target.connect()
    with output.unless_missing(ignore=ignore_not_found):
        found = snapshots.select_snapshot(client, snapshot)
        output.note(client.locate(f"deleting Snapshot {snapshot} of DBCluster {found['spec']['clusterName']}"))
        if not yes:
            output.confirm("It cannot be restored afterwards. Continue?")
        snapshots.delete_snapshot(client, found)
        output.say(f"Snapshot {snapshot} is deleted")
