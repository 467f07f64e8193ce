"""Describes the PVC of each storage node: its size, its usage, and whether an expansion is in progress."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.status import StorageStatus
from borealis_engine.contract.volume import Member, VolumeConfig

from borealis_operator.api.claim import Claim
from borealis_operator.plan.facts import Facts

EXPANSION_TIMEOUT_S: Final = 600.0  # for one expansion; after that it counts as failed
HEADROOM_WEIGHT: Final = 5 / 6  # claims grow at 75 %, so a tenth of a claim before it refuses spilled pages


@dataclass(frozen=True, slots=True, kw_only=True)
class Disk:
    """The PVC of one storage node, with the usage that the node reports."""

    node: Member
    claim: Claim
    status: StorageStatus | None  # None: it does not answer
    failure: str  # why its expansion has failed, with the remedy; empty if it has not
    incoming: int = 0  # bytes of the next page image that the node is going to get

    @property
    def used(self) -> int:
        """Bytes that log, page images and spilled pages take; 0 while the node does not answer."""
        return self.status.bytes_used if self.status else 0

    @property
    def demand(self) -> int:
        """The bytes that are compared with the PVC's size to decide on an expansion.

        This is the current usage, plus either the next page image or the free space that the node needs to accept pages
        from instances with full disks. Without the latter, a small PVC would reject such pages before its usage
        triggered an expansion.
        """
        headroom = self.status.spill_headroom if self.status else 0
        return max(self.used + self.incoming, int((self.used + headroom) * HEADROOM_WEIGHT))

    @property
    def growing(self) -> bool:
        """Whether an expansion of the PVC has been requested and has neither completed nor failed."""
        return self.claim.bytes < self.claim.asked_bytes and not self.failure


def read_disks(facts: Facts, config: VolumeConfig) -> tuple[Disk, ...]:
    """Return the disks of all storage nodes whose PVC exists and is not being deleted."""
    pods = {pod.name: pod.storage_status for pod in facts.storage_pods}
    claims = [(node, facts.claim(node.name)) for node in config.storage_nodes]
    materializers = [status for pod in facts.materializer_pods if (status := pod.instance_status)]
    next_image = max((status.next_image for status in materializers), default=0)
    weights = Counter[str]()
    for node in config.page_keepers:
        weights[node.zone] += node.weight
    return tuple(
        Disk(
            node=node,
            claim=claim,
            status=pods.get(node.name),
            failure=_describe_failure(node.name, claim, facts.now),
            incoming=min(next_image, next_image * config.zone_copies * node.weight // max(1, weights[node.zone])),
        )
        for node, claim in claims
        if claim and not claim.deleting
    )


def share_used(disks: Iterable[Disk]) -> float:
    """Return the space that `disks` use or are about to need, as a fraction of their combined size."""
    disks = list(disks)
    return sum(disk.demand for disk in disks) / max(sum(disk.claim.bytes for disk in disks), 1)


def _describe_failure(name: str, claim: Claim, now: float) -> str:
    if claim.bytes >= claim.asked_bytes:
        return ""
    late = claim.enlarged_at and now - claim.enlarged_at >= EXPANSION_TIMEOUT_S
    if not claim.resize_error and not late:
        return ""
    return (
        f"claim {name} is still {claim.capacity} and not {claim.size}: "
        f"{claim.resize_error or 'nothing has come of it for ten minutes'} (see kubectl describe pvc {name}; "
        f"if its file system waits for the pod, delete pod {name})"
    )
