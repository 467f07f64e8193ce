"""Placement and disk space rules for private blobs, which hold an instance's spilled pages.

A storage node's free space has three thresholds. Below the highest one it accepts no private blob. Below the next one
it deletes private blobs. Only below the lowest one does it refuse page images, and then the log. So by the time that a
node refuses either, it holds only the writer's private blobs (`core.spill_leases`), and a small allowance of pages that
log replay has spilled. Without that allowance, no instance could start on a full volume, and the materializer could not
make the page image that frees the log.

See docs/design/cache.md#private-blobs.
"""

import re
from enum import StrEnum
from typing import Final

from borealis_engine.contract.volume import Member, VolumeConfig
from borealis_engine.volume.core.placement import draw, keys
from borealis_engine.volume.core.space_limit import choose_reserve

COPIES: Final = 2
LEASE_NAME: Final = re.compile("[0-9A-Za-z_-]{1,64}")  # it is part of a file name
LEASE_S: Final = 900.0  # of a node's running time, for which it keeps the blobs of a lease that is not renewed
ABANDONED_S: Final = 180.0  # without a renewal, after which a node that is short of space does not wait for LEASE_S
ORPHANED_S: Final = 20.0  # without a renewal, after which the operator checks whether a writer's directory still exists
# The thresholds are multiples of a node's reserve, or of this share of a large disk
UNIT_SHARE: Final = 0.02
YIELD_UNITS: Final = 3  # page images leave two reserves free, and the operator makes a volume read-only at 95 %
REFUSE_UNITS: Final = 5
REPLAY_UNITS: Final = 3  # of private blobs for replay, which are not evicted
# Seconds of log at the fastest recent rate that have to fit as well. The writer turns read-only at 1.5 s.
LOG_AHEAD_S: Final = 2.5


class Loss(StrEnum):
    """The reasons for which a storage node deletes spilled pages that their instance has not released."""

    EXPIRED = "expired"  # their lease was not renewed
    SPARE = "spare"  # space is short, and another node has a copy
    REVOKED = "revoked"  # space is short, and no spare copy is left
    DAMAGED = "damaged"


def choose_yield_mark(size: int, log_rate: float) -> int:
    """Return the free space in bytes below which a disk of `size` bytes starts evicting spilled pages.

    `log_rate` is the recent growth of the transaction log, in bytes per second.
    """
    return YIELD_UNITS * _choose_unit(size) + int(LOG_AHEAD_S * log_rate)


def choose_refusal_mark(size: int, log_rate: float) -> int:
    """Return the bytes that must remain free on a disk of `size` bytes for it to accept a spilled blob."""
    return REFUSE_UNITS * _choose_unit(size) + int(LOG_AHEAD_S * log_rate)


def choose_replay_allowance(size: int) -> int:
    """Return how many bytes of pages spilled by log replay a disk of `size` bytes keeps, even when it is full."""
    return REPLAY_UNITS * _choose_unit(size)


def _choose_unit(size: int) -> int:
    return max(choose_reserve(size), int(UNIT_SHARE * size))


def count_copies(config: VolumeConfig) -> int:
    """Return on how many storage nodes each blob of spilled pages should be stored."""
    return min(COPIES, len(config.page_keepers))


def order_hosts(blob: str, config: VolumeConfig, *, zone: str) -> list[Member]:
    """Return the candidate nodes for a spilled blob: those in `zone` first, ordered by rendezvous hash score."""
    drawn = sorted(keys(config), key=lambda each: (each[1].zone != zone, -draw(blob, each[0], each[1].weight)))
    return [member for _, member in drawn]
