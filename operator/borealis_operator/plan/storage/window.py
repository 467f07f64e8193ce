"""Pin the page images that `spec.backtrackWindow` needs, starting with the newest one before the window.

The oldest pin retains the log. The others only speed up a restore, so they are thinned out with age. While no operator
runs, the pins stay and the window grows. Commits take priority: the window shrinks before the volume fills up. The
branch that a Backtrack abandoned is kept regardless, for as long as the Backtrack object exists.
"""

import math
import statistics
from collections.abc import Sequence
from typing import Final

from borealis_engine.contract.status import ImageStatus
from borealis_engine.contract.volume import Lsn, Pin, VolumeConfig, parse_lsn

from borealis_operator.api.backtrack import FAILED
from borealis_operator.api.cluster import WINDOW
from borealis_operator.api.fields import timestamp
from borealis_operator.api.source import LSN
from borealis_operator.api.upgrade import read_left_lsn
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.storage.space import Space

BEGINNING: Final = Pin(name=WINDOW, lsn=Lsn(0))  # holds all log, for the time before the first image
LEFT_VERSION: Final = "the way back from the last change of the major version"  # the name of a pin
UNDO_S: Final = 86400.0
SHORT: Final = 0.9  # of a disk: claims have begun to grow before 80 %, and the volume is read-only from 95 % on
RETRY_S: Final = 1800.0  # the window stays for a Backtrack that has failed: its own upload may be what fills the disks
DENSITY: Final = 4  # page images kept per doubling of age
# Most backtracks undo a recent mistake, so nearly all page images of the last minutes are kept
RECENT_S = 600
RECENT_SPAN_S = 16


def window_pins(facts: Facts, config: VolumeConfig, space: Space) -> tuple[Pin, ...]:
    """Return the LSNs that the volume must keep restorable for `spec.backtrackWindow`.

    The existing pins are returned unchanged while too few members are reachable.
    """
    present = tuple(pin for pin in config.pins or () if pin.name == WINDOW)
    window = facts.cluster.spec.window_s
    if not window:
        return ()
    images = _find_images(facts)
    if images is None:
        return present
    now = _confirm_time(facts)
    older = [image for image in images if image.made_at <= now - window]
    kept = [*older[-1:], *thin_out(images[len(older) :], now=now)]
    pins = [Pin(name=WINDOW, lsn=Lsn(image.end_lsn)) for image in kept]
    if any(each.is_open or (each.phase == FAILED and facts.now - each.created < RETRY_S) for each in facts.backtracks):
        return tuple(sorted({*present[:1], *pins}, key=lambda pin: pin.lsn))
    if is_short(space):
        return tuple(pins[1:])
    return (BEGINNING, *pins) if not images or (BEGINNING in present and not older) else tuple(pins)


def undo_pins(facts: Facts) -> tuple[Pin, ...]:
    """Return a pin that retains the log which Backtracks have abandoned, so that they can be undone.

    Only Backtracks within the backtrack window count. The lowest LSN is enough, because a pin also retains all later
    log.
    """
    since = _confirm_time(facts) - facts.cluster.spec.window_s
    left = [
        Pin(name=f"Backtrack/{each.name}", lsn=parse_lsn(lsn))
        for each in facts.backtracks
        if LSN.fullmatch(lsn := str(each.status.get("leftLsn"))) and timestamp(each.status.get("leftTime")) > since
    ]
    return tuple(sorted(left, key=lambda pin: pin.lsn)[:1])


def version_pins(facts: Facts, config: VolumeConfig, space: Space) -> tuple[Pin, ...]:
    """Return a pin that retains the end of the previous major version's log, so that an upgrade can be undone.

    It is kept for UNDO_S seconds or the backtrack window. The pin is created before the first writer of the new version
    can drop any log, and is never recreated.
    """
    status = facts.cluster.status
    change = status.last_version_change
    if (left := read_left_lsn(change)) is None:
        return ()
    pin = Pin(name=LEFT_VERSION, lsn=left)
    is_recent = _confirm_time(facts) - timestamp(change.time) < max(UNDO_S, facts.cluster.spec.window_s)
    is_unconfirmed = sum(pod.answers for pod in facts.member_pods) < facts.write_quorum
    is_wanted = (is_recent or is_unconfirmed) and not is_short(space)
    is_used = facts.open_backtracks or any(each.is_due and each.left_behind for each in facts.snapshots)
    return (pin,) if status.epoch <= change.epoch or (pin in (config.pins or ()) and (is_wanted or is_used)) else ()


def _confirm_time(facts: Facts) -> float:
    """Return the current time by the operator's or the storage nodes' clocks, whichever is earlier.

    A single clock that jumps ahead thus cannot expire data that is still within the backtrack window.
    """
    clocks = [status.clock for pod in facts.member_pods if (status := pod.storage_status) and status.clock]
    return min(facts.now, statistics.median_low(clocks)) if clocks else facts.now


def is_short(space: Space) -> bool:
    """Return whether three members, or two page nodes, are 90 % full, so that commits or page images soon stop."""
    members, pages = ([node for node in nodes if node.lasting >= SHORT] for nodes in (space.members, space.page_nodes))
    return len(members) > space.spare or len(pages) > 1


def thin_out(images: Sequence[ImageStatus], *, now: float) -> list[ImageStatus]:
    """Select the page images to retain for the backtrack window: many recent ones, and fewer old ones.

    The first image of each time interval is kept. An interval's length in seconds is a power of two that grows with the
    image's age.
    """
    spans = dict[tuple[int, float], ImageStatus]()
    for image in images:
        age = now - image.made_at
        length = 1 << int(math.log2(max(1.0, min(age / DENSITY, RECENT_SPAN_S if age < RECENT_S else math.inf))))
        spans.setdefault((length, image.made_at // length), image)
    return list(spans.values())


def find_earliest(facts: Facts) -> float | None:
    """Return the earliest time to which the volume can be restored, in seconds since 1970; None if unknown."""
    images = _find_images(facts)
    pins = (facts.volume.config.pins if facts.volume else None) or ()
    if images is None:
        return None
    from_nothing = facts.cluster.spec.source is None and (BEGINNING in pins or not images)
    return facts.cluster.volume_created if from_nothing else next((math.ceil(image.made_at) for image in images), None)


def find_earliest_lsn(facts: Facts) -> int:
    """Return the earliest restorable LSN; 0 if the volume has all its log, or too few members are reachable."""
    images = _find_images(facts)
    return images[0].end_lsn if images and find_earliest(facts) != facts.cluster.volume_created else 0


def _find_images(facts: Facts) -> list[ImageStatus] | None:
    """Return the complete page images whose log is retained, oldest first; None without a quorum of reports."""
    reachable = [status for pod in facts.member_pods if (status := pod.storage_status) and status.log_start]
    if len(reachable) < facts.write_quorum:
        return None
    floor = max(status.log_start for status in reachable)
    found = {image.name: image for s in reachable for image in s.images if image.complete and image.redo_lsn >= floor}
    return sorted(found.values(), key=lambda image: image.redo_lsn)
