"""Rebuild the volume of a secondary that can no longer follow the primary's log.

Invariant: a rebuild loses no data. It waits until the commits that only this region has are in a Snapshot, every
Snapshot has its own page image or is in the backup, and no clone reads the volume. It starts only while the primary is
reachable.

See docs/design/regions.md#regions.
"""

import itertools
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Final

from borealis_engine.contract.names import ENV_VOLUME
from borealis_engine.contract.regions import GatewayStatus, GlobalConfig, RelayState
from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.api.fields import timestamp
from borealis_operator.api.pods.containers import read_variable
from borealis_operator.api.snapshot import Snapshot, pinned_position
from borealis_operator.plan.actions import Action, Announce, Create, Delete
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.lifecycle.agenda import Removed
from borealis_operator.plan.lifecycle.only_copy import find_only_copy
from borealis_operator.plan.storage.snapshot_images import write_own_image
from borealis_operator.render.objects import render_diverged_snapshot

STORING_S: Final = 120.0  # seconds after a Snapshot was taken for which a rebuild waits for the backup to keep it


@dataclass(frozen=True, slots=True, kw_only=True)
class RebuildPlan:
    """The next actions towards recreating a secondary's volume from the primary, and what that still waits for."""

    config: GlobalConfig
    steps: tuple[Action, ...] = ()
    waits_for: str = ""


def plan_rebuild(facts: Facts, config: VolumeConfig, known: GlobalConfig) -> RebuildPlan:
    """Plan the next step in recreating a secondary's volume, if it has diverged from the primary or is too far behind.

    `config` is the volume configuration that this pass writes, including the page images retained for all Snapshots.
    """
    seen = facts.gateway_status
    if seen is None or known.mandate.primary == known.region:
        return RebuildPlan(config=known)
    if seen.state not in (RelayState.DIVERGED, RelayState.OUTDATED):
        return RebuildPlan(config=replace(known, keep={}))
    name = _name_snapshot(facts, known, seen)
    diverged = seen.state is RelayState.DIVERGED and known.seeded
    if diverged and name not in facts.snapshot_names:
        create = Create(manifest=render_diverged_snapshot(facts.cluster, name))
        return RebuildPlan(config=known, steps=(create,), waits_for=f"Snapshot {name} is taken")
    if known.seeded and (keeping := _keep_snapshots(facts, known, seen)):
        return keeping
    known = replace(known, keep={})
    if blocker := _find_blocker(facts, config, known, seen):
        return RebuildPlan(config=known, waits_for=blocker)
    promised = [status.promised for pod in facts.storage_pods if (status := pod.storage_status)]
    last = max(facts.cluster.status.epoch, known.rebuilt_after, *promised)
    kept = f"; Snapshot {name} has all that this region had" if diverged else ""
    message = f"{seen.message}, so the volume is rebuilt from a page image of region {known.mandate.primary}{kept}"
    return RebuildPlan(
        config=replace(known, rebuilds=known.rebuilds + 1, rebuilt_after=last, seeded=False, gateway=""),
        steps=(Announce(reason="VolumeRebuilt", message=message, warning=True),),
    )


def _name_snapshot(facts: Facts, known: GlobalConfig, seen: GatewayStatus) -> str:
    """Return the name of the Snapshot that preserves a diverged secondary's commits before its volume is rebuilt.

    The name is `<cluster>-diverged-<n>`, and an existing Snapshot is reused if it has all those commits. A suffix is
    added if the name belongs to any other Snapshot, such as a user's, or one from an earlier cluster or divergence.
    """
    first = f"{facts.cluster.name}-diverged-{known.rebuilds + 1}"
    unfit = facts.snapshot_names - {each.name for each in facts.snapshots if _has_all(each, known, seen)}
    names = itertools.chain([first], (f"{first}-{number}" for number in itertools.count(2)))
    return next(name for name in names if name not in unfit)


def _has_all(snapshot: Snapshot, known: GlobalConfig, seen: GatewayStatus) -> bool:
    if _is_void(snapshot):
        return False
    if (lsn := pinned_position(snapshot)) is None:
        return not snapshot.restorable
    return snapshot.rebuilds == known.rebuilds and lsn >= seen.tip.end


def _is_void(snapshot: Snapshot) -> bool:
    return snapshot.deleting or snapshot.status.get("status") == "failed"


def _keep_snapshots(facts: Facts, known: GlobalConfig, seen: GatewayStatus) -> RebuildPlan | None:
    """Plan a page image for each Snapshot that needs the volume's log, which the volume's rebuild will discard.

    Finished images are recorded in the Snapshots' statuses. Return None once no Snapshot needs the log.
    """
    resting = [each for each in facts.snapshots if not (each.image or each.released or _is_void(each))]
    if not resting:
        return None
    taken = {each.name: lsn for each in resting if each.restorable and (lsn := pinned_position(each)) is not None}
    steps = tuple(
        write_own_image(each, seen.kept[each.name])
        for each in resting
        if each.name in seen.kept
        and known.keep == taken
        and facts.is_gateway_current  # else a name may mean an earlier Snapshot
    )
    waits_for = f"Snapshot {resting[0].name} has a page image of its own"
    return RebuildPlan(config=replace(known, keep=dict(taken)), steps=steps, waits_for=waits_for)


def _find_blocker(facts: Facts, config: VolumeConfig, known: GlobalConfig, seen: GatewayStatus) -> str:
    primary = seen.find_peer(known.mandate.primary)
    report = primary.report if primary and not primary.trouble else None
    if report is None or not (report.state is RelayState.PRIMARY or report.drains):
        return f"region {known.mandate.primary} is reachable, and writes"
    if find_only_copy(facts, Removed.LOG):
        return "a Snapshot has the commits that the primary lacks"
    if clones := [clone.name for clone in facts.own_clones if clone.reading]:
        return f"the clone {clones[0]} has copied its pages (spec.source.mode: copy), or is deleted"
    if storing := _find_storing(facts, known):
        return f"the backup keeps Snapshot {storing}, for {STORING_S:.0f} s at most"
    return f"storage node {config.joining.member.name} has joined" if config.joining else ""


def _find_storing(facts: Facts, known: GlobalConfig) -> str:
    """Return the name of a Snapshot that is still being copied to the backup, and so delays a volume rebuild; or "".

    The wait only saves space in the object store. A Snapshot that is not in the backup before the rebuild gets a full
    copy of its pages there afterwards (docs/design/backup.md#earlier-histories).
    """
    backups = (status.backup for pod in facts.materializer_pods if (status := pod.instance_status))
    if facts.cluster.spec.backup is None or any(backup and backup.trouble for backup in backups):
        return ""
    waiting = (each for each in facts.snapshots if each.awaits_backup and each.rebuilds == known.rebuilds)
    return next((each.name for each in waiting if abs(facts.now - timestamp(each.status.get("time"))) < STORING_S), "")


def outdated_pod_steps(facts: Facts, config: VolumeConfig) -> Iterator[Delete]:
    """Delete the pods from before the volume was recreated from the primary region. They cannot use the new volume."""
    for pod in facts.pods if config.rebuilds else ():
        if not pod.terminating and _read_rebuilds(facts, pod.name) < config.rebuilds:
            yield Delete(kind="Pod", name=pod.name, uid=pod.uid)


def _read_rebuilds(facts: Facts, pod: str) -> int:
    return VolumeConfig.from_json(read_variable(facts.live("Pod", pod) or {}, ENV_VOLUME)).rebuilds
