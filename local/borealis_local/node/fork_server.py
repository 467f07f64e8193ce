"""The fork server, which starts local mode's containers. It forks an init process (shim) for each container.

A Borealis program, such as the agent, spends a second of CPU time on its Python imports, and a cluster has nine pods.
This server imports each program once, so that a forked container can run it without starting a new interpreter.

Each request is one message on standard input, which is a socket. It names the modules to import, or is `-` for a
command that needs an exec. It carries two descriptors: the container's log, and a stream to the kubelet. On that
stream, the kubelet sends the command as a line of JSON, and later any requests to stop the container (see shim.py). The
shim answers with two lines: its process ID, and finally the container's exit code. A request without descriptors only
preloads the modules. The server exits when its input is closed.
"""

import ctypes
import importlib
import json
import os
import runpy
import signal
import socket
import sys
import traceback
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from borealis_engine.service.startup import program_imports

from borealis_local.node import shim
from borealis_local.node.disks import Disk, mount_disks

NO_MODULES: Final = "-"
REQUEST_BYTES: Final = 1024
# The kernel shows a process's arguments and environment from the memory that held them at its start. The server is
# started with this much padding in both, so that a forked process can show its own.
ARGUMENT_PADDING: Final = " " * 1024
ENVIRONMENT_PADDING: Final = " " * 120_000
PR_SET_NAME: Final = 15


class Imports:
    """Tracks the Python modules that the fork server has preloaded, so that forked programs start quickly."""

    def __init__(self) -> None:
        self._changed: dict[str, int] = {}  # by file of Borealis: its time of modification when it was imported

    def provide(self, modules: Iterable[str]) -> bool:
        """Preload modules in the fork server, and return whether a forked program can use them.

        Return False if an import fails, or if a Borealis source file has changed since it was imported.
        """
        try:
            with program_imports():
                for name in modules:
                    importlib.import_module(name)
            own = (module.__file__ for name, module in sys.modules.items() if name.startswith("borealis_"))
            now = {file: os.stat(file).st_mtime_ns for file in own if file}
        except Exception:  # noqa: BLE001 - a new interpreter repeats the error, in the container's log
            traceback.print_exc()
            return False
        self._changed = now | self._changed
        return now == self._changed


def serve(requests: socket.socket) -> tuple[list[int], bool] | None:
    """Fork a child process for each request to start a container.

    In the parent, return None when the socket is closed. In a child, return the file descriptors that came with the
    request, and whether the modules of the container's program are preloaded.
    """
    imports = Imports()
    signal.signal(signal.SIGCHLD, lambda *_: shim.reap(0))
    while True:
        request, descriptors, _, _ = socket.recv_fds(requests, REQUEST_BYTES, 2)
        if not request:
            return None
        modules = request.decode().split()
        imported = modules != [NO_MODULES] and imports.provide(modules)
        if descriptors and os.fork() == 0:
            return descriptors, imported
        for descriptor in descriptors:
            os.close(descriptor)


def enter_container(log: int, stream: int) -> list[str]:
    """Turn this forked process into a container, and return the command line that it should run.

    This sets up the process's session, output, mounts, working directory and environment. `log` and `stream` are the
    file descriptors of the container's log, and of the connection on which the kubelet sends the command.
    """
    os.setsid()
    for source, target in ((stream, 0), (log, 1), (log, 2)):
        os.dup2(source, target)
    os.close(log)
    with open(stream, "rb") as lines:  # no order is buffered here: the kubelet sends none before it has the process id
        command = json.loads(lines.readline())
    mount_disks([Disk(**disk) for disk in command["disks"]])
    os.chdir(command["directory"])
    os.environ.clear()
    os.environ.update(command["env"])
    show_as([shim.__file__, *command["argv"]])
    os.write(0, b"%d\n" % os.getpid())
    return list(command["argv"])


def show_as(argv: list[str]) -> None:
    """Make /proc and `ps` show `argv` and the current environment for this forked process.

    Both are overwritten in place, so they are truncated to the space that the fork server was started with.
    """
    fields = Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()
    bounds = [int(field) for field in fields[45:49]]  # proc(5): arg_start, arg_end, env_start and env_end
    variables = [f"{name}={value}" for name, value in os.environ.items()]
    for start, end, words in ((bounds[0], bounds[1], argv), (bounds[2], bounds[3], variables)):
        if size := end - start:
            ctypes.memmove(start, os.fsencode("\0".join(words))[: size - 1].ljust(size, b"\0"), size)


def run_script(argv: list[str]) -> None:
    """Run a Python script in this process, as a new interpreter would."""
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGPIPE, signal.SIG_IGN)
    show_as([sys.executable, *argv])
    ctypes.CDLL(None).prctl(PR_SET_NAME, os.fsencode(Path(argv[0]).name))
    sys.argv = argv
    runpy.run_path(argv[0], run_name="__main__")


def main() -> None:
    """Run the fork server.

    Its children continue here too: each becomes a container's init process, and forks again to run the command.
    """
    with socket.socket(fileno=os.dup(0)) as requests:
        forked = serve(requests)
    if forked is None:
        os._exit(0)
    descriptors, imported = forked
    argv = enter_container(*descriptors)
    if (code := shim.fork_and_supervise()) is not None:
        with suppress(OSError):  # the kubelet has died
            os.write(0, b"%d\n" % code)
        os._exit(0)
    if imported:
        run_script(argv)
    else:
        shim.execute(argv)


if __name__ == "__main__":
    main()
