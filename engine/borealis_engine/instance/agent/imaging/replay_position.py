"""Publishes how far the log is known to replay. A writer needs that to give up its own files (`disk.only_copy`)."""

from contextlib import closing
from dataclasses import replace
from typing import Final

from borealis_engine.instance.agent.attachment import Attachment
from borealis_engine.service.rest import sleep_or_rest
from borealis_engine.volume.client.connections import Connections, Volume
from borealis_engine.volume.client.image_feedback import exchange_replayed
from borealis_engine.volume.core.messages import Replayed

LOOK_S: Final = 2.0
NOTHING: Final = Replayed(lsn=1)  # unlike an empty report, it shows that the cluster has a materializer


async def publish_replay_position(attachment: Attachment, volume: Volume) -> None:
    """Tell the members each new position of the materializer, and whether its replay has failed, until cancelled."""
    known = Replayed()
    with closing(Connections(volume)) as connections:
        while True:
            if _has_failed(attachment):  # a member forgets it in a restart
                failure = replace(max(known, NOTHING), has_failed=True)
                known = await exchange_replayed(connections, failure) or known
            elif (replayed := _find_position(attachment)) > known:
                known = await exchange_replayed(connections, replayed) or known
            await sleep_or_rest(LOOK_S)


def _has_failed(attachment: Attachment) -> bool:
    """Return whether the writer must keep its files. One crash suffices, because the second may take long to come."""
    return attachment.is_stranded or bool(attachment.crashes.reason or attachment.following.progress.differing)


def _find_position(attachment: Attachment) -> Replayed:
    progress = attachment.following.progress
    if attachment.replica is None or attachment.replay_error or not progress.replay:
        return NOTHING
    records = attachment.replica.records
    epoch, _ = attachment.where
    # The durable log may end inside a record, which contains no commit yet
    return Replayed(epoch=epoch, lsn=records.scanned if progress.replay >= records.whole else progress.replay)
