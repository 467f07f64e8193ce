"""Deletion of a DBCluster waits for its Snapshots and clones: they need the volume, and the database is served so long.

The wait ends for good with the first deletion of a part. A Snapshot that is made after that comes too late, and no pass
makes anything again.

A deletion in the foreground cannot wait, so the chart's admission policy refuses it by `status.clones` and
`status.snapshots`. These name a clone before its loan, and a Snapshot before it is available (decision 053).
"""

from collections.abc import Iterator, Sequence
from typing import Final

from borealis_operator.api.clone import Clone
from borealis_operator.api.fields import Raw
from borealis_operator.api.snapshot import Snapshot
from borealis_operator.plan.actions import Delete
from borealis_operator.plan.cluster.phase import DELETING
from borealis_operator.plan.cluster.snapshots import AVAILABLE
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts

WAITS: Final = "SnapshotsExist"
CLONES: Final = "ClonesExist"
SHOWN: Final = 10  # names in a message


def removal_begun(status: Raw) -> bool:
    """Whether parts of the cluster may have been deleted already."""
    return status.get("status") == DELETING and not _waits(status)


def holding_snapshots(snapshots: Sequence[Snapshot], status: Raw) -> tuple[str, ...]:
    """Return the names of the Snapshots for which the deletion of their cluster waits; none once a removal has begun.

    A Snapshot that is not taken yet holds a cluster only if the cluster ever had a writer: else there is nothing to
    take. One that is in the backup, or goes with its cluster, holds nothing.
    """
    if removal_begun(status):
        return ()
    written = bool(status.get("epoch"))
    needy = (s for s in snapshots if s.retained and s.backup is None)
    held = (s for s in needy if not s.deleting and (written or s.status.get("status") == AVAILABLE))
    return tuple(sorted(s.name for s in held))


def holding_clones(clones: Sequence[Clone], cluster: str, status: Raw) -> tuple[str, ...]:
    """Return the names of the clones for which the deletion of `cluster` waits; none once a removal has begun."""
    needy = (clone for clone in clones if clone.source == cluster and (status.get("epoch") or clone.images))
    return () if removal_begun(status) else tuple(clone.name for clone in needy)


def clone_conditions(facts: Facts) -> Iterator[Condition]:
    """Say for which clones the deletion waits; nothing unless one does."""
    cluster = facts.cluster
    if cluster.deleting and (names := holding_clones(facts.clones, cluster.name, cluster.status.raw)):
        message = (
            f"the deletion waits for clones that read its pages: {', '.join(names[:SHOWN])}; it goes on once "
            "they have copied them (spec.source.mode: copy), or are deleted"
        )
        yield condition(CLONES, True, CLONES, message)


def deletion_conditions(facts: Facts) -> Iterator[Condition]:
    """Say for which Snapshots the deletion waits; nothing unless one does."""
    cluster = facts.cluster
    names = holding_snapshots(facts.snapshots, cluster.status.raw) if cluster.deleting else ()
    if not names:
        return
    shown, more = " ".join(names[:SHOWN]), len(names) - SHOWN
    message = (
        f"the deletion waits for {len(names)} Snapshot{'s' if len(names) > 1 else ''} of this cluster, and the "
        f"database is served until they are gone: kubectl -n {cluster.key.namespace} delete snapshot {shown}"
        + (f" (and {more} more)" if more > 0 else "")
    )
    yield condition(WAITS, True, WAITS, message)


def delete_snapshots(snapshots: Sequence[Snapshot]) -> Iterator[Delete]:
    """Delete the Snapshots that go with their cluster, once its removal has begun."""
    yield from (Delete(kind="Snapshot", name=s.name, uid=s.uid) for s in snapshots if not s.retained and not s.deleting)


def begin_removal(status: Raw) -> dict[str, object]:
    """Return what the status must say before the first part is deleted."""
    rest = [c for c in status.get("conditions") or () if c["type"] not in (WAITS, CLONES)]
    return {"status": DELETING, "clones": None, "snapshots": None, **({"conditions": rest} if _waits(status) else {})}


def _waits(status: Raw) -> bool:
    conditions = status.get("conditions") or ()
    return any(c["type"] in (WAITS, CLONES) and c["status"] == "True" for c in conditions)
