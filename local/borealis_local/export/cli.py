"""`borealis export`: write a backup as a plain data directory."""

import shlex
from dataclasses import replace
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from typing import Annotated, Any, Final

import typer
from borealis_engine.offsite.export.procedure import PASSWORD_FILE, Exported
from borealis_engine.volume.core.point import Point
from borealis_manage.cli import output
from borealis_manage.cli.backup import BackedUpArgument, BackupKmsSecretOption, SecretOption, UidOption, UrlOption
from borealis_manage.cli.options import OutputOption, Target, TimeoutOption, on_kubernetes
from borealis_manage.operations import backups
from borealis_manage.operations.export import source
from borealis_manage.operations.export.keys import ExportKey, unwrap_keys
from borealis_manage.operations.times import parse_point, render_time

from borealis_local.export import running
from borealis_local.export.messages import rewording

OF_SECONDARY: Final = (
    "this is the backup of a secondary region, which lacks any commits before {} that had not arrived from the primary"
)


@on_kubernetes
def export(
    target: Target,
    cluster: BackedUpArgument,
    directory: Annotated[Path, typer.Argument(metavar="DIRECTORY", help="A new or empty directory on this machine.")],
    to: Annotated[
        str, typer.Option(help="A time (2026-03-01T14:30:00Z, -5m) or an LSN. Default: the last commit.")
    ] = "",
    snapshot: Annotated[str, typer.Option(metavar="NAME", help="Export this Snapshot from the backup.")] = "",
    uid: UidOption = "",
    url: UrlOption = "",
    secret: SecretOption = "",
    key_file: Annotated[
        Path | None, typer.Option(metavar="FILE", help="File with the 32 bytes of the backup's secret:// key.")
    ] = None,
    kms_key_id: Annotated[
        str,
        typer.Option(metavar="KEY", help="Use this key, such as a replica in another region. Default: the backup's."),
    ] = "",
    kms_secret: BackupKmsSecretOption = "",
    encrypted: Annotated[
        bool, typer.Option("--require-encrypted", help="Refuse a backup that is not encrypted.")
    ] = False,
    superuser: Annotated[
        str, typer.Option(metavar="NAME", help="Name of the superuser. Default: postgres or root, if that is free.")
    ] = "",
    allows_older: Annotated[
        bool, typer.Option("--allow-older-server", help="Accept an earlier minor release than the cluster has run.")
    ] = False,
    timeout: TimeoutOption = 600.0,
    form: OutputOption = None,
) -> None:
    """Write a backup as a plain data directory, which the stock PostgreSQL or MySQL starts.

    With --url, the command needs neither Kubernetes nor the cluster. It needs Linux, and the server programs of the
    backup's major version. After an interruption, the same command continues.

    \b
    Examples:
      borealis export shop /srv/shop
      borealis export shop /srv/shop --snapshot before-the-change
      borealis export shop /srv/shop --url s3://my-bucket/backups --key-file shop.key --to -5m
    """
    if to and snapshot:
        raise typer.BadParameter("it excludes --to", param_hint="--snapshot")
    if superuser and not (superuser.isascii() and superuser.isidentifier() and len(superuser) <= 32):
        raise typer.BadParameter("use at most 32 letters, digits and underscores", param_hint="--superuser")
    if superuser.lower().startswith("pg_") or superuser in ("public", "none"):
        raise typer.BadParameter(f"the name {superuser} is reserved", param_hint="--superuser")
    point = Point.parse(*parse_point(to, datetime.now(UTC)).values()) if to else Point()
    running.require_destination(directory)
    connect = cache(target.connect)
    store = backups.find_store(connect, cluster, url, secret)
    key = ExportKey(file=key_file, key_id=kms_key_id, secret=kms_secret, encrypted=encrypted)
    with rewording(), output.progress(f"reading the backups of {cluster}", aside=True) as progress:
        if snapshot:
            point, uid = source.find_snapshot(store, cluster, snapshot, uid)
        elif store.uid and uid in ("", store.uid) and point.lsn is None:
            source.await_backup(connect, cluster, point, progress, timeout)
        found = source.find_source(store, cluster, point, uid)
        unchecked = running.check_machine(found, allows_older=allows_older)
        keys = unwrap_keys(connect, store, found, key)
        try:
            done = running.run_export(
                store, cluster, found, directory, keys=keys, superuser=superuser, progress=progress
            )
        except KeyboardInterrupt:
            output.note(running.CONTINUES)
            raise
    warnings = [*unchecked, *done.stock.warnings]
    if found.is_secondary and done.complete_until:
        warnings.append(OF_SECONDARY.format(_render_completion(done)))
        done = replace(done, complete_until=0.0)
    for warning in warnings:
        output.note(f"warning: {warning}")
    if form:
        output.show(_to_json(done, directory.resolve(), warnings), form)
    else:
        _say_exported(done, cluster, directory.resolve())


def _render_completion(done: Exported) -> str:
    return render_time(datetime.fromtimestamp(done.complete_until, UTC)) if done.complete_until else ""


def _to_json(done: Exported, directory: Path, warnings: list[str]) -> dict[str, Any]:
    time = _render_completion(done)
    return {
        "directory": str(directory),
        "uid": done.uid,
        "lsn": done.lsn,
        **({"time": time} if time else {}),
        "superuser": done.stock.superuser,
        "passwordFile": str(directory / PASSWORD_FILE),
        "accountsWithoutPassword": [*done.stock.without_password],
        "extensions": [*done.stock.extensions],
        "warnings": warnings,
        "start": [*done.start],
    }


def _say_exported(done: Exported, cluster: str, directory: Path) -> None:
    stock = done.stock
    output.say(f"{directory} has all commits of {cluster} up to {_render_completion(done) or done.lsn}")
    output.say(f"  the superuser is {stock.superuser}, and its password is in {directory / PASSWORD_FILE}")
    if stock.without_password:
        accounts = ", ".join(stock.without_password)
        output.say(f"  these accounts have no password, and cannot use IAM logins here: {accounts}")
    if stock.extensions:
        output.say(f"  the server needs these extensions: {', '.join(stock.extensions)}")
    output.say("  the cluster's spec.parameters and its certificate are not in a backup, so set them again")
    output.say("Start the server with:")
    output.pass_on(f"{shlex.join(done.start)}\n")
