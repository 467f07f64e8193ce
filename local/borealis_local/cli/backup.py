"""`borealis backup`: list, verify and restore the backups in an object store.

The commands import the engine's backup code when they run, because it would slow the start of all other commands.
"""

import asyncio
import base64
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Annotated, Final

import typer

from borealis_local.cli import clusters, creation, output
from borealis_local.cli.client import ApiClient, Object
from borealis_local.cli.commands import NamespaceOption, StateOption
from borealis_local.cli.connection import ContextOption, connect
from borealis_local.cli.times import parse_time, render_time
from borealis_local.errors import CommandError

INHERITED: Final = ("databaseName", "storage", "instance", "parameters", "allowedClients")  # fields of the spec
BackedUpArgument = Annotated[str, typer.Argument(metavar="CLUSTER", help="The DBCluster that was backed up.")]
UrlOption = Annotated[str, typer.Option(help="Where the backups are. Default: spec.backup.url of the cluster.")]
SecretOption = Annotated[
    str, typer.Option(help="Secret with the store's keys. Default: the cluster's, or with --url the environment.")
]
app = typer.Typer(help="List, verify and restore backups.", no_args_is_help=True, rich_markup_mode=None)


@dataclass(frozen=True, slots=True, kw_only=True)
class StoreAccess:
    """Where backups are, and how to read them."""

    url: str
    secret: str  # name; empty if there is none
    keys: Path  # a folder with the Secret's keys, as a pod has it
    spec: Object = field(repr=False)  # of the DBCluster that names the store; empty if the user does


@app.command()
def ls(
    cluster: BackedUpArgument = "",
    url: UrlOption = "",
    secret: SecretOption = "",
    namespace: NamespaceOption = "default",
    state: StateOption = None,
    context: ContextOption = "",
) -> None:
    """List backups, and from when to when each can be restored.

    \b
    Examples:
      borealis backup ls shop
      borealis backup ls --url s3://my-bucket/backups
    """
    from borealis_engine.main.backup_commands import list_backups, run_on_store

    with output.errors_to_stderr(), _access(partial(connect, state, context), namespace, cluster, url, secret) as store:
        raise typer.Exit(asyncio.run(run_on_store(partial(list_backups, only=cluster), store.url, store.keys)))


@app.command()
def verify(
    cluster: BackedUpArgument,
    url: UrlOption = "",
    secret: SecretOption = "",
    namespace: NamespaceOption = "default",
    state: StateOption = None,
    context: ContextOption = "",
) -> None:
    """Read all that a restore needs, and check the digests.

    \b
    Examples:
      borealis backup verify shop
    """
    from borealis_engine.main.backup_commands import run_on_store, verify_backup

    with output.errors_to_stderr(), _access(partial(connect, state, context), namespace, cluster, url, secret) as store:
        raise typer.Exit(asyncio.run(run_on_store(partial(verify_backup, cluster=cluster), store.url, store.keys)))


@app.command()
def restore(
    cluster: BackedUpArgument,
    name: Annotated[str, typer.Argument(metavar="NEW", help="The DBCluster to make.")],
    to: Annotated[str, typer.Option(help="RFC 3339, or how long ago, as -5m. Default: the last commit.")] = "",
    url: UrlOption = "",
    secret: SecretOption = "",
    database: Annotated[str, typer.Option(help="spec.databaseName: the database that the new Secret names.")] = "",
    timeout: Annotated[float, typer.Option(help="Seconds to wait.")] = 3600.0,
    namespace: NamespaceOption = "default",
    state: StateOption = None,
    context: ContextOption = "",
) -> None:
    """Make a new cluster from a backup, and wait until it is ready.

    \b
    Examples:
      borealis backup restore shop shop-before --to -5m
      borealis backup restore shop shop --url s3://my-bucket/backups --secret store
    """
    with output.errors_to_stderr():
        client, moment = connect(state, context), parse_time(to, datetime.now(UTC)) if to else None
        with _access(lambda: client, namespace, cluster, url, secret) as store:
            spec = asyncio.run(_plan_spec(store, cluster, moment)) | ({"databaseName": database} if database else {})
        if client.find(clusters.cluster_path(namespace, name)) is not None:
            raise CommandError(f"DBCluster {name} exists in {client.place}: a restore needs a new name")
        point = render_time(moment) if moment else "its last commit"
        with output.progress(f"restoring {cluster} as of {point} in {client.place}") as shown:
            creation.create_cluster(client, namespace, name, spec)
            status = creation.await_cluster(client, namespace, name, shown.update, timeout)["status"]
        output.say(f"{name} is ready at {status['endpoint']}, with {cluster} as of {point}")
        output.say(f"  the new password of {spec['masterUsername']} is in Secret {status['masterUserSecret']['name']}")
        output.say(f"  it reads pages from {store.url} until its status.source.state is independent")
        output.say("  it has no backup of its own until you set spec.backup")


@contextmanager
def _access(
    client: Callable[[], ApiClient], namespace: str, cluster: str, url: str, secret: str
) -> Iterator[StoreAccess]:
    """Yield the store that the options name. A URL without a Secret needs no Kubernetes."""
    spec = {} if url else _find_spec(client(), namespace, cluster)
    secret = secret or spec.get("backup", {}).get("secret", {}).get("name", "")
    found = client().find(f"/api/v1/namespaces/{namespace}/secrets/{secret}") if secret else {}
    if found is None:
        raise CommandError(f'there is no Secret "{secret}" in namespace {namespace}: make it, or give --secret')
    with tempfile.TemporaryDirectory() as folder:
        for key, value in found.get("data", {}).items():
            Path(folder, Path(key).name).write_bytes(base64.b64decode(value))
        yield StoreAccess(url=url or spec["backup"]["url"], secret=secret, keys=Path(folder), spec=spec)


def _find_spec(client: ApiClient, namespace: str, cluster: str) -> Object:
    if not cluster or "/" in cluster:
        raise CommandError("name a DBCluster, or the place of the backups with --url")
    found = client.find(clusters.cluster_path(namespace, cluster))
    if found is None or "backup" not in found["spec"]:
        raise CommandError(
            f'there is no DBCluster "{cluster}" with spec.backup in namespace {namespace} of {client.place}: '
            "name the place of its backup with --url"
        )
    return dict(found["spec"])


async def _plan_spec(store: StoreAccess, cluster: str, moment: datetime | None) -> Object:
    """Return the spec of the new cluster. Its source has a uid, because several clusters may have had the name."""
    from borealis_engine.backup.contents import find_backups
    from borealis_engine.backup.object_store import ObjectStore, StoreFailed
    from borealis_engine.backup.origin import choose_backup
    from borealis_engine.client.errors import ImageNotMade
    from borealis_engine.postgres.origin import Point
    from borealis_engine.proto.backup import ObjectMalformed

    try:
        backups = await find_backups(ObjectStore(store.url, store.keys), cluster)
        if not backups:
            raise CommandError(f'{store.url} has no backup of a cluster "{cluster}": see `borealis backup ls`')
        contents, _ = await choose_backup(backups, Point(time=moment))
        about = await contents.about()
    except (StoreFailed, ObjectMalformed) as error:
        raise CommandError(str(error)) from error
    except ImageNotMade as error:
        raise CommandError(f"{error}. --to sets spec.source.time") from error
    secret = {"secret": {"name": store.secret}} if store.secret else {}
    place = {"url": store.url, "cluster": cluster, "uid": about.uid, **secret}
    return {
        **{key: store.spec[key] for key in INHERITED if key in store.spec},
        "engineVersion": str(about.major),
        "masterUsername": about.master_username,
        "source": {"backup": place, **({"time": render_time(moment)} if moment else {})},
    }
