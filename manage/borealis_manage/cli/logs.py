"""`borealis logs`: prints the merged logs of a cluster's pods, or the logs exported to its object store."""

import json
from datetime import UTC, datetime, timedelta
from typing import Annotated, Final

import typer
from borealis_engine.contract.audit import LogName
from borealis_engine.contract.text import escape

from borealis_manage.cli import output
from borealis_manage.cli.options import ClusterArgument, Format, OutputOption, Target, on_kubernetes
from borealis_manage.cli.records import print_records
from borealis_manage.errors import CommandError
from borealis_manage.operations import clusters, times
from borealis_manage.operations.logs import GROUPS, NOISE, LogLine, LogRange, find_sources, follow_logs, read_logs

COLOURS: Final = {"warning": "yellow", "error": "red", "critical": "red"}
TRACES: Final = ("trace", "traceback")  # the field in the engine's lines, and in the operator's
IMPLIED: Final = ("time", "level", "message", "cluster", "logger", *TRACES)


def parse_since(text: str) -> datetime:
    """Parse the value of `--since`, which is either a duration before now or an absolute time."""
    now = datetime.now(UTC)
    try:
        seconds = times.parse_duration(text)
        return (
            times.parse_time(text, now) if seconds is None else now - timedelta(seconds=min(seconds, now.timestamp()))
        )
    except CommandError as error:
        raise typer.BadParameter(str(error)) from error


SinceOption = Annotated[
    datetime | None,
    typer.Option(
        parser=parse_since, metavar="WHEN", help="Show only lines since this time: 10m, 2h or 2026-03-01T14:30:00Z."
    ),
]
TailOption = Annotated[
    int, typer.Option(min=-1, metavar="LINES", help="Number of lines to show from the end of each log; -1 for all.")
]
AuditOption = Annotated[
    bool, typer.Option("--audit", help="Read the audit log of all instances from the object store.")
]
ExportedOption = Annotated[bool, typer.Option("--exported", help="Read the exported server log from the object store.")]
UserOption = Annotated[
    str, typer.Option(metavar="ROLE", help="Show only the records of this role or identity, and gaps.")
]
UrlOption = Annotated[
    str, typer.Option(help="URL of the object store. Default: the cluster's spec.logStore or spec.backup.")
]
SecretOption = Annotated[
    str,
    typer.Option(
        help="Secret with the credentials of the object store. Default: the cluster's, or with --url the environment."
    ),
]
UidOption = Annotated[
    str, typer.Option(help="The uid of the cluster, if several had that name. Default: the existing one.")
]
KmsSecretOption = Annotated[str, typer.Option(help="Secret with the KMS's settings. Default: spec.kmsSecret.")]


def _complete_groups(incomplete: str) -> list[str]:
    return [name for name in GROUPS if name.startswith(incomplete)]


WhichArgument = Annotated[
    str,
    typer.Argument(
        metavar="WHICH",
        help=f"One of {', '.join(GROUPS)}, or a name such as instance-2 or storage-0.",
        autocompletion=_complete_groups,
    ),
]


@on_kubernetes
def logs(
    target: Target,
    cluster: ClusterArgument = "",
    which: WhichArgument = "writer",
    follow: Annotated[
        bool, typer.Option("--follow", "-f", help="Keep printing new lines, even across a failover.")
    ] = False,
    since: SinceOption = None,
    tail: TailOption = -1,
    previous: Annotated[
        bool, typer.Option("--previous", "-p", help="Show the log from before the last container restart.")
    ] = False,
    audit: AuditOption = False,
    exported: ExportedOption = False,
    user: UserOption = "",
    url: UrlOption = "",
    secret: SecretOption = "",
    uid: UidOption = "",
    kms_secret: KmsSecretOption = "",
    form: OutputOption = None,
) -> None:
    """Print the log of the writer or of other pods, or the audit log.

    Several logs are merged in time order. Times are in UTC. With -o json, each line is an object with all fields that
    the pod wrote.

    \b
    Examples:
      borealis logs shop
      borealis logs shop --follow --tail 10
      borealis logs shop storage-0 --previous
      borealis logs shop all --since 5m
      borealis logs shop --audit --since 1h --user app
      borealis logs gone --audit --url s3://my-bucket/backups --secret store
    """
    asked = {"user": user, "url": url, "secret": secret, "uid": uid, "kms_secret": kms_secret}
    wanted = LogRange(since=since, tail=None if tail < 0 else tail, previous=previous)
    if audit or exported:
        _check_stored(which, both=audit and exported, of_pods=follow or previous)
        print_records(target, cluster, LogName.AUDIT if audit else LogName.SERVER, wanted, form, **asked)
    elif option := next((name.replace("_", "-") for name, value in asked.items() if value), ""):
        raise typer.BadParameter("it is for the object store: add --audit or --exported", param_hint=f"--{option}")
    else:
        _print_pods(target, cluster, which, wanted, form, follow=follow)


def _check_stored(which: str, *, both: bool, of_pods: bool) -> None:
    """Reject the options that do not apply to logs in the object store.

    `which` is the user's selection of pods. `both` means that --audit and --exported were both given, and `of_pods`
    that --follow or --previous was.
    """
    if both:
        raise typer.BadParameter("leave out --audit or --exported: they are two logs")
    if of_pods:
        raise typer.BadParameter("--follow and --previous are for the logs of pods, which have the audit records too")
    if which not in ("writer", "instances", "all"):
        raise typer.BadParameter("the object store has one log for all instances: leave it out", param_hint="WHICH")


def _print_pods(
    target: Target, cluster: str, which: str, wanted: LogRange, form: Format | None, *, follow: bool
) -> None:
    previous = wanted.previous
    if follow and previous:
        raise typer.BadParameter(
            "the log of a previous container gets no new lines: leave out --follow", param_hint="--previous"
        )
    client = target.connect()
    live = clusters.select_cluster(client, client.namespace, cluster)
    if follow:
        lines = follow_logs(client, live, which, wanted, output.note)
    else:
        sources = [each for each in find_sources(client, live, which, output.note) if each.restarted or not previous]
        if not sources:
            raise CommandError(
                f"no container of {which} has restarted, so there is no log from before: drop --previous"
            )
        lines = read_logs(client, sources, wanted, output.note)
    for line in lines:
        _print_line(line, live["metadata"]["name"], form)


def _print_line(line: LogLine, cluster: str, form: Format | None) -> None:
    if form is None:
        typer.echo(render_line(line, cluster), color=output.out.is_terminal and not output.out.no_color)
        return
    entry = line.entry or {"time": line.time.isoformat(), "node": line.source, "message": line.text}
    if form is Format.JSON:
        typer.echo(json.dumps(entry))
    else:
        output.show([entry], form)


def render_line(line: LogLine, cluster: str) -> str:
    """Return a line with time, pod, level, message and fields, in colour. Further lines of a message are indented."""
    pod = typer.style(line.source.removeprefix(f"{cluster}-"), fg="cyan")
    if (entry := line.entry) is None:
        return f"{pod} {escape(line.text)}"
    stamp = typer.style(line.time.astimezone(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z"), dim=True)
    level = escape(str(entry.get("level", "info")))
    label = "" if level == "info" else typer.style(f"{level.upper()} ", fg=COLOURS.get(level), bold=True)
    shown = {name: value for name, value in entry.items() if name not in IMPLIED and value not in (line.source, "")}
    fields = "".join(f" {name}={value}" for name, value in shown.items())
    text = "\n".join([NOISE.sub("", entry["message"]), *(str(entry[name]) for name in TRACES if name in entry)])
    first, *rest = escape(text).split("\n")
    head = f"{stamp} {pod} {label}{first}" + (typer.style(f" {escape(fields)}", dim=True) if fields else "")
    return "\n    ".join([head, *rest])
