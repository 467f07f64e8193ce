"""Adapts a state directory that was moved or copied to its new location.

API objects contain paths and IP addresses. They are rewritten before anything runs, so that a copy never reaches the
original's files or processes. Each step can be repeated after a crash.
"""

import json
import re
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Final

from borealis_engine.contract.names import ENV_BACKUP
from borealis_engine.contract.volume import VolumeConfig
from borealis_engine.service.paths import exists
from borealis_manage.errors import CommandError

from borealis_local.control.provisioner import PODS, PROVISIONER, VOLUMES
from borealis_local.control.proxy import SERVICES
from borealis_local.machinery.resources import Group, value_at
from borealis_local.server.store import Key, Object, Store
from borealis_local.state import State, is_same, read_identity

CLUSTERS = Group("borealis.dev", "dbclusters")
CONFIG_MAPS = Group("", "configmaps")
ADDRESS_FIELDS: Final = {PODS: "status.podIP", SERVICES: "spec.clusterIP"}


def open_store(state: State) -> Store:
    """Open a state directory's API object store. If the file is damaged, leave it and raise CommandError."""
    try:
        return Store(state.database)
    except (sqlite3.DatabaseError, ValueError) as error:
        if isinstance(error, sqlite3.OperationalError):  # the file is sound: its disk may be full
            raise CommandError(f"cannot open {state.database} ({error}): check its disk for free space") from error
        raise CommandError(
            f"{state.database} is damaged ({error}): put back a copy of it, or give the state up with "
            f"`borealis local down --purge`. The databases' disks in {state.volumes} are untouched"
        ) from error


def find_original(state: State) -> Path | None:
    """If this state directory is a copy that was never started, return the original's path; otherwise None.

    A directory at a new path may have been moved or copied. It counts as copied if the original still exists, or if its
    inode has changed on the same file system, which a move would not cause.
    """
    identity = read_identity(state)
    if identity is None:
        return None
    roots = [Path(identity.root)] if identity.root else []
    if not roots and exists(state.database):
        with closing(open_store(state)) as store:
            roots = [path.parent.parent for _, path in list_volumes(store)]
    found = state.root.stat()
    remade = found.st_dev == identity.device and found.st_ino != identity.inode
    elsewhere = (root for root in roots if not is_same(root, state.root))
    return next((root for root in elsewhere if remade or _has_token(root, identity.token)), None)


def _has_token(root: Path, token: str) -> bool:
    try:
        identity = read_identity(State(root=root))
    except CommandError:
        return True  # another user's state, which may well be the original
    return identity is not None and identity.token == token


def list_volumes(store: Store) -> Iterator[tuple[Object, Path]]:
    """Yield each PersistentVolume that local mode has provisioned, with the path of its directory."""
    for volume in store.list(VOLUMES):
        if (volume["metadata"].get("annotations") or {}).get("pv.kubernetes.io/provisioned-by") == PROVISIONER:
            yield volume, Path(volume["spec"]["hostPath"]["path"])


def leave_original(state: State, store: Store, original: Path) -> None:
    """Detach a copied state directory from its original, by disabling the backups of its clusters.

    A copied DBCluster has the same uid, so it would write into the original's backup. Raise CommandError if a symlink
    makes both directories share files.
    """
    parts = (*state.folders, *state.volumes.iterdir())
    if shared := [path for path in parts if is_same(original / path.relative_to(state.root), path)]:
        raise CommandError(f"{shared[0]} is a link to data of {original}: copy that with `cp -aL`")
    for key, obj in list(store.all_objects()):
        if key.group == CLUSTERS and "backup" in obj["spec"]:
            spec = {field: value for field, value in obj["spec"].items() if field != "backup"}
            metadata = {**obj["metadata"], "generation": obj["metadata"]["generation"] + 1}
            store.put(key, {**obj, "metadata": metadata, "spec": spec})
        elif key.group == PODS and _makes_backups(obj):
            store.delete(key)


def _makes_backups(pod: Object) -> bool:
    return any(each["name"] == ENV_BACKUP for part in pod["spec"]["containers"] for each in part.get("env", ()))


def update_places(state: State, store: Store, network: int) -> None:
    """Rewrite the paths and IP addresses in all API objects to match this state directory and its network."""
    for volume, path in list_volumes(store):
        if path.parent != state.volumes:
            spec = {**volume["spec"], "hostPath": {"path": str(state.volumes / path.name)}}
            store.put(Key(VOLUMES, "", volume["metadata"]["name"]), {**volume, "spec": spec})
    addresses = (value_at(obj, field) for group, field in ADDRESS_FIELDS.items() for obj in store.list(group))
    former = {found[1] for each in addresses if (found := re.match(r"127\.(\d+)\.", each or ""))} - {"0", str(network)}
    if not former:
        return
    pattern = re.compile(rf"\b127\.(?:{'|'.join(former)})(?=\.\d+\.\d+\b)")
    # Pods and Services come last, because they show what is left to do
    for key, obj in sorted(store.all_objects(), key=lambda pair: pair[0].group in ADDRESS_FIELDS):
        text, count = pattern.subn(f"127.{network}", json.dumps(obj))
        if count:
            changed = json.loads(text)
            if key.group == CONFIG_MAPS and "data" in changed:
                changed["data"] = {name: _revise(value) for name, value in changed["data"].items()}
            store.put(key, changed)


def _revise(text: str) -> str:
    """If `text` is a volume configuration in JSON, return it with the next revision number; otherwise unchanged.

    Storage nodes keep a copy of the configuration on disk, with the old IP addresses. The higher revision makes the
    rewritten addresses take precedence over that copy.
    """
    try:
        config = VolumeConfig.from_json(text)
    except KeyError, TypeError, ValueError:
        return text
    return replace(config, revision=config.revision + 1).to_json()
