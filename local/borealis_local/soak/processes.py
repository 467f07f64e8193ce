"""The processes of a local cluster, by the pods that they belong to."""

import os
from pathlib import Path
from typing import Final

from borealis_engine.contract import names

from borealis_local.node import process, shim

_SHIM: Final = os.fsencode(Path(*process.SHIM.parts[-3:]))  # without its folder, which another release does not share


def find_processes(supervisor: int) -> dict[str, list[int]]:
    """Return the process ids of each pod by its name, the main process first."""
    found = {}
    for pid in shim.descendants(supervisor):
        if _SHIM in _read(pid, "cmdline") and (inside := shim.descendants(pid)):
            found[read_variable(inside[0], names.ENV_POD_NAME)] = inside
    return found


def read_variable(pid: int, name: str) -> str:
    """Return an environment variable of a process; empty if it has none, or if the process is gone."""
    pairs = (each.partition(b"=") for each in _read(pid, "environ").split(b"\0"))
    return next((os.fsdecode(value) for key, _, value in pairs if key == os.fsencode(name)), "")


def _read(pid: int, name: str) -> bytes:
    try:
        return Path(f"/proc/{pid}/{name}").read_bytes()
    except OSError:
        return b""
