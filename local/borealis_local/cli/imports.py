"""`borealis import`: move a database from a running PostgreSQL into a cluster."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated, Final

import typer

from borealis_local.cli import clusters, import_target, output
from borealis_local.cli.commands import NamespaceOption, StateOption
from borealis_local.cli.connection import ContextOption, connect
from borealis_local.errors import CommandError
from borealis_local.importing import steps, subscription
from borealis_local.importing.record import ImportPlan, Phase, read_copy_time
from borealis_local.importing.servers import Database, parse_uri

ENV_FROM, ENV_TO, ENV_INSIDE = "BOREALIS_IMPORT_FROM", "BOREALIS_IMPORT_TO", "BOREALIS_IMPORT_FROM_INSIDE"
NEXT: Final = {
    Phase.SCHEMA: "the import has not started yet: run `borealis import` again",
    Phase.STARTED: "next: stop all that writes to the source, and run `borealis import cutover`",
    Phase.COPIED: "the cut-over is not complete: run `borealis import cutover` again",
    Phase.VERIFIED: "the cut-over has not cleaned up yet: run `borealis import cutover` again",
    Phase.DONE: "the import is complete: point your applications at the cluster",
}
FromOption = Annotated[
    str, typer.Option("--from", envvar=ENV_FROM, help="URI of the source; its password is in PGPASSWORD or ~/.pgpass.")
]
ToOption = Annotated[
    str, typer.Option("--to", envvar=ENV_TO, help="URI of the writer, as for a port-forward. --cluster adds the rest.")
]
InsideOption = Annotated[
    str, typer.Option("--from-inside", envvar=ENV_INSIDE, help="URI of the source for pods, if it differs from --from.")
]
IntoOption = Annotated[str, typer.Option("--cluster", "-c", help="DBCluster to import into.")]
LeaveOutOption = Annotated[
    list[str] | None, typer.Option(help="Do without this object, named as by `pg_restore --list`.")
]
app = typer.Typer(rich_markup_mode=None)


@app.callback(invoke_without_command=True)
def begin(
    invocation: typer.Context,
    source: FromOption = "",
    cluster: IntoOption = "",
    to: ToOption = "",
    inside: InsideOption = "",
    dump: Annotated[bool, typer.Option("--dump", help="Replicate nothing: the cut-over copies all rows.")] = False,
    leave_out: LeaveOutOption = None,
    wait: Annotated[bool, typer.Option("--wait/--no-wait", help="Wait until the cluster has caught up.")] = True,
    namespace: NamespaceOption = "default",
    state: StateOption = None,
    context: ContextOption = "",
) -> None:
    """Import a database from a running PostgreSQL.

    The cluster is made if it is missing, and follows the source until the cut-over. Every command can be repeated.

    \b
    Examples:
      borealis import --from postgresql://postgres@old.example.com/shop --cluster shop
      borealis import cutover --from postgresql://postgres@old.example.com/shop --cluster shop
    """
    with output.errors_to_stderr():
        if invocation.invoked_subcommand:
            if cluster or context or namespace != "default" or to != os.environ.get(ENV_TO, ""):
                raise CommandError(f"write the options after `{invocation.invoked_subcommand}`")
            return
        origin, replaced = _source(source), _parse(inside, "--from-inside", ENV_INSIDE)
        if cluster:
            with output.progress(f"looking for {cluster}") as shown:
                client = connect(state, context)
                import_target.ensure_cluster(client, namespace, cluster, origin, shown.update, by_dump=dump)
    with _job(source, cluster, to, namespace, state, context) as job:
        phase, plan = steps.begin(job, by_dump=dump, leave_out=leave_out or [], inside=replaced)
        _say_plan(job, plan)
        if wait and phase is Phase.STARTED and plan.replicated:
            steps.follow_closely(job, plan)
            output.say("the cluster has caught up, and follows the source")
        _say_next(job, phase)


@app.command()
def status(
    source: FromOption = "",
    cluster: IntoOption = "",
    to: ToOption = "",
    namespace: NamespaceOption = "default",
    state: StateOption = None,
    context: ContextOption = "",
) -> None:
    """Say how far an import is.

    The exit status is 1 if the source has lost the slot or has another schema now.

    \b
    Examples:
      borealis import status --from postgresql://postgres@old.example.com/shop --cluster shop
    """
    with (
        _job(source, cluster, to, namespace, state, context) as job,
        job.source.session() as old,
        job.target.session() as new,
    ):
        phase, plan = steps.require_record(old, new)
        _say_plan(job, plan)
        if Phase.STARTED <= phase < Phase.VERIFIED:
            if plan.replicated:
                output.say(subscription.read_state(old, new, plan).summary)
            steps.require_same_schema(job, plan)
        _say_next(job, phase)


@app.command()
def cutover(
    source: FromOption = "",
    cluster: IntoOption = "",
    to: ToOption = "",
    verify: Annotated[bool, typer.Option("--verify/--no-verify", help="Compare all rows with the source.")] = True,
    ignore_sessions: Annotated[
        bool, typer.Option("--ignore-sessions", help="Go on although users who may write are connected to the source.")
    ] = False,
    accept_differences: Annotated[
        bool, typer.Option("--accept-differences", help="Compare nothing, even when resuming. Changes may be lost.")
    ] = False,
    timeout: Annotated[float, typer.Option(help="Seconds to wait until the cluster has caught up.")] = 300.0,
    namespace: NamespaceOption = "default",
    state: StateOption = None,
    context: ContextOption = "",
) -> None:
    """Complete an import, once nothing writes to the source.

    It waits for the last changes, copies what is not replicated, compares, and drops slot and publication.

    \b
    Examples:
      borealis import cutover --from postgresql://postgres@old.example.com/shop --cluster shop
    """
    with _job(source, cluster, to, namespace, state, context) as job:
        steps.cut_over(
            job, verify=verify, ignore_sessions=ignore_sessions, seconds=timeout, accept_differences=accept_differences
        )
        _say_next(job, Phase.DONE)


@app.command()
def abort(
    source: FromOption = "",
    cluster: IntoOption = "",
    to: ToOption = "",
    slot: Annotated[str, typer.Option(help="Clean only the source of this import, because the cluster is gone.")] = "",
    namespace: NamespaceOption = "default",
    state: StateOption = None,
    context: ContextOption = "",
) -> None:
    """Abandon an import, and drop its slot and publication.

    \b
    Examples:
      borealis import abort --from postgresql://postgres@old.example.com/shop --cluster shop
      borealis import abort --from postgresql://postgres@old.example.com/shop --slot borealis_import_1a2b3c4d
    """
    if slot:
        with output.errors_to_stderr(), _source(source).session() as session:
            known = subscription.find_imports(session)
            if slot not in known:
                raise CommandError(f"--slot names no import of this database; it has: {', '.join(known) or 'none'}")
            subscription.unpublish(session, slot)
    else:
        with _job(source, cluster, to, namespace, state, context) as job:
            steps.abort(job)
    output.say("the import is aborted, and the source is as it was; what was copied is incomplete, so delete it")


@contextmanager
def _job(
    source: str, cluster: str, to: str, namespace: str, state: Path | None, context: str
) -> Iterator[steps.Import]:
    """Yield the import that the options name, with progress and errors shown."""
    with output.errors_to_stderr(), output.progress("connecting") as shown:
        origin, target = _source(source), Database(label="target", parameters=_parse(to, "--to", ENV_TO))
        if cluster:
            client = connect(state, context)
            found = clusters.select_cluster(client, namespace, cluster)
            target = import_target.reach_writer(client, found, target.parameters)
        elif not to:
            raise CommandError("name the target with --cluster or --to")
        try:
            yield steps.Import(source=origin, target=target, show=shown.update)
        except KeyboardInterrupt:
            output.say("interrupted: run this again to go on. The source keeps log until a cut-over or an abort")
            raise


def _source(uri: str) -> Database:
    if not uri:
        raise CommandError("name the source with --from postgresql://USER@HOST/DATABASE")
    return Database(label="source", parameters=_parse(uri, "--from", ENV_FROM))


def _parse(uri: str, option: str, variable: str) -> dict[str, str]:
    parameters = parse_uri(uri, option)
    if "password" in parameters and uri != os.environ.get(variable):
        raise CommandError(
            f"{option} has a password, which other users of this machine can see: put the URI into the variable "
            f"{variable}, or the password into ~/.pgpass"
        )
    return parameters


def _say_plan(job: steps.Import, plan: ImportPlan) -> None:
    how = f"replicated tables: {len(plan.replicated)}" if plan.replicated else "the cut-over copies all rows"
    database = job.target.parameters.get("dbname")
    output.say(f"{plan.name}{f' into database {database}' if database else ''}; {how}")
    for note in plan.notes:
        output.say(f"  {note}")


def _say_next(job: steps.Import, phase: Phase) -> None:
    if phase >= Phase.VERIFIED:  # an earlier command may have ended the replication long ago
        with job.target.session() as target:
            output.say(f"the cut-over was at {read_copy_time(target)}: later writes to the source are not carried over")
    output.say(NEXT[phase])
