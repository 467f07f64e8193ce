"""Deletes local mode's state directory. Only files that Borealis created are deleted; symlinks are not followed.

As in Kubernetes, everything in a pod's directory or in a persistent volume belongs to the pod, and is therefore deleted
whoever created it.
"""

import shutil
import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import closing
from pathlib import Path

from borealis_engine.service.paths import exists, is_dir, is_file, is_symlink
from borealis_manage.errors import CommandError

from borealis_local.control.provisioner import PODS
from borealis_local.node.volumes import is_pod_directory, pod_directory
from borealis_local.relocation import list_volumes
from borealis_local.server.store import Store
from borealis_local.state import State


def purge(state: State) -> list[Path]:
    """Delete the directory in which local mode keeps its data, and return the paths that remain.

    Local mode must be stopped. Raise CommandError if the directory does not belong to local mode.
    """
    if not exists(state.root) or (is_dir(state.root) and not any(state.root.iterdir())):
        return []
    if not state.exists():
        raise CommandError(f"{state.root} is not a state directory of borealis local; not removed")
    try:
        return _delete(state)
    except OSError as error:
        what = error.filename or state.root
        raise CommandError(f"cannot delete {what} ({error.strerror}): correct that, and run this again") from error


def _delete(state: State) -> list[Path]:
    state.mark.touch()  # the marker is deleted last, so that an interrupted purge can be repeated
    # The disk may be full, and SQLite needs space to read the objects: first delete what can be found without them
    pods = [path for path in state.pods.glob("*") if is_pod_directory(path)]
    _remove(state, directories=pods, files=list(_find_files(state)))
    _remove(state, directories=_find_named_directories(state), files=state.files)
    for folder in (*state.logs.glob("*_*"), *state.folders):
        if _is_direct(folder, state) and is_dir(folder) and not any(folder.iterdir()):
            folder.rmdir()
    folders = [folder for folder in state.folders if exists(folder)]
    if not folders:  # else the mark stays, and lets `up` use them again
        state.mark.unlink()
    opened = [folder for folder in folders if not is_symlink(folder) and is_dir(folder)]
    left = {path for folder in (state.root, *opened) for path in folder.iterdir()} - {state.mark, *opened}
    if not left and not is_symlink(state.root) and not state.root.is_mount():
        state.root.rmdir()
    return sorted(left)


def _remove(state: State, *, directories: Iterable[Path] = (), files: Iterable[Path] = ()) -> None:
    for directory in directories:
        if _is_direct(directory, state) and is_dir(directory):
            shutil.rmtree(directory)
    for file in files:
        if _is_direct(file, state) and is_file(file):
            file.unlink()


def _is_direct(path: Path, state: State) -> bool:
    """Return whether `path` is inside the state directory and is reached without any symlink."""
    return path.resolve() == state.root.resolve() / path.relative_to(state.root)


def _find_named_directories(state: State) -> list[Path]:
    """Return the directories of the pods and persistent volumes that are recorded in the API server's database.

    If that database is lost, the result is empty, because a volume's directory then cannot be distinguished from a
    folder that the user created.
    """
    if not _is_direct(state.database, state) or not is_file(state.database):
        return []
    try:
        with closing(Store(state.database)) as store:
            pods = [pod_directory(state.pods, pod) for pod in store.list(PODS)]
            return [*pods, *(state.volumes / path.name for _, path in list_volumes(store) if path.name)]
    except sqlite3.OperationalError as error:  # the file is intact, and is the only record of the volumes
        raise CommandError(f"cannot read {state.database} ({error}): free 1 MiB there, and repeat this") from error
    except sqlite3.DatabaseError, ValueError:
        return []


def _find_files(state: State) -> Iterator[Path]:
    patterns = {
        state.logs: ("supervisor.log", "operator.log", "operator.1.log", "*_*/*.log"),
        state.tls: ("tls.key", "tls.crt", ".tls.*.new"),
        state.authorities: ("*-*.crt",),
    }
    return (file for folder, each in patterns.items() for pattern in each for file in folder.glob(pattern))
