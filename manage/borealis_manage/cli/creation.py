"""`borealis create`, and the code shared by all commands that create a cluster."""

from dataclasses import dataclass
from typing import Annotated

import typer
from borealis_engine.contract.dbcluster.status import read_status
from borealis_engine.contract.dbcluster.upgrade import UpgradeStep

from borealis_manage.cli import output
from borealis_manage.cli.options import (
    Format,
    OutputOption,
    Target,
    TimeoutOption,
    WaitOption,
    complete_snapshots,
    on_kubernetes,
    with_options,
)
from borealis_manage.cli.spec_options import SpecOptions
from borealis_manage.cli.upgrade import follow_upgrade
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import creation
from borealis_manage.operations.creation import ClusterPlan


@dataclass(frozen=True, slots=True, kw_only=True)
class CreationOptions:
    """The options for a dry run, for waiting, and for the output format."""

    dry_run: Annotated[bool, typer.Option("--dry-run", help="Print the manifest without creating anything.")] = False
    wait: WaitOption = True
    timeout: TimeoutOption = 900.0
    form: OutputOption = None


@on_kubernetes
@with_options(spec=SpecOptions, how=CreationOptions)
def create(
    target: Target,
    spec: SpecOptions,
    how: CreationOptions,
    name: Annotated[str, typer.Argument(metavar="NAME", help="Name of the new DBCluster.")],
    from_snapshot: Annotated[
        str | None,
        typer.Option(
            metavar="SNAPSHOT", help="Restore this Snapshot into the new cluster.", autocompletion=complete_snapshots
        ),
    ] = None,
) -> None:
    """Create a cluster, and wait until it is ready.

    The name is enough. If the cluster exists with the same options, the command only waits for it.

    \b
    Examples:
      borealis create shop
      borealis create shop --engine mysql --database shop
      borealis create shop --readers 2 --database shop --class db.large
      borealis create preview --dev --max-capacity 2 --ttl 3d
      borealis create shop --kms-key-id secret://shop-key
      borealis create shop --set storage.pageCopies=6 --dry-run -o yaml
    """
    create_cluster(target, name, spec, how, from_snapshot)


def create_cluster(target: Target, name: str, spec: SpecOptions, how: CreationOptions, snapshot: str | None) -> None:
    """Create a cluster, empty or from a Snapshot, and print how to connect to it."""
    asked = creation.merge(spec.to_spec(), {} if snapshot is None else {"source": {"snapshot": snapshot}})
    if how.dry_run:  # contacts Kubernetes only to read the settings inherited from a Snapshot
        plan = (
            ClusterPlan(name=name, spec=asked) if snapshot is None else creation.plan_new(target.connect(), name, asked)
        )
        placed = {"metadata": {"namespace": target.namespace or None}}
        output.show(creation.merge(creation.render_cluster(plan), placed), how.form or Format.YAML)
        return
    client = target.connect()
    plan = creation.plan_cluster(client, name, asked)
    doing = f"creating DBCluster {name}" if snapshot is None else f"restoring Snapshot {snapshot} as DBCluster {name}"
    output.note(client.locate(f"DBCluster {name} already exists" if plan.exists else doing))
    made = carry_out(client, plan, f"waiting for {name}", how.timeout if how.wait else None, aside=True, readers=True)
    if how.form:
        output.show(made, how.form)
    elif how.wait:
        _say_how_to_connect(target, name, made)
    else:
        say_created(target, name)


def say_created(target: Target, cluster: str) -> None:
    """Print the final message of a command that created a cluster with --no-wait."""
    output.say(f"{cluster} is created; `{target.spell(f'status {cluster}')}` shows the progress")


def carry_out(
    client: ApiClient, plan: ClusterPlan, doing: str, seconds: float | None, *, aside: bool, readers: bool = False
) -> Object:
    """Create the planned DBCluster, wait until it is ready, and return it. If `seconds` is None, do not wait.

    `doing` is the first progress message. With `aside`, progress goes to stderr instead of stdout. With `readers`, wait
    for the readers as well as the writer.
    """
    if plan.left_out:
        output.note(f"not inherited: {', '.join(plan.left_out)}")
    made = creation.create_planned(client, plan)
    if seconds is None:
        return made
    with output.awaiting(doing, aside=aside) as progress:
        made = creation.await_cluster(client, plan.name, progress, seconds, readers=readers)
    state = read_status(made).upgrade  # a copy begins with the version of its source
    if state and state.step not in (UpgradeStep.DECLINED, UpgradeStep.COMPLETED):
        return follow_upgrade(client, plan.name, state.request, seconds)
    return made


def _say_how_to_connect(target: Target, name: str, cluster: Object) -> None:
    status = read_status(cluster)
    secondary = status.is_secondary
    output.say(f"{name} is ready")
    output.say("  writer    " + ("in the primary region" if secondary else f"{status.endpoint}:{status.port}"))
    output.say(f"  readers   {status.reader_endpoint}:{status.port}")
    output.say(f"  login     Secret {status.master_user_secret.name} has user, password and URI")
    output.say(f"  for SQL   {target.spell(f'sql {name}' + ' --reader' * secondary)}")
