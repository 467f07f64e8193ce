"""The CPU time and the memory of a server's processes, from /proc or from the container's cgroup."""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from borealis_engine.service.paths import exists

CGROUP: Final = Path("/sys/fs/cgroup")
TICK_S: Final = 1 / os.sysconf("SC_CLK_TCK")
PAGE_BYTES: Final = os.sysconf("SC_PAGE_SIZE")


class Usage(NamedTuple):
    """The CPU time and memory used by a process and its children."""

    cpu_s: float  # since its start, with the children that have ended
    private: int  # bytes that are neither shared memory nor the cache of files
    shared: int = 0  # bytes of shared memory. From /proc, the most that one process has mapped, with its programs
    page_tables: int = 0  # bytes of `private`; known only for a container


def is_own_container(cgroup: Path) -> bool:
    """Return whether this process is a container's PID 1, and `cgroup` is that container's cgroup of version 2."""
    return os.getpid() == 1 and exists(cgroup / "memory.current")  # the node's own cgroup lacks that file


def measure_container(cgroup: Path = CGROUP) -> Usage | None:
    """Return the container's usage if this process is its PID 1; None otherwise, or without cgroup v2."""
    if not is_own_container(cgroup):
        return None
    try:
        lines = (cgroup / "cpu.stat").read_text() + (cgroup / "memory.stat").read_text()
        values = {name: int(value) for name, value in map(str.split, lines.splitlines())}
        page_tables = values.get("pagetables", 0)  # each backend has its own for the shared buffers
        private = values["anon"] + page_tables
        return Usage(cpu_s=values["usage_usec"] / 1e6, private=private, shared=values["shmem"], page_tables=page_tables)
    except OSError, KeyError, ValueError:
        return None


def measure_usage(pid: int) -> Usage:
    """Return the usage of a process and of its children, and add the CPU time of this process."""
    ticks = pages = most_shared = 0
    for folder, fields in _list_processes(pid):
        if pid in (int(folder.name), int(fields[1])):
            try:
                _, resident, shared, *_ = map(int, (folder / "statm").read_text().split())
            except OSError:
                continue  # it has ended meanwhile
            ticks += sum(map(int, fields[11:15]))
            pages += resident - shared
            most_shared = max(most_shared, shared)
    own = os.times()
    cpu_s = ticks * TICK_S + own.user + own.system
    return Usage(cpu_s=cpu_s, private=pages * PAGE_BYTES, shared=most_shared * PAGE_BYTES)


def _list_processes(pid: int) -> Iterator[tuple[Path, list[str]]]:
    """Yield the /proc directory of a process and of each child, with the `stat` fields after the command name.

    If the kernel does not provide the list of children, yield all processes.
    """
    try:
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        folders = [Path(f"/proc/{each}") for each in (pid, *children)]
    except OSError:
        folders = list(Path("/proc").glob("[0-9]*"))
    for folder in folders:
        try:
            yield folder, (folder / "stat").read_bytes().rpartition(b")")[2].decode().split()
        except OSError:
            continue  # it has ended meanwhile
