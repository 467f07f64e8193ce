"""The storage nodes of a local cluster, and what their metrics say."""

import re
import urllib.request
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract import names

ASK_S: Final = 2.0
_SAMPLE: Final = re.compile(r"^borealis_storage_(\w+?)(?:\{state=\"([\w-]+)\"\})? ([0-9.e+]+)$", re.MULTILINE)


@dataclass(frozen=True, slots=True, kw_only=True)
class Member:
    """One storage pod: its name, address and Kubernetes node."""

    name: str
    address: str
    node: str


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberReport:
    """What a member's metrics say: whether it is current, and its log positions in bytes."""

    current: bool
    flush: int
    durable: int


def read_report(address: str) -> MemberReport | None:
    """Return the report of the member at `address`, or None if it does not answer."""
    try:
        with urllib.request.urlopen(f"http://{address}:{names.PROBE_PORT}/metrics", timeout=ASK_S) as reply:
            return parse(reply.read().decode())
    except OSError:
        return None


def parse(metrics: str) -> MemberReport:
    """Parse the metrics of a member."""
    samples = {(name, state): float(value) for name, state, value in _SAMPLE.findall(metrics)}
    return MemberReport(
        current=samples.get(("state", "current"), 0.0) == 1.0,
        flush=int(samples.get(("flush_lsn", ""), 0)),
        durable=int(samples.get(("durable_lsn", ""), 0)),
    )
