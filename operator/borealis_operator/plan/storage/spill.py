"""Decide how much each instance may spill to the storage nodes. The volume's configuration tells the instances."""

from typing import Final

from borealis_engine.contract.quantities import parse_bytes
from borealis_engine.contract.volume import SPILL_LIMIT, VolumeConfig

from borealis_operator.api.cluster import SPILL_LIMIT_FIELD
from borealis_operator.plan.facts import Facts

DISKS: Final = 4  # the default limit is at least so many times an instance's disk


def choose_spill_limit(facts: Facts, config: VolumeConfig) -> int:
    """Return the limit in bytes. While the field is invalid, the limit in force stays."""
    spec = facts.cluster.spec
    if SPILL_LIMIT_FIELD in facts.cluster.wrong_fields:
        return config.spill_limit
    if spec.storage.spill_limit:
        return parse_bytes(spec.storage.spill_limit)
    disk = parse_bytes(spec.scratch.size) if spec.scratch.size else 0
    return max(SPILL_LIMIT, DISKS * disk)
