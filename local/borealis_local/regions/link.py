"""Starts and controls a simulated WAN link to a region's gateway, with added latency and limited bandwidth.

The simulator runs in a separate process, so that a busy caller does not add to the latency.
"""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final

from borealis_local.regions import wire

ROUND_TRIP_S: Final = 0.080
RATE: Final = 25e6  # bytes per second: 200 Mbit/s


@dataclass(frozen=True, slots=True, kw_only=True)
class Link:
    """A running process that simulates a WAN link between two regions."""

    process: subprocess.Popen[str]
    address: str  # host:port, at which it accepts connections

    def order(self, order: wire.Order) -> None:
        """Send a fault injection command, such as cutting the link, and wait until the simulator has applied it."""
        assert self.process.stdin is not None
        assert self.process.stdout is not None
        self.process.stdin.write(f"{order}\n")
        self.process.stdin.flush()
        assert self.process.stdout.readline(), f"the link at {self.address} has ended"


@contextmanager
def open_link(host: str, port: int, *, round_trip: float = ROUND_TRIP_S, rate: float = RATE) -> Iterator[Link]:
    """Run a simulated WAN link that forwards connections to `host` and `port` during the block."""
    words = [sys.executable, "-m", wire.__name__, host, str(port), f"--round-trip={round_trip}", f"--rate={rate}"]
    # Ctrl-C does not reach another process group. The link ends when its input is closed.
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, process_group=0) as process:
        assert process.stdout is not None
        yield Link(process=process, address=f"{wire.LOOPBACK}:{int(process.stdout.readline())}")
