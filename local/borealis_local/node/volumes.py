"""Provides a pod's volumes as host directories: emptyDirs, Secrets, ConfigMaps, PVCs and ephemeral volumes.

A Secret's files are readable only by their owner. An emptyDir is accessible to the system user that runs PostgreSQL,
and survives container restarts. Directory names are short, because the paths of the unix sockets in them have a length
limit. The module `disks` enforces the size of an ephemeral volume.
"""

import base64
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from borealis_engine.service.paths import exists, is_dir, is_file, is_symlink

from borealis_local.errors import PodError
from borealis_local.machinery.claims import claim_name
from borealis_local.state import write_private

Object = Mapping[str, Any]
Find = Callable[[str, str], Object | None]  # kind, name -> object of the pod's namespace
FindPath = Callable[[str], Path | None]  # claim name -> directory, once bound


def pod_directory(pods: Path, pod: Object) -> Path:
    """Return the directory of a pod."""
    return pods / str(pod["metadata"]["uid"]).replace("-", "")[:8]


def is_pod_directory(path: Path) -> bool:
    """Return whether `path` looks like a pod's directory: named by 8 hex digits, with only numbered subdirectories."""
    if is_symlink(path) or not is_dir(path) or not re.fullmatch("[0-9a-f]{8}", path.name):
        return False
    return all(volume.name.isdigit() and is_dir(volume) for volume in path.iterdir())


def prepare_volumes(pod: Object, directory: Path, *, find: Find, claim_path: FindPath) -> dict[str, Path]:
    """Create or update a pod's volumes and return their directories by name; PodError while something is missing."""
    directory.mkdir(exist_ok=True)
    directory.chmod(0o755)
    paths: dict[str, Path] = {}
    for index, volume in enumerate(pod["spec"].get("volumes", ())):
        if name := claim_name(pod, volume):
            paths[volume["name"]] = _claimed(name, claim_path)
        else:
            paths[volume["name"]] = _volume(volume, directory / str(index), find=find)
    return paths


def _claimed(name: str, claim_path: FindPath) -> Path:
    bound = claim_path(name)
    if bound is None:
        raise PodError("ContainerCreating", f'persistentvolumeclaim "{name}" is not bound')
    return bound


def _volume(volume: Object, path: Path, *, find: Find) -> Path:
    if "hostPath" in volume:
        return Path(volume["hostPath"]["path"])
    if "emptyDir" in volume:
        path.mkdir(exist_ok=True)
        path.chmod(0o755)
        return path
    files = wanted_files(volume, find)
    write_files(path, files)
    return path


def wanted_files(volume: Object, find: Find) -> dict[str, bytes]:
    """Return the files of a Secret, ConfigMap or projected volume; PodError if one of its sources is missing."""
    if "projected" in volume:
        merged: dict[str, bytes] = {}
        for source in volume["projected"].get("sources", ()):
            merged |= wanted_files(source, find)
        return merged
    if "secret" in volume:
        source = volume["secret"]
        return _files("Secret", source.get("secretName") or source["name"], source, find)
    if "serviceAccountToken" in volume:
        return {}  # local mode issues none
    if "configMap" in volume:
        return _files("ConfigMap", volume["configMap"]["name"], volume["configMap"], find)
    raise PodError("ContainerCreating", f"local mode has no volumes of this type: {sorted(volume)}")


def _files(kind: str, name: str, source: Object, find: Find) -> dict[str, bytes]:
    found = find(kind, name)
    if found is None:
        if source.get("optional"):
            return {}
        raise PodError("ContainerCreating", f'MountVolume.SetUp failed: {kind.lower()} "{name}" not found')
    data = found.get("data") or {}
    files = {k: base64.b64decode(v) if kind == "Secret" else v.encode() for k, v in data.items()}
    if "items" in source:
        return {i["path"]: files[i["key"]] for i in source["items"] if i["key"] in files}
    return files


def write_files(path: Path, files: Mapping[str, bytes]) -> None:
    """Make a directory hold exactly these files; each one is replaced atomically."""
    path.mkdir(exist_ok=True)
    path.chmod(0o700)
    for name, content in files.items():
        target = path / name
        if ".." in target.parts or not target.is_relative_to(path):
            raise PodError("CreateContainerConfigError", f"the key {name!r} is not a valid file name")
        target.parent.mkdir(parents=True, exist_ok=True)
        if exists(target) and target.read_bytes() == content:
            continue
        write_private(target, content)
    for stale in path.iterdir():
        if is_file(stale) and stale.name not in files:
            stale.unlink()


def container_mounts(container: Object, volumes: Mapping[str, Path]) -> dict[str, Path]:
    """Map each mountPath of a container to the host directory that holds the volume."""
    found = {}
    for mount in container.get("volumeMounts", ()):
        base = volumes[mount["name"]]
        path = base / mount["subPath"] if mount.get("subPath") else base
        if mount.get("subPath") and not exists(path):
            path.mkdir(parents=True)
        found[mount["mountPath"]] = path
    return found
