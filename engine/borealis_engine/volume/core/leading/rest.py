"""Computes when the leader of an idle volume next has something to do, so that its process can sleep until then.

Invariant: the sleep delays no heartbeat, and never outlasts the lease.
"""

from typing import Final

from borealis_engine.volume.core.leading.leader import BEATS_PER_LEASE, Leader
from borealis_engine.volume.core.leading.peer import PeerStage

SLACK_S: Final = 0.002  # seconds; a timer may fire a millisecond early, and the heartbeat would not be due yet


def find_rest(leader: Leader, *, lease: float) -> float | None:
    """Return when the next heartbeat is due, if all members have acked the whole log. Return None otherwise.

    `lease` is the lease period in seconds, from which the heartbeat interval is derived.
    """
    peers = leader.electorate.peers
    end = leader.window.end
    owing = any(peer.stage is not PeerStage.STREAMING or peer.beats or peer.acked != end for peer in peers)
    if owing or leader.announce_at is not None:
        return None
    return min(min(peer.beat_at for peer in peers) + lease / BEATS_PER_LEASE + SLACK_S, leader.lease_until)
