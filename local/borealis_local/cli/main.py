"""The command group `borealis local`, which is imported only when the user invokes it."""

import typer

from borealis_local.cli import commands, kill, objects, sql

app = typer.Typer(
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
    sql.sql,
    sql.uri,
    objects.apply,
    objects.get,
    objects.delete,
    objects.logs,
):
    app.command()(command)
app.command("psql", short_help="An alias for sql.")(sql.sql)
app.command("exec")(objects.execute)
app.add_typer(kill.app, name="kill")
