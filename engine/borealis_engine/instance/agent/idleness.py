"""Detects whether an instance is idle, so that `service.rest` can slow its polling. This sends no requests."""

import time

from borealis_engine.contract.status import Role
from borealis_engine.instance.agent.attachment import Attachment
from borealis_engine.volume.client.log.record_stream import SILENCE_S


def observe_idleness(attachment: Attachment) -> object:
    """Return a fingerprint of client activity. If two calls return the same one, the instance was idle in between.

    Return None if the instance is not ready, has log to replay, or may be busy for another reason.
    """
    replica = attachment.replica
    if replica is None or not attachment.state.ready:
        return None
    if attachment.state.role is not Role.WRITER:
        is_fed = not replica.records.gone and time.monotonic() - replica.records.heard_at < SILENCE_S
        if not (is_fed and attachment.following.has_replayed_all) or attachment.following.standstill.reason:
            return None
    return replica.server.process.observe_clients()
