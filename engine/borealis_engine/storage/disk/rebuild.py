"""Empties the disk of a member whose volume is rebuilt from the log of another region.

The disk's identity, its blobs, and the page images that clones still read are kept.

Invariant: the rebuild is recorded in the stored configuration only after the old log and its page images have been
deleted. After a crash in between, the next startup therefore repeats the deletion. A damaged identity or configuration
file never causes the old log to be kept, or the new log to be deleted.

See docs/design/regions.md#regions.
"""

from contextlib import closing

from borealis_engine.contract.formats import FormatTooNew
from borealis_engine.contract.volume import VolumeConfig, parse
from borealis_engine.storage.disk import images, journal_file, summaries
from borealis_engine.storage.disk.blobs import Blobs
from borealis_engine.storage.disk.disk import Disk
from borealis_engine.storage.disk.errors import DiskCorrupt, disk_errors
from borealis_engine.storage.disk.member import VOLUME, open_store, read_identity, read_volume
from borealis_engine.storage.disk.notes import write_note
from borealis_engine.storage.disk.recovery import create_journal


def rebuild_if_due(disk: Disk, given: VolumeConfig, member: str) -> bool:
    """Delete the log and page images on this disk if they predate the volume's rebuild from another region.

    Return whether they were deleted. If the identity or configuration file is damaged, the journal has to be opened to
    decide that, and the errors of `open_store` propagate.
    """
    if not given.rebuilds:
        return False
    with disk_errors("emptying the disk for a rebuild"):
        try:
            kept = parse(read_volume(disk))
        except FormatTooNew:
            return False  # the node refuses that disk
        except DiskCorrupt, ValueError:
            kept = None
        if not _is_due(disk, given, kept, member):
            return False
        for folder in (journal_file.FOLDER, summaries.FOLDER, images.FOLDER):
            disk.make_folder(folder)
            for name in disk.list(folder):
                disk.remove(f"{folder}/{name}")
            disk.sync_directory(folder)
        create_journal(disk, member=member)
        blobs = Blobs(disk)
        for image in (blobs.images.keys() | blobs.unreadable.keys()) - given.lent:
            blobs.forget(image)
        if kept is not None:  # a damaged one may have been newer than `given`, so the operator has to replace it
            write_note(disk, VOLUME, given.to_json())
    return True


def _is_due(disk: Disk, given: VolumeConfig, kept: VolumeConfig | None, member: str) -> bool:
    if kept is not None and (kept.rebuilds >= given.rebuilds or kept.cluster_uid != given.cluster_uid):
        return False
    try:
        identity = read_identity(disk)
    except DiskCorrupt:
        identity = None
    if identity is None and not (kept and disk.list(journal_file.FOLDER)):
        return False  # it is empty, or opening it reports the damage
    if identity is not None and (identity.member, identity.cluster_uid) != (member, given.cluster_uid):
        return False
    if identity is not None and kept is not None:
        return True
    # This also rewrites a damaged identity, if the journal is this member's
    with closing(open_store(disk, member=member, cluster_uid=given.cluster_uid, allow_format=False).journal) as journal:
        state = journal.state
        last = given.regions.rebuilt_after if given.regions else 0
    # Each leader of the rebuilt volume has an epoch above `last`, and the first entry is that of image 0
    epochs = [max(state.promised, state.epoch), *(entry.epoch for entry in state.history[1:])]
    return kept is not None or min(epochs) <= last
