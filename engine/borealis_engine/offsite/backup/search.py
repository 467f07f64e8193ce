"""Read-only access to the page images and log in a cluster's own backup, for the transaction search."""

from functools import partial
from pathlib import Path

from borealis_engine.contract.backup import BackupPlace
from borealis_engine.instance.agent.undo.search.stretches import SearchStart
from borealis_engine.instance.images.starting_image import StartingImage
from borealis_engine.offsite.backup.origin import BackupLog, BackupOrigin
from borealis_engine.offsite.backup.store.contents import Contents, Restorable
from borealis_engine.offsite.backup.store.object_store import ObjectStore
from borealis_engine.volume.client.log.log_until import LogUntil
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.history import backtracks
from borealis_engine.volume.core.point import Point


async def list_backup_starts(place: BackupPlace, secret: Path | None, members: Members) -> list[SearchStart]:
    """Return a search starting point for each restorable page image, oldest first.

    Raise StoreFailed or ObjectMalformed.
    """
    config = members.config
    contents = Contents(ObjectStore(place.url, secret), f"{place.cluster}/{config.backup_uid}/")
    await contents.read()
    if not (restorable := contents.find_restorable()):
        return []
    history = await contents.history()
    branches = {entry.epoch for entry in backtracks(history)}
    origin = BackupOrigin(Point(), place, secret, own=config.cluster_uid, keys=members.keys, encrypted=config.encrypted)

    def describe(found: Restorable) -> SearchStart:
        log = BackupLog(contents, history, found.end, members.keys)
        return SearchStart(
            end=found.image.end,
            made_at=0.0 if found.image.initial else found.image.made_at,
            begins_branch=found.image.epoch in branches,
            log=log,
            reach=found.end,
            open_image=partial(open_image, found, LogUntil(log, history, found.end)),
        )

    async def open_image(found: Restorable, log: LogUntil) -> StartingImage:
        origin.chosen = contents, found
        return await origin.choose_image(log)

    return [describe(found) for found in restorable]
