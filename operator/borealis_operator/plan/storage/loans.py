"""Track the source volumes that a clone reads, and the page images that a source retains for clones.

Invariant: a source never releases such an image (a loan) merely because a pod is unreachable. A clone stops using its
sources once all of its storage nodes report that they have copied every borrowed blob. The source releases the page
images once the clone's status shows this, or the clone is deleted.

See docs/design/backup.md#clones.
"""

from dataclasses import replace
from typing import Any

from borealis_engine.contract.regions import GlobalConfig
from borealis_engine.contract.versions import Level
from borealis_engine.contract.volume import LentImage, OriginBackup, OriginVolume, VolumeConfig

from borealis_operator.api.clone import COPYING, INDEPENDENT, RESTORING, SHARING
from borealis_operator.api.fields import section
from borealis_operator.plan.compatibility import find_older
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.storage.snapshot_images import snapshot_loans


def wanted_loans(facts: Facts, config: VolumeConfig) -> tuple[LentImage, ...]:
    """Return the page images that this volume must retain for its clones and its Snapshots.

    No image is promised to a new clone while a storage node runs an older release, which would delete the image anyway.
    """
    needy = {clone.uid for clone in facts.clones}
    loans = {loan for loan in config.loans if loan.clone in needy}
    loans |= snapshot_loans(facts, config)
    # Only the written status protects a clone from a deletion in the foreground (docs/design/backup.md#deletion).
    protected = [clone for clone in facts.own_clones if clone.name in facts.cluster.status.clones]
    if not find_older(facts.storage_pods, Level.TIME_TRAVEL):
        loans |= {LentImage(clone=clone.uid, image=image) for clone in protected for image in clone.images}
    return tuple(sorted(loans))


def find_new_borrowers(facts: Facts, config: VolumeConfig | None) -> tuple[str, ...]:
    """Return the names of the clones for which this volume starts to retain a page image once `config` is written."""
    if config is None or facts.volume is None:
        return ()
    granted = {loan.clone for loan in config.loans if loan not in facts.volume.config.loans}
    return tuple(clone.name for clone in facts.own_clones if clone.uid in granted)


def wanted_origins(facts: Facts, config: VolumeConfig) -> tuple[OriginVolume, ...]:
    """Return the source volumes from which this clone still reads pages, with their current addresses."""
    source = facts.source_volume
    if _is_independent(facts, config):
        return ()
    if source is None or (config.origins and config.origins[0].config.cluster_uid != source.config.cluster_uid):
        return config.origins
    own = tuple(loan for loan in source.config.loans if loan.clone == config.cluster_uid)
    bare = replace(source.config, pins=(), backup_pins=None, earlier_pins=(), origins=(), loans=own, snapshot_due=None)
    # A clone needs only these fields of the source's global configuration
    regions = bare.regions and GlobalConfig(region=bare.regions.region, rebuilds=bare.rebuilds)
    nearest = replace(source, config=replace(bare, regions=regions))
    # The source's pins come and go. They are no reason for a new revision here.
    if config.origins and replace(config.origins[0].config, revision=source.config.revision) == nearest.config:
        nearest = config.origins[0]
    return (nearest, *source.config.origins)


def wanted_origin_backup(facts: Facts, config: VolumeConfig) -> OriginBackup | None:
    """Return the backup from which this restored volume still reads pages on demand; None if none."""
    known = config.origin_backup
    origin = facts.cluster.spec.origin
    if known is not None:
        # What a storage node says at an earlier revision may be from before the first image
        is_independent = known.begun and _is_independent(facts, config)
        return None if is_independent else replace(known, begun=known.begun or facts.cluster.status.epoch > 0)
    if origin is None or (backup := origin.backup) is None:
        return None
    return OriginBackup(
        url=backup.url, cluster=origin.cluster, uid=backup.uid, secret=backup.secret, borrower=config.cluster_uid
    )


def _is_independent(facts: Facts, config: VolumeConfig) -> bool:
    """Return whether a cloned or restored volume has copied all blobs from its source, and no longer needs it.

    Only reports for the configuration's current revision count. An older report may predate the volume's first page
    image, when there was nothing to copy yet.
    """
    by_name = {pod.name: pod.storage_status for pod in facts.storage_pods}
    statuses = [by_name.get(node.name) for node in config.storage_nodes]
    is_independent = all(
        s and s.images and s.pages_revision == config.revision and not s.bytes_borrowed for s in statuses
    )
    return is_independent and facts.cluster.status.epoch > 0


def render_source_status(facts: Facts) -> dict[str, Any] | None:
    """Return `status.source`, which shows whether a clone or restore still reads from its source; None if neither."""
    before = dict(section(facts.cluster.status.raw, "source"))
    config = facts.volume.config if facts.volume else None
    begun = facts.cluster.status.epoch > 0
    if config is None or not (config.borrows or (begun and before)):
        return before or None
    if not config.borrows:
        return {**before, "state": INDEPENDENT, "images": []}
    statuses = [status for pod in facts.storage_pods if (status := pod.storage_status)]
    images = {image.borrows for status in statuses for image in status.images if image.borrows}
    running_state = SHARING if config.copy_on_write else COPYING
    return {
        **({"cluster": config.origins[0].cluster} if config.origins else {}),
        **({"backup": config.origin_backup.url} if config.origin_backup else {}),
        "state": running_state if begun else RESTORING,
        "images": sorted(images.union(before.get("images") or ())),
    }
