"""The operator's requests to the old writer in a switchover.

See docs/design/commit-and-failover.md#client-handover.
"""

from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final

from borealis_engine.contract.formats import JsonValue

HOST_PATTERNS: Final = "/host-patterns"  # GET -> {"patterns": [...]}: the hosts of the writer's accounts
PREPARE: Final = "/prepare-switchover"  # POST {} -> 200 PreparationResult; the writer goes on serving
PREPARATION_S: Final = 5.5  # time limit for that answer
RESIGNATION_S: Final = 5.0  # time limit for a writer with a successor to terminate its sessions and stop


def require_address(name: str, value: str) -> None:
    """Raise ValueError unless a field is empty or an IP address."""
    try:
        if value != "":
            ip_address(str(value))
    except ValueError:
        raise ValueError(f"{name} must be the IP address of an instance") from None


@dataclass(frozen=True, slots=True, kw_only=True)
class PreparationResult(JsonValue):
    """The writer's answer to PREPARE."""

    prepared: bool = False  # it is done, and has found no long transaction that could postpone the switchover


@dataclass(frozen=True, slots=True, kw_only=True)
class ResignationRequest(JsonValue):
    """The operator's request that an instance step down as the writer. Agents of release 0.3.0 ignore its fields."""

    successor: str = ""  # the address of the candidate that receives its clients; empty: stop immediately

    def __post_init__(self) -> None:
        require_address("successor", self.successor)
