"""The list of all commands. The program is installed as `borealis` and as `kubectl-borealis`."""

import errno
import os
import sys
from collections.abc import Mapping
from importlib.metadata import version
from typing import Annotated, ClassVar

import typer

from borealis_manage.cli import (
    clusters,
    completion,
    creation,
    logs,
    output,
    report,
    snapshots,
    sql,
    status,
    time_travel,
    token,
)
from borealis_manage.cli.root import LateGroup, RootCommand


class Borealis(RootCommand):
    """The `borealis` command."""

    late: ClassVar[Mapping[str, LateGroup]] = {
        "backup": LateGroup("borealis_manage.cli.backup", "List, verify and restore backups."),
        "import": LateGroup(
            "borealis_manage.cli.imports", "Import a database from a running PostgreSQL or MySQL, or from a dump."
        ),
        "local": LateGroup("borealis_local.cli.main", "Run clusters on this machine, without Kubernetes."),
        "ledger": LateGroup("borealis_local.ledger.cli", "Prove that no acknowledged commit is lost."),
    }


app = typer.Typer(
    cls=Borealis, no_args_is_help=True, rich_markup_mode=None, add_completion=False, pretty_exceptions_enable=False
)
app.command()(creation.create)
app.command("list")(clusters.list_clusters)
app.command()(status.status)
app.command()(sql.sql)
app.command("psql", short_help="The same as sql.")(sql.sql)
app.command()(sql.uri)
app.command()(token.token)
app.command()(logs.logs)
app.command()(clusters.scale)
app.command()(clusters.delete)
app.command()(time_travel.backtrack)
app.command()(time_travel.clone)
app.command()(report.report)
app.command()(completion.completion)
app.add_typer(snapshots.app, name="snapshot")


def _print_version(asked: bool) -> None:
    if asked:
        typer.echo(f"borealis {version('borealis')}")
        raise typer.Exit


@app.callback()
def _options(
    _: Annotated[
        bool, typer.Option("--version", help="Print the version, and exit.", callback=_print_version, is_eager=True)
    ] = False,
) -> None:
    """Aurora-style clusters of PostgreSQL and MySQL.

    kubectl's flags -n, --context, --kubeconfig and -o may stand before or after a command.

    The exit status is 0 for success, 1 if the command could not be done, 2 for wrong usage, and 130 after Ctrl-C.
    """


def main() -> None:
    """Run the command line."""
    completion.prepare()
    try:
        app(prog_name=output.program_name(), complete_var=completion.VARIABLE)
    except OSError as error:
        if error.errno not in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG):
            raise
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # or Python fails again as it flushes
        what = error.filename or "the output"
        sys.exit(f"{output.program_name()}: cannot write {what} ({error.strerror}): free space, or write elsewhere")
