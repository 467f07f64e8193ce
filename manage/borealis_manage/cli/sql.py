"""`borealis sql` and `borealis uri`. The equivalent `borealis local` commands call the same functions."""

import os
import sys
import tempfile
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import typer
from borealis_engine.contract.engines import MYSQL
from borealis_engine.service.paths import is_file

from borealis_manage import programs, sql_files
from borealis_manage.cli import output, sql_programs
from borealis_manage.cli.options import ClusterArgument, Format, OutputOption, Target, TimeoutOption, on_kubernetes
from borealis_manage.errors import CommandError
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import access, clusters
from borealis_manage.operations.access import Login
from borealis_manage.operations.past import points, temporary_clone
from borealis_manage.operations.times import parse_point
from borealis_manage.operations.trust import Trust, find_multi_host_uri, find_trust

ReaderOption = Annotated[bool, typer.Option("--reader", help="Use the reader endpoint instead of the writer endpoint.")]
EndpointOption = Annotated[str, typer.Option("--endpoint", metavar="NAME", help="One of spec.customEndpoints.")]
InstanceOption = Annotated[
    str, typer.Option("--instance", metavar="NAME", help="Use this DBInstance, regardless of its role.")
]
MultiHostOption = Annotated[
    bool, typer.Option("--multi-host", help="List all instances as hosts, so that libpq finds the writer itself.")
]
VerifyOption = Annotated[
    bool, typer.Option("--verify", help="Verify the server certificate (libpq's sslmode, or MySQL's ssl-mode).")
]
ClientArguments = Annotated[
    list[str] | None, typer.Argument(metavar="ARGUMENTS", help="Arguments after -- are passed to psql or mysql.")
]
CommandOption = Annotated[
    list[str] | None, typer.Option("--command", "-c", metavar="SQL", help="Run this SQL, and exit. Repeatable.")
]
AtOption = Annotated[
    str | None,
    typer.Option(
        "--at",
        metavar="POINT",
        help="Read the database as of a time (2026-03-01T14:30:00Z, -5m), an LSN or an incident.",
    ),
]
ScriptOption = Annotated[
    Path | None, typer.Option("--file", "-f", exists=True, dir_okay=False, help="Run this script, and exit.")
]


@on_kubernetes
def sql(
    target: Target,
    cluster: ClusterArgument = "",
    arguments: ClientArguments = None,
    commands: CommandOption = None,
    script: ScriptOption = None,
    reader: ReaderOption = False,
    endpoint: EndpointOption = "",
    instance: InstanceOption = "",
    database: Annotated[str, typer.Option("--database", "-d", help="Default: the cluster's first database.")] = "",
    at: AtOption = None,
    timeout: TimeoutOption = 900.0,
    form: OutputOption = None,
) -> None:
    """Run SQL as the master user, from inside or outside Kubernetes.

    The command runs psql or mysql through a tunnel, verifies the server certificate, and returns that program's exit
    status. A script from stdin or --file stops at its first error. If the program is not installed, or with -o, a
    built-in client runs the SQL. It does not support backslash commands, COPY or LOAD DATA LOCAL.

    With --at, a temporary clone serves a read-only session, and --timeout limits the wait for that clone.

    \b
    Examples:
      borealis sql shop
      borealis sql shop --reader -c 'select count(*) from orders' -o json
      borealis sql shop --at -1h -c 'select count(*) from orders'
      borealis sql shop < schema.sql
      borealis sql shop -- --csv -c 'table orders'
    """
    if cluster.startswith("-"):  # no cluster name was given before `--`
        arguments = [cluster, *(arguments or ())]
        cluster = ""
    if commands and script:
        raise typer.BadParameter("give either it or --command", param_hint="--file")
    _allow_one(reader=reader, endpoint=endpoint, instance=instance, at=at is not None)
    client = target.connect()
    with ExitStack() as stack:
        if at is not None:  # an unset variable in a script must not connect to the writer
            cluster = _open_past(stack, client, cluster, at, timeout)
        way = connecting(client, cluster, reader=reader, custom=endpoint, instance=instance, database=database)
        login, trust = stack.enter_context(way)
        scripted = bool(commands or script) or not sys.stdin.isatty()
        run_client(login, trust, commands or [], arguments or [], script=script, stop_on_error=scripted, form=form)


def _open_past(stack: ExitStack, client: ApiClient, cluster: str, at: str, timeout: float) -> str:
    """Create a temporary clone as of `at`, and return its name. The clone is deleted when `stack` closes."""
    point = parse_point(at, datetime.now(UTC))
    live = clusters.select_cluster(client, client.namespace, cluster)
    subject = f"{live['metadata']['name']} as of {points.describe_point(point)}"
    with output.progress(f"opening {subject}", aside=True) as progress:
        clone = stack.enter_context(temporary_clone.open_clone(client, live, point, progress, timeout))
    name = str(clone["metadata"]["name"])
    output.note(f"{subject}, read-only, in the temporary clone {name}")
    return name


def _allow_one(**options: object) -> None:
    """Refuse options that exclude each other."""
    given = [f"--{name.replace('_', '-')}" for name, value in options.items() if value]
    if len(given) > 1:
        raise typer.BadParameter(f"give either it or {given[0]}", param_hint=given[1])


@contextmanager
def connecting(
    client: ApiClient, cluster: str, *, reader: bool, custom: str = "", instance: str = "", database: str = ""
) -> Iterator[tuple[Login, Trust]]:
    """Yield the login and the TLS settings with which a client on this machine can connect during the block.

    The login leads to the writer, unless `reader` selects the reader endpoint, `custom` names a custom endpoint, or
    `instance` names an instance.
    """
    live = clusters.select_cluster(client, client.namespace, cluster)
    endpoint = access.choose_endpoint(live, custom=custom, instance=instance)
    with (
        access.reach(client, live, reader=reader, endpoint=endpoint, complain=_complain) as login,
        tempfile.TemporaryDirectory() as folder,
    ):
        trust = find_trust(client, live, Path(folder, "ca.crt"), reader=reader, endpoint=endpoint)
        named = login.engine is MYSQL and not client.local and access.reaches_services(client)  # see trust.py
        host = (endpoint or access.endpoint_name(live, reader=reader)) if named else login.host
        yield replace(login, host=host, database=database or login.database), trust


def _complain(reason: str) -> None:
    output.note(f"{output.program_name()}: {reason}")


def run_client(
    login: Login,
    trust: Trust | None,
    commands: Sequence[str],
    arguments: Sequence[str],
    *,
    script: Path | None = None,
    stop_on_error: bool = False,
    form: Format | None = None,
) -> None:
    """Run psql or mysql with the SQL `commands` and the user's `arguments`.

    The built-in client is used instead if that program is not installed, or an output format `form` is requested.
    """
    for name in ("PGSERVICE", "PGHOSTADDR"):  # libpq would prefer them to the login's host, and send the password there
        os.environ.pop(name, None)
    if script and is_file(script):  # a pipe can be read only once
        with script.open("rb") as file:
            if what := sql_files.explain_form(file.read(sql_files.HEAD_BYTES), login.engine):
                raise CommandError(f"{script} {what}")
    own = programs.CLIENTS[login.engine.name]
    path = None if form else programs.find_client(own)
    if path and login.engine is MYSQL:
        sql_programs.run_mysql(path, login, trust, commands, arguments, script=script)
    elif path:
        sql_programs.run_psql(path, login, trust, commands, arguments, script=script, stop_on_error=stop_on_error)
    elif arguments:
        reason = f"-o does not run {own.name}" if form else f"{own.name} is not installed (package {own.package})"
        raise CommandError(f"{reason}: leave out its arguments, and give the SQL with `borealis sql -c` or on stdin")
    else:
        from borealis_manage.cli import sql_client  # the drivers would slow the start of every command

        sql_client.run(login, trust, commands, script, form)


@on_kubernetes
def uri(
    target: Target,
    cluster: ClusterArgument = "",
    reader: ReaderOption = False,
    endpoint: EndpointOption = "",
    instance: InstanceOption = "",
    multi_host: MultiHostOption = False,
    proxy: Annotated[
        bool, typer.Option("--proxy", help="Use the proxy, which keeps clients connected during a switchover.")
    ] = False,
    verify: VerifyOption = False,
    forward: Annotated[
        bool, typer.Option("--forward", help="Keep a tunnel open on this machine until Ctrl-C.")
    ] = False,
    port: Annotated[int, typer.Option(min=0, max=65535, help="Local port of the tunnel. Default: a free one.")] = 0,
    form: OutputOption = None,
) -> None:
    """Print a connection URI, including the password.

    The host is the endpoint inside Kubernetes, or an address on this machine in local mode. With --forward, it is a
    tunnel that follows failovers.

    \b
    Examples:
      borealis uri shop --reader
      borealis uri shop --endpoint reports
      borealis uri shop --proxy
      borealis uri shop --multi-host --verify
      borealis uri shop --forward --port 5433 --verify
    """
    if port and not forward:
        raise typer.BadParameter("it is the port of a tunnel: add --forward", param_hint="--port")
    _allow_one(reader=reader, endpoint=endpoint, instance=instance, multi_host=multi_host, proxy=proxy)
    _allow_one(forward=forward, multi_host=multi_host)
    client = target.connect()
    live = clusters.select_cluster(client, client.namespace, cluster)
    authority = _choose_authority_file(live) if verify else None
    host = access.choose_proxy(live) if proxy else access.choose_endpoint(live, custom=endpoint, instance=instance)
    if multi_host:
        _print_uri(find_multi_host_uri(client, live, authority), {}, form)
    elif forward:
        _forward(client, live, authority, reader=reader, endpoint=host, port=port, form=form)
    else:
        _say_service(client, live, authority, reader=reader, endpoint=host, form=form)


def _say_service(
    client: ApiClient, live: Object, authority: Path | None, *, reader: bool, endpoint: str, form: Format | None
) -> None:
    login = access.find_login(client, live, reader=reader, endpoint=endpoint)
    named = login if client.local else replace(login, host=endpoint or access.endpoint_name(live, reader=reader))
    say_uri(client, live, named, authority, reader=reader, endpoint=endpoint, form=form)
    if clusters.is_secondary(live) and not reader and not endpoint:
        output.note(f"{live['metadata']['name']} is a secondary here, so this leads to no writer now: see --reader")
    if sys.stdout.isatty() and not access.reaches_services(client):
        output.note("this host is known inside Kubernetes; for this machine, add --forward")


def _forward(
    client: ApiClient,
    live: Object,
    authority: Path | None,
    *,
    reader: bool,
    endpoint: str,
    port: int,
    form: Format | None,
) -> None:
    way = access.reach(client, live, reader=reader, endpoint=endpoint, port=port, complain=_complain)
    with way as login, suppress(KeyboardInterrupt):
        say_uri(client, live, login, authority, reader=reader, endpoint=endpoint, form=form)
        direct = access.reaches_services(client)
        output.note(f"{'this machine needs no tunnel' if direct else 'forwarding'}; Ctrl-C ends this command")
        threading.Event().wait()


def _choose_authority_file(cluster: Object) -> Path:
    """Return a persistent path for the cluster's CA certificate, unique among clusters of the same name."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    metadata = cluster["metadata"]
    return cache / "borealis" / f"{metadata['name']}-{metadata['uid']}.crt"


def say_uri(
    client: ApiClient,
    cluster: Object,
    login: Login,
    authority: Path | None,
    *,
    reader: bool,
    endpoint: str = "",
    form: Format | None = None,
) -> None:
    """Print the URI of a login. If `authority` gives a path for the CA certificate, the URI verifies the server."""
    trust = find_trust(client, cluster, authority, reader=reader, endpoint=endpoint) if authority else None
    parts = {"host": login.host, "port": login.port, "username": login.user, "password": login.password}
    _print_uri(trust.uri(login) if trust else login.uri, {**parts, "dbname": login.database}, form)


def _print_uri(text: str, parts: Mapping[str, object], form: Format | None) -> None:
    if form:
        output.show({"uri": text, **parts}, form)
    else:
        output.pass_on(f"{text}\n")
