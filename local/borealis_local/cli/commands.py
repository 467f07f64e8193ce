"""The commands of `borealis local` that start, stop and show a local cluster."""

import os
import re
import shlex
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Any

import typer
from borealis_engine.contract.engines import DEFAULT_ENGINE, ENGINES, EngineProfile
from borealis_engine.contract.quantities import parse_bytes
from borealis_engine.service.paths import exists
from borealis_manage.cli import output
from borealis_manage.cli.options import StateOption, TimeoutOption, UnaskedYesOption
from borealis_manage.errors import CommandError, RequestFailed
from borealis_manage.kube.client import ApiClient, Kind
from borealis_manage.kube.contexts import ENV_STATE
from borealis_manage.operations import access, clusters, problems
from borealis_manage.progress import Progress

from borealis_local.cli import assets, background
from borealis_local.cli.manifests import Manifest, read_manifests
from borealis_local.connection import connect_to, state_of
from borealis_local.engines import choose_engine, explain_unbuilt, require_engine
from borealis_local.machinery.resources import value_at
from borealis_local.node.disks import choose_file_system, explain_unenforced
from borealis_local.state import State, default_directory, read_identity

READY_S = 180.0
POLL_S = 0.3
MATERIALIZER_S = 60.0  # seconds to wait for it: it serves no clients, and may have much WAL to replay
SHOWN = ("DBCluster", "DBInstance", "Snapshot", "Backtrack", "Database", "DatabaseRole", "Pod", "Service", "Node")
NO_TEXT = re.compile(r'must be of type (integer,)?string: "(integer|number|boolean)"')  # in the server's refusal
ClusterOption = Annotated[
    str, typer.Option("--cluster", "-c", help="Name of the DBCluster. Required if there are several.")
]
FilesOption = Annotated[
    list[Path] | None,
    typer.Option("--file", "-f", help="File, folder or - to apply instead of examples/quickstart.yaml."),
]
EngineOption = Annotated[
    str,
    typer.Option(
        metavar="NAME",
        help="Engine of the first cluster: postgresql or mysql. Default: the first one that is installed.",
    ),
]


def up(
    state: StateOption = None,
    file: FilesOption = None,
    engine: EngineOption = "",
    empty: Annotated[bool, typer.Option("--empty", help="Apply only the CRDs and admission policies.")] = False,
    wait: Annotated[bool, typer.Option("--wait/--no-wait", help="Wait until the clusters are available.")] = True,
    timeout: TimeoutOption = READY_S,
    operator: Annotated[bool, typer.Option("--operator/--no-operator", help="Run the operator.")] = True,
) -> None:
    """Start local mode and a first cluster.

    Existing objects are not changed.

    \b
    Examples:
      borealis local up
      borealis local up --engine mysql
      borealis local up --file my-cluster.yaml
      borealis local up --empty --state /tmp/try
    """
    where = state_of(state)
    asked = _parse_engine(engine, with_example=not file and not empty)
    manifests = read_manifests(file or [])
    original = _find_original(where)
    with output.progress(f"starting on {where.root}") as progress:
        client = background.start(where, operator=operator)
        if original:
            output.note(f"this is a copy of {original}: it has new addresses, and its clusters no spec.backup")
        if unbuilt := explain_unbuilt():
            output.note(unbuilt)
        apply_crds(client)
        if not file and not empty:
            manifests += _choose_example(client, asked)
        for manifest in manifests:
            if operator:
                _require_programs(manifest)
            apply_manifest(client, manifest)
        if wait and operator:
            _await_clusters(client, progress, timeout)
    _say_how_to_connect(client, where)


def _parse_engine(name: str, *, with_example: bool) -> EngineProfile | None:
    if name and name not in ENGINES:
        raise typer.BadParameter(f"use one of {', '.join(ENGINES)}", param_hint="--engine")
    if name and not with_example:
        raise typer.BadParameter("it chooses an example: leave out --file and --empty", param_hint="--engine")
    return ENGINES.get(name)


def _choose_example(client: ApiClient, engine: EngineProfile | None) -> list[Manifest]:
    """Return the example cluster's manifests, unless a cluster of `engine` (any engine, if None) already exists."""
    if any(engine in (None, clusters.engine_of(each)) for each in client.items(f"{clusters.GROUP}/dbclusters")):
        return []
    return read_manifests([assets.directory("examples") / assets.FIRST_CLUSTERS[engine or choose_engine(os.environ)]])


def _require_programs(manifest: Manifest) -> None:
    """Raise CommandError with the remedy for a DBCluster whose engine this machine lacks."""
    spec = manifest.object.get("spec")
    if manifest.object["kind"] == "DBCluster" and isinstance(spec, dict):
        engine = ENGINES.get(str(spec.get("engine") or DEFAULT_ENGINE.name))  # the API server refuses other names
        if engine:
            require_engine(os.environ, engine)


def _find_original(state: State) -> Path | None:
    if read_identity(state) is None:
        return None
    from borealis_local.relocation import find_original  # it imports the API server, which slows a start

    return find_original(state)


def _warn_of_unenforced_disk(obj: Mapping[str, Any]) -> None:
    size = value_at(obj, "spec.instance.scratch.size")
    if obj["kind"] != "DBCluster" or not isinstance(size, str):
        return
    with suppress(ValueError):  # the operator reports an invalid size
        if choose_file_system(parse_bytes(size.replace(" ", "").removesuffix("B"))) is None:
            output.note(explain_unenforced(f"spec.instance.scratch.size of {obj['metadata']['name']}"))


def apply_crds(client: ApiClient) -> None:
    """Apply the CRDs and admission policies that ship with Borealis."""
    for name in ("crds", "policies"):
        for document in assets.documents(assets.directory(name)):
            client.apply(document, client.namespace)


def apply_manifest(client: ApiClient, manifest: Manifest) -> str:
    """Apply a user's object, and return its name as `kind/name`. If it is rejected, the error has file and line."""
    obj = manifest.object
    metadata = manifest.object["metadata"]
    kind = client.find_kind_of(obj)
    if kind is None:
        raise manifest.blame(f'no matches for kind "{obj["kind"]}" in version "{obj["apiVersion"]}"', "kind")
    output.note(client.locate(f"applying {kind.kind} {metadata['name']}", metadata.get("namespace"), kind))
    try:
        client.apply(obj, client.namespace)
    except RequestFailed as error:
        remedy = "; put the value in quotes" if NO_TEXT.search(str(error)) else ""
        raise manifest.blame(f"{error}{remedy}", *error.path) from error
    _warn_of_unenforced_disk(obj)
    return f"{kind.kind.lower()}/{metadata['name']}"


def _await_clusters(client: ApiClient, progress: Progress, timeout: float) -> None:
    from borealis_manage.operations.sql.endpoints import is_usable  # the drivers would slow the start of every command

    began = time.monotonic()
    deadline = began + timeout
    while True:
        needs_materializer = time.monotonic() - began < MATERIALIZER_S
        listed = client.items(f"{clusters.GROUP}/dbclusters")
        found = [c for c in listed if not clusters.is_deleted(c) and not clusters.is_stopped(c)]
        unready = [c for c in found if not is_usable(client, c, needs_materializer=needs_materializer)]
        if found:
            progress("; ".join(f"{c['metadata']['name']}: {clusters.progress(c)}" for c in unready or found))
        if not unready:
            return
        if time.monotonic() > deadline:
            names = ", ".join(f"{c['metadata']['name']} ({clusters.progress(c)})" for c in unready)
            words = [f"\n  {line}" for c in unready for line in problems.condition_problems(c)]
            raise CommandError(
                f"not available after {timeout:.0f} s: {names}; see `borealis local status`{''.join(words)}"
            )
        time.sleep(POLL_S)


def _say_how_to_connect(client: ApiClient, state: State) -> None:
    default = default_directory({**os.environ, ENV_STATE: ""}, root=os.geteuid() == 0)
    hint = "" if state.root == default else f" --state {shlex.quote(str(state.root))}"
    for cluster in client.items(f"{clusters.GROUP}/dbclusters"):
        if clusters.is_deleted(cluster):
            output.say(f"{cluster['metadata']['name']} is being deleted: `borealis local status{hint}` says more")
            continue
        if clusters.is_stopped(cluster):
            name = cluster["metadata"]["name"]
            output.say(f"{name} has spec.stopped: `borealis start {name}{hint}` starts it")
            continue
        try:
            writer = access.find_login(client, cluster, reader=False)
            reader = access.find_login(client, cluster, reader=True)
        except CommandError as error:
            output.say(output.word(error))
            continue
        output.say(f"{cluster['metadata']['name']} is {(cluster.get('status') or {}).get('status', 'new')}")
        if clusters.is_secondary(cluster):
            output.say(f"  readers  {reader.host}:{reader.port}   it is a secondary, and has no writer")
            continue
        output.say(f"  writer  {writer.host}:{writer.port}   readers  {reader.host}:{reader.port}")
        word = "psql" if writer.engine is DEFAULT_ENGINE else "sql"
        output.say(f"  borealis local {word + hint:{len(hint) + 16}}SQL as {writer.user}; --reader for a reader")
        output.say(f"  borealis local uri{hint}             the same as a URI, password included")
        output.say(f"  borealis local kill writer{hint}     then watch it fail over")
    output.say(f"  export KUBECONFIG={shlex.quote(str(state.kubeconfig))}   for kubectl")


def down(
    state: StateOption = None,
    purge: Annotated[bool, typer.Option("--purge", help="Delete all data too.")] = False,
    yes: UnaskedYesOption = False,
) -> None:
    """Stop everything and keep the data.

    The next `up` brings the same databases back.

    \b
    Examples:
      borealis local down
      borealis local down --purge
    """
    where = state_of(state)
    with output.progress(f"stopping {where.root}"):
        stopped = background.stop(where)
    outcome = "stopped" if stopped else "was not up"
    if not purge:
        output.say(f"{outcome}; data is kept in {where.root}")
    elif left := _purge(where):
        output.say(f"{outcome}; the data is deleted, but not what Borealis did not make, nor what links lead to:")
        output.say("\n".join(f"  {path}" for path in left))
    else:
        output.say(f"{outcome}; all data is deleted")


def _purge(state: State) -> list[Path]:
    from borealis_local.cli.purge import purge  # it imports the API server, which slows a start

    return purge(state)


def status(state: StateOption = None) -> None:
    """Show all clusters and their problems.

    The tables list DBClusters, instances, pods, services, simulated nodes and storage nodes.

    \b
    Examples:
      borealis local status
    """
    client = connect_to(state_of(state))
    found = [k for k in client.kinds() if k.kind in SHOWN]
    for kind in sorted(found, key=lambda k: SHOWN.index(k.kind)):
        accept = "application/json;as=Table;v=v1;g=meta.k8s.io"
        table = client.request("GET", kind.path(""), accept=accept)
        if table["rows"]:
            output.say(f"{kind.kind}s")
            output.show_table(table, wide=kind.kind == "Pod")
            output.say("")
    _say_storage(client, [k for k in found if k.kind == "DBCluster"])
    _print_problems(client, [k for k in found if k.kind in problems.KINDS])


def _say_storage(client: ApiClient, kinds: Sequence[Kind]) -> None:
    rows = [row for k in kinds for cluster in client.items(k.path("")) for row in problems.storage_rows(cluster)]
    if rows:
        output.say("Storage nodes")
        output.show_columns([field.upper() for field in problems.STORAGE_FIELDS], rows)
        output.say("")


def _print_problems(client: ApiClient, kinds: Sequence[Kind]) -> None:
    objects = [{**item, "kind": k.kind} for k in kinds for item in client.items(k.path(""))]
    lines = [line for obj in objects for line in problems.object_problems(obj)]
    for line in ["Not as it should be", *(f"  {line}" for line in lines)] if lines else []:
        output.say(line)


def kubeconfig(state: StateOption = None) -> None:
    """Print the path of the kubeconfig, for kubectl.

    \b
    Examples:
      export KUBECONFIG=$(borealis local kubeconfig)
    """
    where = state_of(state)
    if not exists(where.kubeconfig):
        raise CommandError("there is no kubeconfig yet: start with `borealis local up`")
    if original := _find_original(where):
        raise CommandError(f"the kubeconfig of this copy still leads to {original}: run `borealis local up` first")
    output.say(str(where.kubeconfig))
