"""Makes a self-contained page image for a Snapshot, so that it no longer retains the volume's log.

Such an image is the database as a clean shutdown at the Snapshot's position has left it. It shares the blobs of older
images, belongs to no epoch, and has the few bytes of log that it needs in its manifest.

See docs/design/backup.md#snapshot-images.
"""

import time
from collections.abc import Callable
from contextlib import aclosing
from dataclasses import replace
from functools import partial
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.instance.agent.travel.origin import VolumeOrigin
from borealis_engine.instance.agent.travel.restoration import restore_point
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.volume.client.images import ImageClient
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.journal import NOBODY, NOWHERE
from borealis_engine.volume.core.placement import largest_blob
from borealis_engine.volume.core.point import Point
from borealis_engine.volume.proto.manifest import parse_manifest, render_manifest

NO_SPACE: Final = "the storage nodes have no space for its pages: enlarge their claims"


async def make_own_image(
    members: Members,
    images: ImageClient,
    engine: SqlEngine,
    setup: InstanceSetup,
    lsn: Lsn,
    *,
    zone: str,
    tell: Callable[[str], None],
    above: Lsn = NOWHERE,
) -> str:
    """Publish a self-contained page image of the database as of `lsn`, for a Snapshot, and return its name.

    The image is assigned a log position higher than `above`, because storage nodes of release 0.3.0 refuse an image
    whose position is below that of their newest one. `tell` receives progress messages. Raise one of
    `restoration.FAILURES` on failure.
    """
    on_full = partial(tell, NO_SPACE)
    async with (
        aclosing(VolumeOrigin(Point(lsn=lsn), members, zone=zone)) as origin,
        aclosing(images.open_stream()) as stream,
        restore_point(origin, engine, setup, keys=members.keys, stream=stream, tell=tell) as restored,
    ):
        tell("uploading its pages to the storage nodes")
        size = restored.image.alignment
        start = Lsn((max(restored.lowest, above) // size + 2) * size)
        captured, log = await restored.make_image(
            start,
            NOBODY,
            system_identifier=restored.image.system_identifier,
            made_at=time.time(),
            largest_blob=largest_blob(members.config),
            image_format=members.config.image_format,
            on_full=on_full,
        )
        manifest = render_manifest(replace(parse_manifest(captured.manifest), log=log))
        return await images.publish(manifest, captured.blobs, on_full=on_full)
