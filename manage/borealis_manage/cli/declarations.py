"""`borealis database` and `borealis role`: create and list Databases and DatabaseRoles."""

from collections.abc import Callable, Sequence
from typing import Annotated

import typer
from borealis_engine.contract.dbcluster.conditions import ConditionType, read_condition

from borealis_manage.cli import output
from borealis_manage.cli.options import (
    Format,
    NamedClusterArgument,
    OutputOption,
    Target,
    TimeoutOption,
    WaitOption,
    complete_clusters,
    on_kubernetes,
)
from borealis_manage.cli.restores import restore_database
from borealis_manage.errors import CommandError
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters, declarations
from borealis_manage.operations.declarations import DATABASE, ROLE

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="Name in SQL.")]
FilterArgument = Annotated[
    str, typer.Argument(metavar="CLUSTER", help="List only those of this DBCluster.", autocompletion=complete_clusters)
]
AdoptOption = Annotated[bool, typer.Option("--adopt", help="Manage it even if it already exists.")]
Several = list[str] | None
databases = typer.Typer(help="Create, list and restore databases.", no_args_is_help=True, rich_markup_mode=None)
roles = typer.Typer(
    help="Create and list roles, and show their credentials.", no_args_is_help=True, rich_markup_mode=None
)
databases.command("restore")(restore_database)


@databases.command("create")
@on_kubernetes
def create_database(
    target: Target,
    cluster: NamedClusterArgument,
    name: NameArgument,
    extension: Annotated[Several, typer.Option(metavar="NAME", help="An extension of PostgreSQL. Repeatable.")] = None,
    locale: Annotated[str, typer.Option(help="For PostgreSQL, such as en_US.UTF-8.")] = "",
    icu_locale: Annotated[str, typer.Option(help="For PostgreSQL, such as de-DE.")] = "",
    collation: Annotated[str, typer.Option(help="For MySQL, such as utf8mb4_bin.")] = "",
    adopt: AdoptOption = False,
    wait: WaitOption = True,
    timeout: TimeoutOption = 300.0,
    form: OutputOption = None,
) -> None:
    """Create a Database. Only the master user and the roles with a grant can use it.

    \b
    Examples:
      borealis database create shop orders --extension pg_trgm
    """
    client = target.connect()
    fields = {"locale": locale, "icuLocale": icu_locale, "collation": collation, "adopt": adopt}
    extensions = [{"name": each} for each in extension or ()]
    live = clusters.read_named(client, cluster)
    made = declarations.declare(client, DATABASE, live, name, {**fields, "extensions": extensions})
    done = f"database {name} is ready; `{target.spell(f'role create {cluster} ROLE --owner {name}')}` gives it an owner"
    _finish(client, DATABASE, made, done, seconds=timeout if wait else None, form=form)


@databases.command("list")
@on_kubernetes
def list_databases(target: Target, cluster: FilterArgument = "", form: OutputOption = None) -> None:
    """List the Databases. Databases that were created with SQL are not included.

    \b
    Examples:
      borealis database list shop
    """

    def describe(spec: Object) -> str:
        return ", ".join(each["name"] for each in spec.get("extensions", ()))

    _list(target.connect(), DATABASE, cluster, "EXTENSIONS", describe, form)


@roles.command("create")
@on_kubernetes
def create_role(
    target: Target,
    cluster: NamedClusterArgument,
    name: NameArgument,
    owner: Annotated[
        Several, typer.Option(metavar="DATABASE", help="Grant all privileges on this database. Repeatable.")
    ] = None,
    write: Annotated[
        Several, typer.Option(metavar="DATABASE", help="Grant read and write access to this database. Repeatable.")
    ] = None,
    read: Annotated[
        Several, typer.Option(metavar="DATABASE", help="Grant read access to this database. Repeatable.")
    ] = None,
    member_of: Annotated[
        Several, typer.Option(metavar="ROLE", help="Grant membership in this role. Repeatable.")
    ] = None,
    connection_limit: Annotated[int, typer.Option(min=0, help="On each instance. Default: none.")] = 0,
    adopt: AdoptOption = False,
    wait: WaitOption = True,
    timeout: TimeoutOption = 300.0,
    form: OutputOption = None,
) -> None:
    """Create a DatabaseRole, and a Secret with its password and URIs.

    \b
    Examples:
      borealis role create shop web --owner orders
      borealis role create shop analyst --read orders --read billing
    """
    client = target.connect()
    asked = (("owner", owner), ("write", write), ("read", read))
    grants = [{"database": database, "access": access} for access, named in asked for database in named or ()]
    fields = {"grants": grants, "memberOf": member_of, "connectionLimit": connection_limit, "adopt": adopt}
    made = declarations.declare(client, ROLE, clusters.read_named(client, cluster), name, fields)
    done = f"role {name} is ready; Secret {made['metadata']['name']}-role has its login"
    _finish(client, ROLE, made, done, seconds=timeout if wait else None, form=form)


@roles.command("list")
@on_kubernetes
def list_roles(target: Target, cluster: FilterArgument = "", form: OutputOption = None) -> None:
    """List the DatabaseRoles. Roles that were created with SQL are not included.

    \b
    Examples:
      borealis role list shop
    """

    def describe(spec: Object) -> str:
        return ", ".join(f"{each['access']} on {each['database']}" for each in spec.get("grants", ()))

    _list(target.connect(), ROLE, cluster, "GRANTS", describe, form)


@roles.command()
@on_kubernetes
def rotate(
    target: Target,
    cluster: NamedClusterArgument,
    name: NameArgument,
    wait: WaitOption = True,
    timeout: TimeoutOption = 300.0,
    form: OutputOption = None,
) -> None:
    """Generate a new password for a role.

    Existing sessions stay connected. New logins need the new password from the role's Secret.

    \b
    Examples:
      borealis role rotate shop web
    """
    client = target.connect()
    changed = declarations.rotate_password(
        client, declarations.select_role(client, clusters.read_named(client, cluster), name)
    )
    try:
        _finish(client, ROLE, changed, f"role {name} has a new password", seconds=timeout if wait else None, form=form)
    except CommandError as error:
        error.add_detail("The rotation is not withdrawn, so logins may already need the password in the role's Secret.")
        raise


@roles.command()
@on_kubernetes
def uri(
    target: Target,
    cluster: NamedClusterArgument,
    name: NameArgument,
    reader: Annotated[bool, typer.Option("--reader", help="Use the reader endpoint.")] = False,
) -> None:
    """Print the connection URI of a role, including its password.

    \b
    Examples:
      borealis role uri shop analyst --reader
    """
    client = target.connect()
    live = clusters.read_named(client, cluster)
    login = declarations.find_role_login(client, live, declarations.select_role(client, live, name), reader=reader)
    output.pass_on(f"{login.uri}\n")


def _finish(
    client: ApiClient, kind: str, made: Object, done: str, *, seconds: float | None, form: Format | None
) -> None:
    """Wait until the operator has applied a Database or DatabaseRole, and print the result.

    `made` is the object as it was submitted, and `done` is the success message. `seconds` is the timeout. If it is
    None, do not wait.
    """
    name = made["metadata"]["name"]
    if seconds is not None:
        with output.awaiting(client.locate(f"waiting for {kind} {name}")) as progress:
            made = declarations.await_applied(client, kind, made, progress, seconds)
    if form:
        output.show(made, form)
    else:
        output.say(f"{kind} {name} is being applied" if seconds is None else done)


def _list(
    client: ApiClient, kind: str, cluster: str, heading: str, describe: Callable[[Object], str], form: Format | None
) -> None:
    def render(each: Object) -> Sequence[str]:
        ready = read_condition(each, ConditionType.READY)
        spec = each["spec"]
        state = "ready" if ready.is_true else ready.message or "new"
        return (
            declarations.name_in_sql(each),
            spec["clusterName"],
            each["metadata"]["name"],
            describe(spec) or "-",
            state,
        )

    found = declarations.list_declared(client, kind, cluster)
    if form:
        output.show_list(found, form)
    elif found:
        output.show_columns(("NAME", "CLUSTER", "OBJECT", heading, "STATUS"), [render(each) for each in found])
    else:
        output.note(client.locate(f"there is no {kind}{f' of {cluster}' if cluster else ''}"))
