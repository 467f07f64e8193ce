"""`borealis import`: move a database from another PostgreSQL, MySQL or MariaDB into a cluster."""

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Final

import typer

from borealis_manage.cli import output
from borealis_manage.cli.options import (
    OutputOption,
    Target,
    UnaskedYesOption,
    complete_clusters,
    on_kubernetes,
    parse_seconds,
)
from borealis_manage.errors import CommandError
from borealis_manage.importing.importer import (
    FROM,
    INSIDE,
    TO,
    BeginOptions,
    CutoverOptions,
    Importer,
    ImportOutline,
    Phase,
)
from borealis_manage.importing.mysql.dump_file import DumpFile
from borealis_manage.importing.mysql.servers import ENV_PASSWORD, MysqlServer
from borealis_manage.importing.postgres.importer import clean_source
from borealis_manage.importing.postgres.servers import Database, parse_uri
from borealis_manage.kube.client import ApiClient
from borealis_manage.mysql_uri import is_mysql, parse_mysql_uri
from borealis_manage.operations import imports
from borealis_manage.phrases import Argument

ENV_FROM = "BOREALIS_IMPORT_FROM"
ENV_TO = "BOREALIS_IMPORT_TO"
ENV_INSIDE = "BOREALIS_IMPORT_FROM_INSIDE"
NEXT: Final = {
    Phase.SCHEMA: "the import has not started yet: run `borealis import` again",
    Phase.STARTED: "next: run `borealis import` again, which waits for the rows and rehearses the cut-over",
    Phase.REHEARSED: "next: stop all writes to the source, and run `borealis import cutover`",
    Phase.COPIED: "the cut-over is not complete: run `borealis import cutover` again",
    Phase.VERIFIED: "the cut-over has not cleaned up yet: run `borealis import cutover` again",
    Phase.DONE: "the import is complete: point your applications at the cluster",
}
FromOption = Annotated[
    str,
    typer.Option(
        "--from",
        envvar=ENV_FROM,
        help="URI of the source, or a dump file of MySQL. The password is in PGPASSWORD, ~/.pgpass or MYSQL_PWD.",
    ),
]
ToOption = Annotated[
    str, typer.Option("--to", envvar=ENV_TO, help="URI of the target, or parts of it. --cluster supplies the rest.")
]
InsideOption = Annotated[
    str,
    typer.Option(
        "--from-inside", envvar=ENV_INSIDE, help="URI at which pods reach the source, if it differs from --from."
    ),
]
IntoOption = Annotated[
    str, typer.Option("--cluster", "-c", help="DBCluster to import into.", autocompletion=complete_clusters)
]
LeaveOutOption = Annotated[
    list[str] | None,
    typer.Option(help="Omit this object. Name it as `pg_restore --list` does, or for MySQL as in 'VIEW shop.totals'."),
]
WaitOption = Annotated[bool, typer.Option("--wait/--no-wait", help="Wait for the rows, and rehearse the cut-over.")]
FollowOption = Annotated[bool, typer.Option("--follow", help="For MySQL: keep applying changes until the cut-over.")]
AcceptOption = Annotated[
    bool,
    typer.Option(
        "--accept-differences", help="Accept the current differences in the cluster's schema, privileges and roles."
    ),
]
app = typer.Typer(rich_markup_mode=None)


@app.callback(invoke_without_command=True)
@on_kubernetes
def begin(
    target: Target,
    invocation: typer.Context,
    source: FromOption = "",
    cluster: IntoOption = "",
    to: ToOption = "",
    inside: InsideOption = "",
    dump: Annotated[bool, typer.Option("--dump", help="Do not use replication. The cut-over copies all rows.")] = False,
    leave_out: LeaveOutOption = None,
    wait: WaitOption = True,
    follow: FollowOption = False,
    accept_differences: AcceptOption = False,
) -> None:
    """Import a database from a running PostgreSQL or MySQL, or from a dump.

    The cluster is created if it does not exist, and replicates from the source until the cut-over. Every command is
    safe to repeat.

    \b
    Examples:
      borealis import --from postgresql://postgres@old.example.com/shop --cluster shop
      borealis import cutover --from postgresql://postgres@old.example.com/shop --cluster shop
      borealis import --from mysql://admin@old.example.com/shop --cluster shop --follow
      borealis import --from shop.sql.gz --cluster shop
    """
    if invocation.invoked_subcommand:
        if cluster or replace(target, state=None) != Target() or to != os.environ.get(ENV_TO, ""):
            raise CommandError(f"write the options after `{invocation.invoked_subcommand}`")
        return
    origin = _source(source)
    _require_no_password(inside, INSIDE, ENV_INSIDE)
    if follow and not wait:
        raise CommandError("--follow waits for the rows: leave --no-wait out")
    if client := _connect("importing into", cluster, target):
        with output.progress(f"looking for {cluster}") as shown:
            imports.ensure_cluster(client, cluster, origin, shown, by_dump=dump)
    with _job(source, cluster, to, client, inside=inside) as job:
        options = BeginOptions(by_dump=dump, leave_out=leave_out or [], accept_differences=accept_differences)
        _say_plan(outline := job.begin(options))
        _say_next(job, _await_rehearsal(job, outline, follow) if wait else outline.phase)


def _await_rehearsal(job: Importer, outline: ImportOutline, follow: bool) -> Phase:
    if outline.phase >= Phase.VERIFIED:
        return outline.phase
    phase = job.await_rehearsal()
    for note in job.read_outline().notes[len(outline.notes) :]:
        output.say(f"  {note}")
    if outline.replicated and follow:
        _say_next(job, phase)
        return job.keep_following()
    if outline.replicated:
        output.say(job.when_caught_up)
    return phase


@app.command()
@on_kubernetes
def status(
    target: Target,
    source: FromOption = "",
    cluster: IntoOption = "",
    to: ToOption = "",
    form: OutputOption = None,
) -> None:
    """Show the progress of an import.

    The exit status is 1 if replication has stopped, or if the schema, privileges or roles now differ.

    \b
    Examples:
      borealis import status --from postgresql://postgres@old.example.com/shop --cluster shop
    """
    with _job(source, cluster, to, _connect("the import into", cluster, target), aside=bool(form)) as job:
        outline = job.read_outline()
        phase = outline.phase
        if not form:
            _say_plan(outline)
        if (replication := job.check_replication()) and not form:
            output.say(replication)
        job.check_schema()
        if form:
            known = {"name": outline.name, "phase": phase.name.lower(), "replicatedTables": outline.replicated}
            output.show({**known, "replication": replication, "notes": [*outline.notes], "next": NEXT[phase]}, form)
        else:
            _say_next(job, phase)


@app.command()
@on_kubernetes
def cutover(
    target: Target,
    source: FromOption = "",
    cluster: IntoOption = "",
    to: ToOption = "",
    verify: Annotated[bool, typer.Option("--verify/--no-verify", help="Compare all rows with the source.")] = True,
    ignore_sessions: Annotated[
        bool,
        typer.Option(
            "--ignore-sessions", help="Proceed even if users with write privileges are connected to the source."
        ),
    ] = False,
    accept_differences: Annotated[
        bool,
        typer.Option("--accept-differences", help="Skip all comparisons, even when resuming. Changes may be lost."),
    ] = False,
    yes: UnaskedYesOption = False,
    timeout: Annotated[
        float, typer.Option(parser=parse_seconds, metavar="DURATION", help="How long the cluster may take to catch up.")
    ] = 300.0,
) -> None:
    """Complete an import, after all writes to the source have stopped.

    The command waits for the last changes, copies the data that is not replicated, compares both sides, and ends the
    replication.

    \b
    Examples:
      borealis import cutover --from postgresql://postgres@old.example.com/shop --cluster shop
    """
    with _job(source, cluster, to, _connect("cutting over to", cluster, target)) as job:
        options = CutoverOptions(
            verify=verify, ignore_sessions=ignore_sessions, seconds=timeout, accept_differences=accept_differences
        )
        for note in job.cut_over(options):
            output.say(f"  {note}")
        _say_next(job, Phase.DONE)


@app.command()
@on_kubernetes
def abort(
    target: Target,
    source: FromOption = "",
    cluster: IntoOption = "",
    to: ToOption = "",
    slot: Annotated[
        str, typer.Option(help="Clean up only the source of this import, if the cluster no longer exists.")
    ] = "",
    yes: UnaskedYesOption = False,
) -> None:
    """Abort an import. For PostgreSQL, drop its slot and publication.

    \b
    Examples:
      borealis import abort --from postgresql://postgres@old.example.com/shop --cluster shop
      borealis import abort --from postgresql://postgres@old.example.com/shop --slot borealis_import_1a2b3c4d
    """
    if slot:
        if not isinstance(origin := _source(source), Database):
            raise CommandError("--slot is for PostgreSQL: an import leaves nothing on a source of MySQL")
        clean_source(origin, slot)
    else:
        client = _connect("aborting the import into", cluster, target)
        with _job(source, cluster, to, client) as job:
            job.abort()
    output.say("the import is aborted, and the source is as it was; what was copied is incomplete, so delete it")


def _connect(doing: str, cluster: str, target: Target) -> ApiClient | None:
    """Connect to Kubernetes, print the context in use, and return the client. Return None if `cluster` is empty.

    `doing` names the action in the printed line, where it precedes "DBCluster <name>".
    """
    if not cluster:
        return None
    client = target.connect()
    output.note(client.locate(f"{doing} DBCluster {cluster}"))
    return client


@contextmanager
def _job(
    source: str, cluster: str, to: str, client: ApiClient | None, *, aside: bool = False, inside: str = ""
) -> Iterator[Importer]:
    """Yield the importer from `source` into the DBCluster `cluster` or the server at the URI `to`, showing progress.

    With `aside`, progress goes to stderr. `inside` is the URI at which pods reach the source, if that differs.
    """
    with output.progress("connecting", aside=aside) as shown:
        origin = _source(source)
        _require_no_password(to, TO, ENV_TO)
        if not client and not to:
            raise CommandError("name the target with --cluster or --to")
        with imports.open_import(origin, to, client, cluster, shown, inside=inside) as job:
            try:
                yield job
            except KeyboardInterrupt:
                output.say(f"interrupted: run this again to resume. {job.when_interrupted}")
                raise


def _source(text: str) -> imports.Source:
    if not text:
        raise CommandError("name the source with --from postgresql://USER@HOST/DATABASE, mysql://..., or a dump file")
    if os.path.isfile(text) or re.fullmatch(r"[^:=@]+\.(sql|gz)", text):
        return DumpFile(path=Path(text))
    if text.startswith("mariadb://"):
        raise CommandError("begin --from with mysql://, also for MariaDB")
    _require_no_password(text, FROM, ENV_FROM)
    if is_mysql(text):
        return MysqlServer(label="source", uri=parse_mysql_uri(text))
    return Database(label="source", parameters=parse_uri(text, FROM))


def _require_no_password(uri: str, argument: Argument, variable: str) -> None:
    if is_mysql(uri):
        has_one = bool(re.match(r"\w+://[^/:@]*:.*@", uri))
        other_place = ENV_PASSWORD
    else:
        has_one = "password" in parse_uri(uri, argument)
        other_place = "~/.pgpass"
    if has_one and uri != os.environ.get(variable):
        raise CommandError(
            f"--{argument.name} has a password, which other users of this machine can see: put the URI into the "
            f"variable {variable}, or the password into {other_place}"
        )


def _say_plan(outline: ImportOutline) -> None:
    how = f"replicated tables: {outline.replicated}" if outline.replicated else "the cut-over copies all rows"
    into = f" into database {', '.join(outline.databases)}" if outline.databases else ""
    output.say(f"{outline.name}{into}{'' if outline.from_file else f'; {how}'}")
    for note in outline.notes:
        output.say(f"  {note}")


def _say_next(job: Importer, phase: Phase) -> None:
    # An earlier command may have ended the replication long ago
    if (phase is Phase.REHEARSED or phase >= Phase.VERIFIED) and (at := job.read_time(phase)):
        done = f"the cut-over was at {at}: later writes to the source are not carried over"
        output.say(f"the cut-over was rehearsed at {at}" if phase is Phase.REHEARSED else done)
    output.say(NEXT[phase])
