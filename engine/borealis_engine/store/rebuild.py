"""Empties the disk of a member whose volume begins anew with the log of another region (decision 100).

Invariant: the configuration on the disk names the rebuild only after the old log and its images are gone. So a crash on
the way makes the next start do all again. Identity and blobs stay, and so do the images that are lent.
"""

from borealis_engine.contract.volume import VolumeConfig, parse
from borealis_engine.store import images, journal_file, summaries
from borealis_engine.store.blobs import Blobs
from borealis_engine.store.disk import Disk
from borealis_engine.store.errors import DiskCorrupt, disk_errors
from borealis_engine.store.member import IDENTITY, VOLUME, read_identity, read_volume
from borealis_engine.store.notes import write_note
from borealis_engine.store.recovery import create_journal


def rebuild_if_due(disk: Disk, given: VolumeConfig, member: str) -> bool:
    """Empty this member's disk if it holds the log from before a rebuild. Return whether it did."""
    with disk_errors("emptying the disk for a rebuild"):
        if not _is_due(disk, given, member):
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
        write_note(disk, VOLUME, given.to_json())
    return True


def _is_due(disk: Disk, given: VolumeConfig, member: str) -> bool:
    """Return False also for a disk that does not show whose it is, or what it holds: opening it reports that."""
    if not given.rebuilds or IDENTITY not in disk.list(""):
        return False
    try:
        identity, kept = read_identity(disk), parse(read_volume(disk))
    except (DiskCorrupt, ValueError):
        return False
    is_own = (identity.member, identity.cluster_uid) == (member, given.cluster_uid)
    return is_own and kept.rebuilds < given.rebuilds
