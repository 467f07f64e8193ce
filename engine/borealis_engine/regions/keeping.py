"""Gives Snapshots images of their own, so that they outlive a rebuild of the volume (decision 100).

Such an image is the database as a clean shutdown at the Snapshot's position has left it. It shares the blobs of older
images, lies in no history, and has the few bytes of log that it needs in its manifest.
"""

import time
from collections.abc import Callable
from contextlib import aclosing
from dataclasses import replace
from functools import partial

from borealis_engine.agent.travel.origin import VolumeOrigin
from borealis_engine.agent.travel.restoration import restore_point
from borealis_engine.contract.volume import Lsn
from borealis_engine.core.journal import NOBODY
from borealis_engine.core.placement import largest_blob
from borealis_engine.core.point import Point
from borealis_engine.proto.manifest import parse_manifest, render_manifest
from borealis_engine.regions.own_volume import OwnVolume
from borealis_engine.sql_engine.engine import SqlEngine
from borealis_engine.sql_engine.setup import InstanceSetup


async def keep_position(
    own: OwnVolume, engine: SqlEngine, setup: InstanceSetup, lsn: Lsn, tell: Callable[[str], None]
) -> str:
    """Publish the image for a position of the log, and return its name. Raise one of `restoration.FAILURES`."""
    members = own.members
    on_full = partial(tell, "the storage nodes have no room for its pages: see spec.storage.size")
    async with (
        aclosing(VolumeOrigin(Point(lsn=lsn), members, zone=own.zone)) as origin,
        aclosing(own.images.open_stream()) as stream,
        restore_point(origin, engine, setup, keys=members.keys, stream=stream, tell=tell) as restored,
    ):
        tell("bringing its pages to the storage nodes")
        size = restored.image.alignment
        start = Lsn((max(restored.lowest, own.durable) // size + 2) * size)  # nodes drop no image above the newest
        captured, log = await restored.make_image(
            start,
            NOBODY,
            system_identifier=restored.image.system_identifier,
            made_at=time.time(),
            largest_blob=largest_blob(members.config),
            on_full=on_full,
        )
        manifest = render_manifest(replace(parse_manifest(captured.manifest), log=log))
        return await own.images.publish(manifest, captured.blobs, on_full=on_full)
