"""Fixes the end of the log of a cluster that is being deleted or stopped.

It does so by winning an election for an epoch that writes nothing. A writer that stops right after a commit may not
have announced its last durable LSN, so no storage node may serve that commit. The election recovers it, as in a
failover. The leadership is then kept, so that an instance that outlives its pod's deletion cannot be elected.

See docs/design/backup.md#the-final-backup.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.volume import Lsn, format_lsn
from borealis_engine.instance.agent.attachment import InstanceIdentity
from borealis_engine.instance.agent.failover.takeover import campaign
from borealis_engine.volume.client.errors import ImageNotMade, LeadershipEnded
from borealis_engine.volume.client.log.leadership import Leadership
from borealis_engine.volume.client.log.log_format import LogFormat
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.lineage import LeaderKind, Office
from borealis_engine.volume.core.messages import History
from borealis_engine.volume.proto.image import Image

log = logging.getLogger(__name__)
LOOK_S: Final = 0.5  # seconds between checks for new addresses of the members


@dataclass(frozen=True, slots=True, kw_only=True)
class FinalEnd:
    """The end of the log after writers were fenced. It includes all commits acknowledged before Unix time `at`."""

    history: History  # empty if the volume was never created
    end: Lsn
    at: float


async def hold_log_end(
    members: Members, identity: InstanceIdentity, log_format: LogFormat, tell: Callable[[FinalEnd | None], None]
) -> None:
    """Fence all writers by becoming the volume's leader, and remain the leader until cancelled.

    `tell` is called with the end of the log once it is fixed, and with None when the leadership ends. Raise
    LeadershipEnded if the election fails or the leadership is lost.
    """
    leadership = Leadership(
        config=members.config,
        tls=identity.tls,
        lease=identity.lease,
        log=log_format,
        make_image=_refuse_creation,
        keys=members.keys,
        office=Office(kind=LeaderKind.FENCE),
    )
    try:
        elected = await campaign(leadership, lease=identity.lease)
        log.info(
            "fenced writers for the final backup; the transaction log ends at %s",
            format_lsn(elected.end),
            extra={"epoch": elected.epoch},
        )
        tell(FinalEnd(history=elected.history, end=elected.end, at=time.time()))
        while not leadership.ended.done():
            leadership.configure(members.config)
            await asyncio.wait([leadership.ended], timeout=LOOK_S)
        leadership.ended.result()
    except LeadershipEnded as error:
        if not leadership.creating:
            raise LeadershipEnded(f"the end of the log cannot be fixed: {error}") from error
    finally:
        tell(None)
        await leadership.aclose(resign=True)
    tell(FinalEnd(history=(), end=Lsn(0), at=time.time()))
    await asyncio.Event().wait()


async def _refuse_creation() -> Image:
    raise ImageNotMade("a materializer makes no new volume")
