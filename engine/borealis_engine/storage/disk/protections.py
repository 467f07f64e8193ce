"""Stores which leases on spilled pages belong to writers, so that they are still protected after a restart.

The file is written only when a protection is added or changed. It may therefore list protections that have ended.
"""

import json
import logging
from collections.abc import Iterable
from dataclasses import asdict
from typing import Final

from borealis_engine.contract.volume import Epoch
from borealis_engine.storage.disk.disk import Disk
from borealis_engine.storage.disk.errors import DiskCorrupt, disk_errors
from borealis_engine.storage.disk.notes import read_note, write_note
from borealis_engine.storage.disk.spill import list_private_blobs
from borealis_engine.volume.core.messages import ProtectSpill

log = logging.getLogger(__name__)
PROTECTIONS: Final = "protected-leases"
UNKNOWN_EPOCH: Final = Epoch(1 << 62)  # no epoch is later


def read_protections(disk: Disk) -> list[ProtectSpill]:
    """Return the stored protections. If their file is damaged, every lease on the disk counts as protected."""
    if PROTECTIONS not in disk.list(""):
        return []
    try:
        stored = json.loads(read_note(disk, PROTECTIONS))
    except DiskCorrupt as error:
        log.warning("keeping all spilled pages, because any of them may be a writer's: %s", error)
        leases = {blob.lease for blob in list_private_blobs(disk)}
        return [ProtectSpill(lease=lease, epoch=UNKNOWN_EPOCH) for lease in leases]
    return [ProtectSpill(lease=each["lease"], epoch=each["epoch"], image=each["image"]) for each in stored]


def write_protections(disk: Disk, protections: Iterable[ProtectSpill]) -> None:
    """Durably replace the stored protections."""
    with disk_errors("protecting the writer's spilled pages"):
        write_note(disk, PROTECTIONS, json.dumps([asdict(each) for each in protections]))
