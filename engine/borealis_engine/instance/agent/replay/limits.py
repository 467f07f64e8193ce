"""Tracks the parameters that a replica must set at least as high as the writer, such as max_connections.

These parameters are called limits here. A replica starts with values at least as high as the log requires. So a limit
must be raised on the readers first, and lowered on the writer first. A reader restarts with a lower value only once a
page image exists from which it need not replay any log that was written with the higher value.

See docs/design/postgresql.md#limits-for-replay.
"""

import time
from collections.abc import Callable, Mapping
from typing import Final

from borealis_engine.contract.status import Role
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.images.image_choice import ImageReader, newest_usable
from borealis_engine.instance.images.starting_image import LaterImage, StartingImage
from borealis_engine.instance.sql_engine.values import ReplayLimits
from borealis_engine.service.host.errors import LimitTooLow
from borealis_engine.service.rest import sleep_or_rest

LOOK_S: Final = 1.0
IMAGE_WAIT_S: Final = 120.0  # how long to wait for an image of the current epoch before accepting an earlier one


def find_restarts(limits: ReplayLimits, *, is_writer: bool, has_image: bool) -> tuple[str, ...]:
    """Return the settings, such as max_connections, that a restart would bring closer to the user's value.

    A reader cannot go below the values with which the log that it replays was written. `has_image` means that a
    restarted reader could begin at a page image that is newer than all log written with higher values.
    """

    def predict(name: str) -> int:
        if is_writer:
            return max(limits.wanted[name], 0)
        least = limits.needed if has_image else limits.highest
        return max(limits.wanted[name], least.get(name, 0))

    return tuple(name for name, value in limits.running.items() if value != predict(name))


class LimitWatch:
    """Tracks the minimum parameter values that replay requires of an instance, across restarts of its server."""

    def __init__(self, images: ImageReader, on_change: Callable[[], None]) -> None:
        self._images = images
        self._on_change = on_change
        self._floor: tuple[str, Mapping[str, int]] = "", {}  # what the last replica needed, with the name of its image
        # `note_end` resets these two
        self._has_image = False
        self._refused: dict[str, tuple[int, str]] = {}  # by name: the wanted value, and why the writer has more

    def choose_floor(self, image: StartingImage, *, leads: bool) -> Mapping[str, int]:
        """Return the minimum values of max_connections and similar settings for a server that starts from `image`.

        They are the values that the previous server needed for replay. They apply only if the page image is the same as
        before, or if the new server is to become the writer (`leads`). See `ServerConfiguration.floor`.
        """
        name, floor = self._floor
        return floor if leads or name == image.name else {}

    def note_end(self, replica: Replica) -> None:
        """Remember, for the next start, the highest max_connections and similar settings that the log has required."""
        self._floor = (replica.image.name, replica.server.read_limits().highest)
        self._has_image = False
        self._refused = {}

    def refuse(self, replica: Replica, error: LimitTooLow) -> None:
        """Record that a new writer could not start with lowered values of max_connections and similar settings.

        `error` names the setting that was too low. They are all lowered in one restart, so all are reported as refused.
        """
        limits = replica.server.read_limits()
        for name in limits.excess:
            why = error.reason if name == error.name else f"it is lowered together with {error.name}"
            self._refused[name] = limits.wanted[name], why

    def describe(self, replica: Replica | None, role: Role) -> tuple[tuple[str, ...], tuple[str, ...], dict[str, str]]:
        """Report which of max_connections and similar settings differ from the user's values, and why.

        Return three items: the settings that a restart would change, the settings that must stay higher for now because
        replay requires it, and the settings that could not be lowered, each with the reason.
        """
        if replica is None or role not in (Role.READER, Role.WRITER):
            return (), (), {}
        limits = replica.server.read_limits()
        refused = {name: why for name, (value, why) in self._refused.items() if limits.wanted[name] == value}
        restarts = find_restarts(limits, is_writer=role is Role.WRITER, has_image=self._has_image)
        return restarts, tuple(name for name in limits.excess if name not in restarts), refused

    async def watch(self, replica: Replica) -> None:
        """Poll for a page image from which the replica could restart with lower settings, until cancelled.

        This matters only while a setting such as max_connections is higher than the current log requires.
        """
        since = time.monotonic()
        last = replica.server.read_limits()
        while last.running:
            await sleep_or_rest(LOOK_S)
            limits = replica.server.read_limits()
            had_image = self._has_image
            if not limits.excess or limits.highest == limits.needed:
                since = time.monotonic()
                self._has_image = False
            elif not had_image:
                self._has_image = await self._find_image(replica, same_epoch=time.monotonic() - since < IMAGE_WAIT_S)
            if (limits, self._has_image) != (last, had_image):
                last = limits
                self._on_change()

    async def _find_image(self, replica: Replica, *, same_epoch: bool) -> bool:
        history = replica.records.history
        own = replica.image
        newest = newest_usable((await self._images.list_images()).values(), history)
        if newest is None or (isinstance(own, LaterImage) and newest.redo <= own.manifest.point.redo):
            return False
        return newest.redo >= history[-1].start or not same_epoch
