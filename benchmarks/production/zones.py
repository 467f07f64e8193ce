"""Three zones on one machine: latency.c is preloaded into each server, and relay.c carries what passes between them."""

import os
import signal
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from borealis_engine.contract.names import ENV_POD_NAME
from borealis_engine.testing.waiting import eventually_sync

from benchmarks.processes import end, run, start

FLUSH_S: Final = 0.001
ROUND_TRIP_S: Final = 0.001
SOURCES: Final = Path(__file__).parent


@dataclass(frozen=True, slots=True)
class Zones:
    """The built library, and the folder in which it looks up zones."""

    folder: Path

    @property
    def environment(self) -> dict[str, str]:
        """The variable that preloads the library."""
        return {"LD_PRELOAD": str(self.folder / "latency.so")}

    def assign(self, server: str, zone: str) -> dict[str, str]:
        """Put a server that is about to start into a zone, and return its variables."""
        (self.folder / server).unlink(missing_ok=True)
        (self.folder / server).symlink_to(zone)
        return {**self.environment, ENV_POD_NAME: server}


@contextmanager
def separating(scratch: Path, *, flush_s: float = FLUSH_S, round_trip_s: float = ROUND_TRIP_S) -> Iterator[Zones]:
    """Build the library and the relay, and run the relay during the block."""
    with TemporaryDirectory(prefix="zones-", dir=scratch) as name, socket.socket() as reserved:
        (folder := Path(name)).chmod(0o1777)
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        address = reserved.getsockname()
        compiler = [os.environ.get("CC", "cc"), "-O2", "-Wall", "-pthread", f'-DZONES="{folder}"']
        compiler += [f"-DRELAY_PORT={address[1]}", f"-DFLUSH_NS={flush_s * 1e9:.0f}"]
        compiler += [f"-DDELAY_NS={round_trip_s / 2 * 1e9:.0f}"]
        run([*compiler, "-shared", "-fPIC", "-o", "latency.so", str(SOURCES / "latency.c"), "-ldl"], cwd=folder)
        run([*compiler, "-o", "relay", str(SOURCES / "relay.c")], cwd=folder)
        relay = start([str(folder / "relay")], cwd=folder, log=(log := folder / "relay.log"))
        try:
            eventually_sync(lambda: _listens(address), log.read_text)
            yield Zones(folder)
        finally:
            end(relay, signal.SIGKILL)


def _listens(address: tuple[str, int]) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(address) == 0
