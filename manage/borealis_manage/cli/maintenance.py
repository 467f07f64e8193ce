"""`borealis maintenance`, `stop` and `start`."""

import typer
from borealis_engine.contract.dbcluster.conditions import ConditionType, read_condition

from borealis_manage.cli import output
from borealis_manage.cli.options import (
    ClusterArgument,
    NamedClusterArgument,
    OutputOption,
    Target,
    TimeoutOption,
    WaitOption,
    YesOption,
    on_kubernetes,
)
from borealis_manage.operations import clusters
from borealis_manage.operations.maintenance import restarts, stopping

COLUMNS = ("ACTION", "STATE", "AT", "PODS", "DESCRIPTION")
app = typer.Typer(help="List and apply pending restarts.", no_args_is_help=True, rich_markup_mode=None)


@app.command("list")
@on_kubernetes
def list_pending(target: Target, cluster: ClusterArgument = "", form: OutputOption = None) -> None:
    """List the pending maintenance.

    This includes pod restarts for a new engine image or a spec change, and reductions of a retention period that have
    not taken effect yet.

    \b
    Examples:
      borealis maintenance list shop
    """
    client = target.connect()
    live = clusters.select_cluster(client, client.namespace, cluster)
    pending = restarts.list_pending(live)
    if form:
        output.show_list(restarts.copy_pending(live), form)
    elif pending:
        rows = [
            (each.action, each.state, each.apply_time or "-", str(len(each.pods)), each.description) for each in pending
        ]
        output.show_columns(COLUMNS, rows)
    else:
        output.note(f"no pod of {live['metadata']['name']} waits for a restart")


@app.command()
@on_kubernetes
def apply(
    target: Target,
    cluster: ClusterArgument = "",
    yes: YesOption = False,
    wait: WaitOption = True,
    timeout: TimeoutOption = 3600.0,
    form: OutputOption = None,
) -> None:
    """Apply the pending restarts now, and move all pods to the newest engine image.

    Pods restart one at a time, with the writer last. A reduced retention takes effect without its notice period.
    On a terminal, the command asks for confirmation.

    \b
    Examples:
      borealis maintenance apply shop
    """
    client = target.connect()
    live = clusters.select_cluster(client, client.namespace, cluster)
    name = live["metadata"]["name"]
    output.note(client.locate(f"applying the pending maintenance of DBCluster {name}"))
    if (pending := restarts.list_pending(live)) and not yes and output.is_interactive():
        output.confirm(f"This is applied now: {'; '.join(each.description for each in pending)}. Continue?")
    live = restarts.request_maintenance(client, live)
    if wait:
        with output.awaiting(f"waiting for {name}") as progress:
            live = restarts.await_maintenance(client, name, progress, timeout)
    if form:
        output.show(live, form)
    elif wait and any(each.pods for each in restarts.list_pending(live)):  # a reduction may still be listed
        output.say(f"some pods of {name} were not restarted: see `{target.spell(f'status {name}')}`")
    else:
        output.say(f"{name} is {'up to date' if wait else 'being brought up to date'}")


@on_kubernetes
def stop(
    target: Target,
    cluster: NamedClusterArgument,
    yes: YesOption = False,
    wait: WaitOption = True,
    timeout: TimeoutOption = 900.0,
    form: OutputOption = None,
) -> None:
    """Stop a cluster. Its disks and Snapshots are kept.

    The backup first receives every commit. On a terminal, the command asks for confirmation.

    \b
    Examples:
      borealis stop shop
    """
    client = target.connect()
    if not cluster:
        raise typer.BadParameter("the name of the DBCluster is empty: see `borealis list`")
    live = clusters.select_cluster(client, client.namespace, cluster)
    output.note(client.locate(f"stopping DBCluster {cluster}"))
    if not yes and output.is_interactive() and not clusters.is_stopped(live):
        output.confirm("All connections are closed, and the cluster is unavailable until you start it. Continue?")
    live = stopping.set_stopped(client, live, stopped=True)
    if wait:
        with output.awaiting(f"waiting for {cluster}", undo=target.spell(f"start {cluster}")) as progress:
            live = stopping.await_stop(client, cluster, progress, timeout)
    if form:
        output.show(live, form)
    else:
        state = f"stopped: {read_condition(live, ConditionType.STOPPED).message}" if wait else "being stopped"
        output.say(f"{cluster} is {state}; `{target.spell(f'start {cluster}')}` starts it")


@on_kubernetes
def start(
    target: Target,
    cluster: ClusterArgument = "",
    wait: WaitOption = True,
    timeout: TimeoutOption = 900.0,
    form: OutputOption = None,
) -> None:
    """Start a stopped cluster, and wait until it is ready.

    \b
    Examples:
      borealis start shop
    """
    client = target.connect()
    live = clusters.select_cluster(client, client.namespace, cluster)
    name = live["metadata"]["name"]
    output.note(client.locate(f"starting DBCluster {name}"))
    live = stopping.set_stopped(client, live, stopped=False)
    if wait:
        with output.awaiting(f"waiting for {name}") as progress:
            live = stopping.await_start(client, name, progress, timeout)
    if form:
        output.show(live, form)
    else:
        output.say(f"{name} is {'available' if wait else 'being started'}")
