"""The command `borealis upgrade`, which rehearses, performs or undoes a major version upgrade."""

from typing import Annotated

import typer
from borealis_engine.contract.dbcluster.upgrade import CHECK, UPGRADE, UpgradeState, UpgradeStep

from borealis_manage.cli import output
from borealis_manage.cli.options import (
    NamedClusterArgument,
    OutputOption,
    Target,
    TimeoutOption,
    YesOption,
    on_kubernetes,
)
from borealis_manage.errors import CommandError, OperationFailed
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import backtracks, clusters, snapshots
from borealis_manage.operations.maintenance import upgrades
from borealis_manage.operations.waiting import FOR_THE_OPERATOR


@on_kubernetes
def upgrade(
    target: Target,
    cluster: NamedClusterArgument,
    to: Annotated[str, typer.Option("--to", metavar="MAJOR", help="The major version, such as 18 or 9.7.")] = "",
    check: Annotated[
        bool, typer.Option("--check", help="Only rehearse the upgrade, and report the expected downtime.")
    ] = False,
    now: Annotated[bool, typer.Option("--now", help="Do not wait for the maintenance window.")] = False,
    undo: Annotated[bool, typer.Option("--undo", help="Return to the state just before the last upgrade.")] = False,
    yes: YesOption = False,
    timeout: TimeoutOption = 3600.0,
    form: OutputOption = None,
) -> None:
    """Upgrade a cluster to a later major version of PostgreSQL or MySQL, in place.

    The upgrade is rehearsed first, while the cluster continues to serve. On a terminal, the command asks for
    confirmation.

    \b
    Examples:
      borealis upgrade shop --to 18 --check
      borealis upgrade shop --to 18
      borealis upgrade shop --undo
    """
    if bool(to) == undo or (undo and (check or now)) or (check and now):
        raise CommandError("give --to, alone or with one of --check and --now; or give --undo alone")
    client = target.connect()
    live = clusters.read_named(client, cluster)
    cluster = live["metadata"]["name"]
    asks = not yes and output.is_interactive()
    if undo:
        live, said = _undo(client, live, asks=asks, timeout=timeout)
    elif not upgrades.plan_upgrade(live, to):
        said = f"{cluster} runs {to} already"
    elif check:
        live, said = _check(client, live, to, timeout)
    else:
        output.note(f"{client.locate(f'upgrading DBCluster {cluster}')} from {upgrades.find_running(live)} to {to}")
        if asks:
            output.confirm(
                "If the rehearsal succeeds, all connections except those through the proxy are closed. Continue?"
            )
        live = follow_upgrade(client, cluster, upgrades.request_upgrade(client, live, to, now=now), timeout)
        state = upgrades.read_upgrade(live, UPGRADE)
        undoing = target.spell(f"upgrade {cluster} --undo")
        is_done = state.step == UpgradeStep.COMPLETED
        said = f"{cluster} runs {to}; `{undoing}` goes back" if is_done else f"{_expect(state)}, and {state.message}"
    if form:
        output.show(live, form)
    else:
        output.say(said)


def follow_upgrade(client: ApiClient, name: str, request: str, timeout: float) -> Object:
    """Show the progress of a major upgrade, and return the DBCluster. If it fails, revert spec.engineVersion.

    `request` is the ID that `request_upgrade` has returned.
    """
    try:
        return _follow(client, name, UPGRADE, request, timeout)
    except OperationFailed:
        upgrades.withdraw_upgrade(client, name)
        raise


def _follow(client: ApiClient, name: str, field: str, request: str, timeout: float) -> Object:
    with output.awaiting(FOR_THE_OPERATOR) as progress:
        live = upgrades.await_upgrade(client, name, field, request, progress, timeout)
    for note in upgrades.read_upgrade(live, field).notes:
        output.note(f"note: {note}")
    return live


def _check(client: ApiClient, live: Object, to: str, timeout: float) -> tuple[Object, str]:
    name = live["metadata"]["name"]
    output.note(f"{client.locate(f'rehearsing the upgrade of DBCluster {name}')} to {to}")
    live = _follow(client, name, CHECK, upgrades.request_check(client, live, to), timeout)
    return live, f"{name} can be upgraded to {to}; {_expect(upgrades.read_upgrade(live, CHECK))}"


def _expect(state: UpgradeState) -> str:
    return f"the expected downtime is {state.expected_s} s"


def _undo(client: ApiClient, live: Object, *, asks: bool, timeout: float) -> tuple[Object, str]:
    name = live["metadata"]["name"]
    change = upgrades.plan_undo(client, live)
    output.note(f"{client.locate(f'taking DBCluster {name}')} back from {change.new} to {change.old}")
    where = f" (LSN {change.left_lsn})" if change.left_lsn else ""
    output.note(f"all commits since {change.time}{where} are undone, and preserved in a Snapshot")
    if asks:
        output.confirm("All its databases are rewound, and consumers of their changes must start over. Continue?")
    path = backtracks.begin_backtrack(client, client.namespace, name, {"undoUpgrade": True})
    with output.awaiting(FOR_THE_OPERATOR) as progress:
        backtrack = backtracks.await_backtrack(client, path, progress, timeout=timeout)
        upgrades.withdraw_upgrade(client, name)
        snapshots.await_snapshot(client, backtrack["status"]["snapshot"], progress, timeout)
    said = f"{name} runs {change.old} again; Snapshot {backtrack['status']['snapshot']} has the later commits"
    return clusters.read_named(client, name), said
