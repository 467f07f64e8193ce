"""The `borealis` command."""

import typer

from borealis_local.cli import backup, commands, imports, kill, objects, sql, time_travel
from borealis_local.ledger import app as ledger

app = typer.Typer(
    help="Aurora-style PostgreSQL clusters.",
    no_args_is_help=True,
    rich_markup_mode=None,
    add_completion=False,
    pretty_exceptions_enable=False,
)
local = typer.Typer(
    help="""Run clusters on this machine, without Kubernetes.

    The operator, the agents and the storage nodes are the same, as processes.
    """,
    no_args_is_help=True,
    rich_markup_mode=None,
)
for command in (
    commands.up,
    commands.down,
    commands.status,
    commands.kubeconfig,
    sql.psql,
    sql.uri,
    objects.apply,
    objects.get,
    objects.delete,
    objects.logs,
):
    local.command()(command)
local.command("exec")(objects.execute)
local.add_typer(kill.app, name="kill")
app.command()(time_travel.backtrack)
app.command()(time_travel.clone)
app.add_typer(local, name="local")
app.add_typer(imports.app, name="import")
app.add_typer(backup.app, name="backup")
app.add_typer(ledger, name="ledger")


def main() -> None:
    """Run the command line."""
    app()
