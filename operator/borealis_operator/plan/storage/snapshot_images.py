"""Create a page image for each Snapshot, so that the volume need not retain the Snapshot's log.

The volume configuration asks the materializer for one image at a time, and then lists that image as retained for the
Snapshot (a loan). Once the storage nodes confirm this, the image is recorded in `status.image`, and the pin that
retained the log is removed.

Invariant: a Snapshot keeps its pin until every storage node has the image with its blobs, and knows to retain it.

See docs/design/backup.md#snapshot-images.
"""

from collections.abc import Iterator
from typing import Final

from borealis_engine.contract.names import IMAGE_POINT
from borealis_engine.contract.status import SNAPSHOT_IMAGING, StorageStatus
from borealis_engine.contract.versions import Level
from borealis_engine.contract.volume import LentImage, Lsn, Pin, VolumeConfig

from borealis_operator.api.backtrack import Backtrack
from borealis_operator.api.engine import is_later
from borealis_operator.api.snapshot import Snapshot, pinned_position
from borealis_operator.plan.actions import Patch
from borealis_operator.plan.compatibility import find_older
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.storage.level import choose_level
from borealis_operator.plan.storage.pins import backup_pin_name, pin_name

# In characters. A loan is longer than a pin, and Linux cannot start a process with a 128 KiB variable.
LARGEST_CONFIG: Final = 96 << 10


def choose_snapshot_due(facts: Facts, config: VolumeConfig) -> Pin | None:
    """Choose the Snapshot for which the materializer creates a page image next; None if none is due.

    A request in progress is kept even if pods become unreachable.
    """
    if choose_level(facts, config) < Level.SAFEGUARDS:
        return None
    waiting = _list_waiting(facts, config)
    if config.snapshot_due in waiting:
        return config.snapshot_due
    if not all(pod.answers for pod in facts.storage_pods) or len(config.to_json()) > LARGEST_CONFIG:
        return None
    oldest = min(waiting, key=lambda pin: pin.lsn, default=None)
    return oldest if oldest and (_retains_log(facts, oldest) or _awaits_upgrade(facts)) else None


def find_awaited_snapshot(facts: Facts) -> str:
    """Return the name of the Snapshot whose page image is being created; empty if there is none or it is failing."""
    due = choose_snapshot_due(facts, facts.volume.config) if facts.volume else None
    materializers = (status for pod in facts.materializer_pods if (status := pod.instance_status))
    if due is None or not any(it.ready and SNAPSHOT_IMAGING not in it.faults for it in materializers):
        return ""
    return next(each.name for each in facts.snapshots if backup_pin_name(each) == due.name)


def _list_waiting(facts: Facts, config: VolumeConfig) -> list[Pin]:
    """Return the name and LSN of each Snapshot for which the materializer should still create a page image.

    Snapshots of another major version are skipped. So are Snapshots that have not reached the backup yet, because a
    page image would release log that the backup still needs.
    """
    spec = facts.cluster.spec
    lent = {loan.clone for loan in snapshot_loans(facts, config)}
    return [
        Pin(name=backup_pin_name(each), lsn=lsn)
        for each in facts.snapshots
        if _depends_on_log(each)
        and each.uid not in lent
        and each.status.get("engineVersion", spec.engine_version) == spec.engine_version
        and not (spec.backup and each.awaits_backup)
        and (lsn := pinned_position(each)) is not None
    ]


def _depends_on_log(snapshot: Snapshot) -> bool:
    return snapshot.restorable and not (snapshot.image or snapshot.released or snapshot.deleting)


def _retains_log(facts: Facts, pin: Pin) -> bool:
    """Return whether a Snapshot's LSN keeps the volume from deleting old log, as it does once a later image exists."""
    statuses = (status for pod in facts.member_pods if (status := pod.storage_status))
    return any(image.complete and image.end_lsn > pin.lsn for status in statuses for image in status.images)


def _awaits_upgrade(facts: Facts) -> bool:
    return is_later(facts.cluster.spec.asked_version, facts.cluster.spec.engine_version)


def snapshot_loans(facts: Facts, config: VolumeConfig) -> set[LentImage]:
    """Return the page images that the storage nodes must retain for Snapshots.

    An image that is not in a Snapshot's status yet is dropped if no storage node has it. The configurations on the
    storage nodes are consulted too, because restored disks may be newer than the restored Kubernetes objects.
    """
    reports = _read_reports(facts, config)
    lost = {image for image in config.lent if reports and all(image in each.loans_missing for each in reports)}
    lent = {loan.clone: loan.image for loan in config.loans if loan.image not in lost}
    on_disks = {loan.lsn: loan.image for each in facts.remembered.values() for loan in each.loans if loan.lsn}
    loans = set[LentImage]()
    for each in facts.snapshots:
        position = pinned_position(each) if each.rebuilds == config.rebuilds else None
        lsn = position or Lsn(0)
        if image := each.image or lent.get(each.uid) or on_disks.get(lsn) or _find_made(facts, config, each):
            loans.add(LentImage(clone=each.uid, image=image, lsn=lsn))
    return loans


def _find_made(facts: Facts, config: VolumeConfig, snapshot: Snapshot) -> str:
    """Return the page image that the materializer has created for this Snapshot on request; empty if none."""
    name = backup_pin_name(snapshot)
    if config.snapshot_due is None or config.snapshot_due.name != name:
        return ""
    materializers = (status for pod in facts.materializer_pods if (status := pod.instance_status))
    return next(
        (it.snapshot_images[name] for it in materializers if name in it.snapshot_images),
        "",
    )


def _read_reports(facts: Facts, config: VolumeConfig) -> list[StorageStatus]:
    """Return the statuses of the storage nodes that hold pages, or [] unless all of these statuses are up to date.

    A status is up to date once the node has checked which blobs it lacks under the current revision of `config`.
    """
    by_name = {pod.name: status for pod in facts.storage_pods if (status := pod.storage_status)}
    reachable = (by_name[node.name] for node in config.page_keepers if node.name in by_name)
    current = [
        each for each in reachable if each.pages_revision == config.revision and each.protocol >= Level.SAFEGUARDS
    ]
    return current if len(current) == len(config.page_keepers) else []


def own_image_steps(facts: Facts) -> Iterator[Patch]:
    """Record each Snapshot's page image in its status, once the storage nodes confirm that they retain it."""
    if facts.volume is None or find_older(facts.pods, Level.SAFEGUARDS):
        return
    reports = _read_reports(facts, facts.volume.config)
    if not reports or any(each.pages_missing for each in reports):
        return
    missing = {image for each in reports for image in each.loans_missing}
    confirmed = {loan.clone: loan.image for loan in facts.volume.config.loans if loan.image not in missing}
    for snapshot in facts.snapshots:
        if snapshot.uid in confirmed and _depends_on_log(snapshot):
            yield write_own_image(snapshot, confirmed[snapshot.uid])


def write_own_image(snapshot: Snapshot, image: str) -> Patch:
    """Return the status patch that records a Snapshot's own page image. The volume may then delete its log."""
    status = {"image": image, "logStart": snapshot.status.get("lsn"), "logBytes": 0}
    body = {"metadata": {"resourceVersion": snapshot.version}, "status": status}
    return Patch(kind="Snapshot", name=snapshot.name, body=body, status=True, optional=True)


def find_snapshots_in_use(facts: Facts) -> set[str]:
    """Return the names of the Snapshots that a clone or a Backtrack is restoring.

    Their log must be retained, because the restore may have started before the Snapshot got its own page image.
    """
    cloned = {clone.snapshot for clone in facts.clones if not clone.begun}
    return cloned | {str(each.target.get("snapshot", "")) for each in facts.open_backtracks}


def locate_backtrack(facts: Facts, backtrack: Backtrack) -> str:
    """Return the recovery target to send to the agent for a running Backtrack.

    If the target is a Snapshot whose log the volume no longer retains, this is the Snapshot's own page image.
    """
    point = str(backtrack.status.get("point"))
    pins = {pin.name for pin in (facts.volume.config.pins if facts.volume else None) or ()}
    for each in facts.snapshots:
        is_target = each.name == backtrack.target.get("snapshot") and each.status.get("lsn") == point
        if is_target and each.image and pin_name(each.name) not in pins:
            return IMAGE_POINT + each.image
    return point
