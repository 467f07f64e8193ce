"""Bring disks that were restored from copies into service. Each may date from a different moment.

An election relies on each commit being on a write quorum, which such copies do not ensure. So the storage nodes first
report where their logs end, and then the least advanced ones stay down until a new writer has been elected.

Invariants: every quorum that can elect a writer includes the most advanced disk. No storage node is replaced because
its disk is restored late. The new log never goes into the earlier backup, which may have other commits at the same
LSNs.

See docs/design/operator.md#adoption.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

from borealis_engine.contract.status import StorageStatus
from borealis_engine.contract.volume import VolumeConfig, format_lsn

from borealis_operator.api.adoption import ADOPTION, ANNOTATION_WITHOUT, Adoption, Stage, read_forgone
from borealis_operator.api.errors import AdoptionPending
from borealis_operator.api.fields import section
from borealis_operator.api.snapshot import pinned_position
from borealis_operator.plan.actions import Action, Announce, Delete, InOrder, Patch, Replace
from borealis_operator.plan.facts import Facts, Volume
from borealis_operator.plan.idle import end_pods
from borealis_operator.plan.snapshots.taking import FAILED, SnapshotStatus, render_snapshot_phase
from borealis_operator.plan.storage.configuration import FORMATTED, known_versions
from borealis_operator.plan.storage.snapshot_images import snapshot_loans
from borealis_operator.render.objects import render_volume, rfc3339

LATER: Final = "it was taken after the restored disks were copied, and no backup has it; delete the Snapshot"


def restoration_steps(facts: Facts) -> Iterator[Action]:
    """Advance the adoption of disks that were restored from copies, if its current stage is complete.

    The stages are comparing where the disks' logs end, and electing a writer. A reconcile pass in which this yields an
    action does nothing else.
    """
    adoption = facts.cluster.adoption
    volume = facts.volume
    if adoption is None or volume is None:
        return
    reports = _read_reports(facts, volume.config)
    if adoption.stage is Stage.COMPARING:
        if reports and not _list_awaited(facts, volume.config) and facts.pods == facts.storage_pods:
            yield InOrder(parts=tuple(_end_comparison(facts, volume, adoption, reports)))
    elif adoption.backup_owner != volume.config.backup_owner:  # the ConfigMap was put back, or made again
        yield _write_config(facts, volume, adoption)
    elif adoption.stage is Stage.ELECTING:
        begun = [status for status in reports.values() if status.epoch > adoption.promised]
        if len(begun) >= volume.config.write_quorum:
            yield _write_stage(facts, {"stage": Stage.DONE.value, "held": None})


def may_elect(facts: Facts) -> bool:
    """Return whether pods that could be elected as the volume's leader, such as instances, may run.

    After disks were restored from copies, the storage nodes with the oldest data must be stopped first. Otherwise an
    election among those nodes could miss commits that other disks have.
    """
    adoption = facts.cluster.adoption
    if adoption is None or adoption.stage is Stage.DONE:
        return True
    return adoption.stage is Stage.ELECTING and not any(pod.name in adoption.held for pod in facts.storage_pods)


def held_member_steps(facts: Facts) -> Iterator[Delete]:
    """Delete the storage pods whose restored disks are furthest behind, so that they miss the first election."""
    return end_pods(pod for pod in facts.storage_pods if pod.name in facts.cluster.held_members)


def explain_comparison(facts: Facts) -> AdoptionPending | None:
    """Return an error that says why the logs on restored disks cannot be compared yet.

    Return None unless the cluster is adopting such disks, and has yet to find the one with the longest log.
    """
    if facts.volume is None or facts.cluster.adoption is None or facts.cluster.adoption.stage is not Stage.COMPARING:
        return None
    if not (awaited := _list_awaited(facts, facts.volume.config)):
        return AdoptionPending("the restored disks are compared once the restored pods have ended")
    return AdoptionPending(
        f"no instance starts until each restored disk has reported its last commit: waiting for {', '.join(awaited)}; "
        f"if that lasts, see condition StorageHealthy, or give a disk up by listing it in {ANNOTATION_WITHOUT}"
    )


def _read_reports(facts: Facts, config: VolumeConfig) -> dict[str, StorageStatus]:
    """Return the statuses of the members with a formatted disk and the current membership generation, by name."""
    statuses = {pod.name: it for pod in facts.member_pods if (it := pod.storage_status) and not pod.terminating}
    return {name: it for name, it in statuses.items() if it.state in FORMATTED and it.generation == config.generation}


def _list_awaited(facts: Facts, config: VolumeConfig) -> list[str]:
    settled = _read_reports(facts, config).keys() | read_forgone(facts.cluster.annotations)
    return [member.name for member in config.members if member.name not in settled]


def _end_comparison(
    facts: Facts, volume: Volume, adoption: Adoption, reports: dict[str, StorageStatus]
) -> Iterator[Action]:
    """Finish comparing the restored disks, and choose the members that vote in the first election.

    The election must include a disk with the longest log. If a read quorum has that log, every election does, and all
    members may vote. Otherwise only the most advanced members, just enough for a write quorum, keep running.
    """
    config = volume.config
    ranks = {name: (it.epoch, it.flush_lsn) for name, it in reports.items()}
    ranked = sorted(ranks, key=lambda name: (ranks[name], name), reverse=True)
    epoch, end = ranks[ranked[0]]
    is_level = list(ranks.values()).count((epoch, end)) >= config.read_quorum and len(ranks) == len(config.members)
    held = [] if is_level else [m.name for m in config.members if m.name not in ranked[: config.write_quorum]]
    yield _write_config(facts, volume, adoption)
    yield from _disown_later_snapshots(facts, config, epoch=epoch, end=end)
    yield from _pin_snapshots_again(facts, config, start=min(it.log_start for it in reports.values()))
    promised = max(it.promised for it in reports.values())
    fields = {"stage": Stage.ELECTING.value, "held": held or None, "promised": promised, "lsn": format_lsn(end)}
    # A recorded epoch that the disks never saw would make each new writer look fenced
    yield _write_stage(facts, fields, epoch=min(facts.cluster.status.epoch, max(epoch, 1)))
    message = (
        f"the database continues from {format_lsn(end)}, where the log of {ranked[0]}, the most advanced disk, "
        f"ends. Later commits are lost, unless the earlier backup (uid {config.backup_uid}) has them; it stays as it is"
    )
    yield Announce(reason="VolumeRestored", message=message, warning=True)


def _write_config(facts: Facts, volume: Volume, adoption: Adoption) -> Replace:
    """Return the update of the volume's ConfigMap after its disks were restored from copies.

    The new revision number is higher than any that a pod reports, because a restored disk may hold a different
    configuration under the ConfigMap's current revision number.
    """
    revision = max((volume.config.revision, *(each for _, each in known_versions(facts.pods).values()))) + 1
    loans = tuple(sorted({*volume.config.loans, *snapshot_loans(facts, volume.config)}))
    config = replace(volume.config, backup_owner=adoption.backup_owner, loans=loans, revision=revision)
    return Replace(manifest=render_volume(facts.cluster, config, resource_version=volume.resource_version))


def _write_stage(facts: Facts, fields: Mapping[str, object], **status: object) -> Patch:
    body = {"status": {ADOPTION: {**fields, "time": rfc3339(facts.now)}, **status}}
    return Patch(kind="DBCluster", name=facts.cluster.name, body=body, status=True)


def _pin_snapshots_again(facts: Facts, config: VolumeConfig, *, start: int) -> Iterator[Patch]:
    """Clear `status.image` of each Snapshot whose log the restored disks still have, so that it is checked again.

    The Snapshot's page image may have been created after the disks were copied, and so be missing from them. `start` is
    the oldest LSN on the disks.
    """
    for each in facts.snapshots:
        if each.image and each.rebuilds == config.rebuilds and start <= (pinned_position(each) or 0):
            yield Patch(kind="Snapshot", name=each.name, body={"status": {"image": None}}, status=True)


def _disown_later_snapshots(facts: Facts, config: VolumeConfig, *, epoch: int, end: int) -> Iterator[Patch]:
    """Mark Snapshots that are newer than the restored disks as backup-only, or as failed if no backup has them.

    Their LSNs will refer to different data on this volume.
    """
    for snapshot in facts.snapshots:
        lsn = pinned_position(snapshot)
        if (
            lsn is None
            or snapshot.rebuilds != config.rebuilds
            or (snapshot.status.get("epoch", 0), lsn) <= (epoch, end)
        ):
            continue
        status: SnapshotStatus = {"backup": {**section(snapshot.status, "backup"), "only": True}}
        if snapshot.backup is None:
            status = {
                **render_snapshot_phase(snapshot, FAILED, "NotRestored", LATER, now=rfc3339(facts.now)),
                "lsn": None,
            }
        yield Patch(kind="Snapshot", name=snapshot.name, body={"status": status}, status=True)
