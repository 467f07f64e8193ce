"""The command `borealis recover`."""

from textwrap import indent
from typing import Annotated

import typer
from borealis_engine.contract.mysql_parameters import DOUBTS

from borealis_manage.cli import output
from borealis_manage.cli.options import (
    NamedClusterArgument,
    OutputOption,
    Target,
    TimeoutOption,
    UnaskedYesOption,
    on_kubernetes,
)
from borealis_manage.cli.sql import connecting
from borealis_manage.errors import CommandError
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import backtracks, clusters, recovery, snapshots
from borealis_manage.operations.sql.endpoints import is_usable, open_session
from borealis_manage.operations.waiting import DONE, FOR_THE_OPERATOR, Pending, Wait


@on_kubernetes
def recover(
    target: Target,
    cluster: NamedClusterArgument,
    apply: Annotated[
        bool, typer.Option("--apply", help="Apply each failing transaction row by row, as far as possible.")
    ] = False,
    skip: Annotated[bool, typer.Option("--skip", help="Skip each failing transaction entirely.")] = False,
    yes: UnaskedYesOption = False,
    timeout: TimeoutOption = 900.0,
    form: OutputOption = None,
) -> None:
    """Recover a MySQL cluster whose replay has stopped and whose writer is lost.

    Without an option, the command shows the transaction that the replicas cannot apply. With --apply or --skip, it
    takes a Snapshot before that transaction, replays all later commits, and lists the rows that may be wrong as a
    result.

    \b
    Examples:
      borealis recover shop
      borealis recover shop --apply
    """
    if apply and skip:
        raise CommandError("give either --apply or --skip")
    client = target.connect()
    live = clusters.read_named(client, cluster)
    cluster = live["metadata"]["name"]
    stop = recovery.describe_stop(client, live)
    if not (apply or skip):
        output.say(stop)
        return
    output.note(f"{client.locate(f'recovering DBCluster {cluster}')}: {stop}")
    snapshot = snapshots.begin_snapshot(client, live, last_replayed=True)[0]["metadata"]["name"]
    with output.awaiting(FOR_THE_OPERATOR, aside=bool(form)) as progress:
        snapshots.await_snapshot(client, snapshot, progress, timeout)
        path = backtracks.begin_backtrack(client, client.namespace, cluster, {"recover": "apply" if apply else "skip"})
        done = backtracks.await_backtrack(client, path, progress, timeout=timeout)
        Wait(progress, timeout, f"{cluster} does not serve").for_object(
            client,
            clusters.cluster_path(client.namespace, cluster),
            lambda now: DONE if is_usable(client, now) else Pending("waiting for the writer endpoint"),
        )
    if form:
        output.show(done, form)
        return
    output.say(f"{cluster} has a writer again; Snapshot {snapshot} has the database from before the transaction")
    _show_doubts(client, cluster, done)


def _show_doubts(client: ApiClient, cluster: str, backtrack: Object) -> None:
    with (
        connecting(client, cluster, reader=False) as (login, trust),
        open_session(login, trust, output.note) as session,
    ):
        found = recovery.list_doubts(session, backtrack)
    rows = found.rows if found else ()
    for committed_at, table, outcome, changes in rows[: recovery.SHOWN]:
        output.say(
            f"{table or 'a statement'}, committed at {committed_at} UTC: {outcome}\n{indent(changes or '', '  ')}"
        )
    more = "more rows are in doubt; all" if len(rows) > recovery.SHOWN else "these rows are in doubt, and"
    output.say(f"{more} are listed in the table {DOUBTS}" if rows else "no row is in doubt")
