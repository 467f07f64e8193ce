"""The memory that a pod with a database server needs, by SQL engine.

An idle mysqld has 300 MiB beside its buffer pool, which takes a quarter of the limit. Its agent has up to 300 MiB.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.engines import MYSQL, POSTGRESQL, EngineProfile
from borealis_engine.contract.quantities import parse_quantity

from borealis_operator.api.pods.resources import Resources


@dataclass(frozen=True, slots=True, kw_only=True)
class MemoryNeeds:
    """Kubernetes quantities for one engine."""

    request: str  # of a pod for which the spec names no memory; it has no limit
    least: str = "0"  # the lowest limit
    least_verifying: str = "0"  # the same for a materializer with a second server, as for a verification


NEEDS: Final[Mapping[EngineProfile, MemoryNeeds]] = {
    POSTGRESQL: MemoryNeeds(request="256Mi"),
    MYSQL: MemoryNeeds(request="512Mi", least="1Gi", least_verifying="2Gi"),
}


def describe_shortage(engine: EngineProfile, asked: Resources) -> str:
    """Say that a limit of memory is too low for the engine; empty if it is not. A limit of 0 is none."""
    least = NEEDS[engine].least
    short = asked.memory and 0 < parse_quantity(asked.memory) < parse_quantity(least)
    return f"{asked.memory} of memory is less than the {least} that {engine.title} needs" if short else ""
