"""Take Snapshots: choose an LSN, and ensure that the volume retains the page image and log needed to restore it.

The operator asks the writer for its durable LSN after the Snapshot was created, so every commit acknowledged before the
creation lies below that LSN, including the commits of earlier epochs. Three storage nodes must confirm that they have
promised no later epoch. This proves that there is no newer writer, which would need the promises of four of the six. In
a secondary region, the gateway is asked instead of the writer.

The LSN is first written into the Snapshot's status, from which `plan.storage.pins` derives a pin in the volume
configuration. The Snapshot is available once four members know the pin and none has dropped the data for it;
docs/design/images.md#retention says why that is enough. A reader or the materializer must also have replayed the log up
to the LSN.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any, assert_never

from borealis_engine.contract.encryption import SECRET_SCHEME
from borealis_engine.contract.status import InstanceStatus, Role, StorageStatus
from borealis_engine.contract.volume import Pin, VolumeConfig, format_lsn

from borealis_operator.api.fields import timestamp
from borealis_operator.api.snapshot import Snapshot, pinned_position
from borealis_operator.api.upgrade import read_left_lsn
from borealis_operator.plan.actions import Patch
from borealis_operator.plan.conditions import Condition, condition, stamp_conditions
from borealis_operator.plan.facts import Facts, Volume
from borealis_operator.plan.lifecycle.stranded import find_stranded_instance, find_stranded_position
from borealis_operator.plan.storage.pins import pin_name
from borealis_operator.plan.storage.window import LEFT_VERSION
from borealis_operator.render.objects import rfc3339

CREATING = "creating"
AVAILABLE = "available"
FAILED = "failed"
RESTORABLE = "Restorable"
type SnapshotStatus = dict[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class Position:
    """The durable LSN that was chosen for a Snapshot. All commits acknowledged before its creation lie below it."""

    lsn: int
    epoch: int
    major: str = ""  # of the data there; empty: the one that the cluster runs
    at: float = 0.0  # when it was the end of the log; 0: now


@dataclass(frozen=True, slots=True, kw_only=True)
class Kept:
    """The volume retains everything needed to restore to `lsn`: a page image, and the log from `start` on."""

    lsn: int
    start: int  # 0: no storage node reports it


@dataclass(frozen=True, slots=True, kw_only=True)
class Passed:
    """The result that a pending Snapshot needs a new LSN.

    The volume may have deleted the data for the chosen LSN before the storage nodes learned that they must retain it.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class Unpinned:
    """The reason why a Snapshot cannot be taken or confirmed yet."""

    reason: str
    message: str


def due_snapshots(snapshots: Sequence[Snapshot]) -> tuple[Snapshot, ...]:
    """Return the Snapshots that are waiting to be taken. Only these may be assigned a new LSN."""
    return tuple(s for s in snapshots if s.is_due)


def decide_position(
    writer: InstanceStatus | None, storage: Sequence[StorageStatus], needed: int
) -> Position | Unpinned:
    """Choose the LSN for a new Snapshot from the writer's durable LSN, or return why that must wait.

    All statuses must have been fetched after the Snapshot was created. `needed` is the number of storage nodes (a read
    quorum) that must confirm that no newer writer exists.
    """
    relays = writer is not None and writer.gateway is not None and writer.gateway.seeded and writer.epoch > 0
    if writer is None or not (writer.role is Role.WRITER or relays) or not writer.ready:
        return Unpinned(reason="NoWriter", message="no instance is the writer now; it is taken as soon as there is one")
    bound = [s for s in storage if s.promised <= writer.epoch]
    if len(bound) < needed:
        confirmed = f"{len(bound)} storage nodes confirm that {writer.name} is the writer, {needed} must"
        return Unpinned(reason="Unconfirmed", message=f"{confirmed}; it is taken as soon as they do")
    return Position(lsn=writer.durable_lsn, epoch=writer.epoch)


def judge_pin(pin: Pin, config: VolumeConfig, storage: Sequence[StorageStatus]) -> Kept | Passed | Unpinned:
    """Check whether the storage nodes now retain the data needed to restore a Snapshot's LSN (`pin`).

    The statuses must have been fetched after `config` was written with the pin. A member that knows the pin deletes
    nothing that the pin needs. Any deletion that it began earlier is visible in its status, as its list of page images
    and the start of its log.
    """
    knowing = sum(1 for s in storage if (s.generation, s.revision) >= config.version)
    if knowing < config.write_quorum:
        return Unpinned(reason="Pinning", message=_await_members(pin.lsn))
    images = [image for s in storage for image in s.images if image.complete]
    if Pin(name=LEFT_VERSION, lsn=pin.lsn) in (config.pins or ()):  # which has held the position since it was the end
        return Kept(lsn=pin.lsn, start=max((each.redo_lsn for each in images if each.end_lsn <= pin.lsn), default=0))
    if any(image.end_lsn > pin.lsn for image in images):
        return Passed()
    starts = [s.log_start for s in storage if s.log_start]
    start = max((image.redo_lsn for image in images), default=min(starts, default=0))
    return Passed() if any(begin > start for begin in starts) else Kept(lsn=pin.lsn, start=start)


def snapshot_steps(facts: Facts, writer: InstanceStatus | None, storage: Sequence[StorageStatus]) -> Iterator[Patch]:
    """Advance the pending Snapshots, using statuses that were just fetched from the writer and the members."""
    for snapshot in due_snapshots(facts.snapshots):
        judged = _judge(snapshot, facts, storage)
        found = _choose_position(snapshot, facts, writer, storage) if isinstance(judged, Passed) else judged
        yield from write_snapshot_status(snapshot, _render(snapshot, found, facts))


def _choose_position(
    snapshot: Snapshot, facts: Facts, writer: InstanceStatus | None, storage: Sequence[StorageStatus]
) -> Position | Unpinned:
    change = facts.cluster.status.last_version_change
    if (left := read_left_lsn(change)) and snapshot.left_behind == format_lsn(left):
        return Position(lsn=left, epoch=change.epoch, major=change.old, at=timestamp(change.time))
    if snapshot.last_replayed and find_stranded_instance(facts) and (lsn := find_stranded_position(facts)):
        return Position(lsn=lsn, epoch=facts.cluster.status.epoch)
    return decide_position(writer, storage, facts.member_count - facts.write_quorum + 1)


def lacks_pins(facts: Facts) -> bool:
    """Whether some Snapshot has an LSN that the observed volume configuration does not protect from deletion yet."""
    due = due_snapshots(facts.snapshots)
    return any(pinned_position(s) is not None and not _has_pin(facts.volume, s) for s in due)


def _judge(snapshot: Snapshot, facts: Facts, storage: Sequence[StorageStatus]) -> Kept | Passed | Unpinned:
    """Check whether the storage nodes retain the data for a Snapshot's LSN.

    A Snapshot without an LSN yields `Passed`, which makes the caller choose a new LSN.
    """
    position = pinned_position(snapshot)
    if position is None:
        return Passed()
    pin = Pin(name=pin_name(snapshot.name), lsn=position)
    if facts.volume is None or not _has_pin(facts.volume, snapshot):
        return Unpinned(reason="Pinning", message=_await_members(pin.lsn))
    judged = judge_pin(pin, facts.volume.config, storage)
    if isinstance(judged, Kept) and not _is_replayed(facts, position):
        message = f"it is taken once a replica has replayed up to {format_lsn(pin.lsn)}; see condition ReplayRunning"
        return Unpinned(reason="Replaying", message=message)
    return judged


def _is_replayed(facts: Facts, lsn: int) -> bool:
    """Return whether some replica has replayed up to `lsn`, and no replica is known to have diverged."""
    replicas = facts.replicas.values()
    return any(each.replay_lsn >= lsn for each in replicas) and not any(each.differing for each in replicas)


def _has_pin(volume: Volume | None, snapshot: Snapshot) -> bool:
    pins = {pin.name: pin.lsn for pin in (volume.config.pins if volume else None) or ()}
    return pins.get(pin_name(snapshot.name)) == pinned_position(snapshot)


def orphan_steps(snapshot: Snapshot, *, removed: bool, now: float) -> Iterator[Patch]:
    """Report that a Snapshot cannot be taken, because its cluster does not exist or is being `removed`."""
    phase, reason = (FAILED, "ClusterDeleted") if removed else (CREATING, "ClusterMissing")
    missing = f"there is no DBCluster {snapshot.cluster!r} in this namespace; it is taken once there is one"
    message = f"DBCluster {snapshot.cluster!r} is being deleted; delete the Snapshot" if removed else missing
    yield from write_snapshot_status(
        snapshot, render_snapshot_phase(snapshot, phase, reason, message, now=rfc3339(now))
    )


def postponed_snapshot_steps(facts: Facts) -> Iterator[Patch]:
    """Report on each pending Snapshot that it waits until its stopped cluster is started."""
    stopped = Unpinned(reason="ClusterStopped", message="its DBCluster is stopped; it is taken after the start")
    for snapshot in due_snapshots(facts.snapshots):
        yield from write_snapshot_status(snapshot, _render(snapshot, stopped, facts))


def log_start_steps(facts: Facts) -> Iterator[Patch]:
    """Advance each Snapshot's `status.logStart`, where its restore begins replay, if a newer page image allows it.

    This happens when a page image that was still being written when the Snapshot was taken has completed.
    """
    statuses = (pod.storage_status for pod in facts.member_pods)
    images = {image for status in statuses if status for image in status.images if image.complete}
    for snapshot in facts.snapshots:
        lsn = pinned_position(snapshot)
        needed = snapshot.status.get("logBytes")
        if lsn is None or snapshot.deleting or snapshot.released or not isinstance(needed, int):
            continue
        start = max((image.redo_lsn for image in images if image.end_lsn <= lsn), default=0)
        if snapshot.status.get("status") == AVAILABLE and lsn - start < needed:
            yield from write_snapshot_status(snapshot, {"status": AVAILABLE, **_render_log(Kept(lsn=lsn, start=start))})


def write_snapshot_status(snapshot: Snapshot, status: SnapshotStatus) -> Iterator[Patch]:
    """Patch a Snapshot's status if it changed, unless another client has written the object since it was read.

    A rejected patch is only logged and later retried, because failing the pass on each conflict would make the
    cluster's status flap.
    """
    if {key: snapshot.status.get(key) for key in status} != status:
        body = {"metadata": {"resourceVersion": snapshot.version}, "status": status}
        yield Patch(kind="Snapshot", name=snapshot.name, body=body, status=True, optional=True)


def _render(snapshot: Snapshot, found: Position | Kept | Unpinned, facts: Facts) -> SnapshotStatus:
    """Return a Snapshot's status after its LSN was chosen, its data was confirmed as retained, or it has to wait."""
    now = rfc3339(facts.now)
    match found:
        case Position():
            variant = facts.cluster.spec.image_variant
            return {
                **render_snapshot_phase(snapshot, CREATING, "Pinning", _await_members(found.lsn), now=now),
                "lsn": format_lsn(found.lsn),
                "epoch": found.epoch,
                "clusterUid": facts.cluster.volume_id,
                "time": rfc3339(found.at) if found.at else now,
                "engineVersion": found.major or facts.cluster.spec.engine_version,
                **({"imageVariant": variant} if variant else {}),
                **_render_key(facts.volume),
                **({"rebuilds": facts.volume.config.rebuilds} if facts.volume and facts.volume.config.rebuilds else {}),
            }
        case Kept():
            message = f"pinned at {format_lsn(found.lsn)}"
            return render_snapshot_phase(snapshot, AVAILABLE, "Available", message, now=now) | _render_log(found)
        case Unpinned():
            return render_snapshot_phase(snapshot, CREATING, found.reason, found.message, now=now)
        case _:
            assert_never(found)


def _render_log(kept: Kept) -> SnapshotStatus:
    return {"logStart": format_lsn(kept.start), "logBytes": max(kept.lsn - kept.start, 0)} if kept.start else {}


def _render_key(volume: Volume | None) -> SnapshotStatus:
    """Return the Snapshot status fields that identify the volume's KMS key; empty if the volume is not encrypted.

    A restore of the Snapshot needs them after the cluster has been deleted.
    """
    if volume is None or not volume.config.encrypted:
        return {}
    key_id = volume.config.kms_key_id
    secret = volume.config.kms_secret
    named = secret and not key_id.startswith(SECRET_SCHEME)
    return {"kmsKeyId": key_id, **({"kmsSecret": {"name": secret}} if named else {})}


def restorable_condition(restorable: bool) -> Condition:
    """Return the deprecated condition that repeats `status.restorable`."""
    if restorable:
        return condition(RESTORABLE, True, "Available", "a new cluster can begin with it")
    return condition(RESTORABLE, False, "NotAvailable", "it has not been taken; see condition Ready")


def _await_members(lsn: int) -> str:
    return f"it is taken once a write quorum of the storage nodes knows that it pins {format_lsn(lsn)}"


def render_snapshot_phase(snapshot: Snapshot, phase: str, reason: str, message: str, *, now: str) -> SnapshotStatus:
    """Return a Snapshot's phase (`status.status`), with the status fields and conditions that follow from it."""
    available = phase == AVAILABLE
    fresh = [condition("Ready", available, reason, message), restorable_condition(available)]
    before = snapshot.status.get("conditions") or ()
    conditions = stamp_conditions(fresh, before, generation=snapshot.generation, now=now)
    return {"status": phase, "restorable": available, "conditions": conditions}
