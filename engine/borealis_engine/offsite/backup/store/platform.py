"""The machine and the server that have written a backup, which decide where its files can be opened."""

import re
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.formats import JsonValue
from borealis_engine.offsite.backup.store.contents import Contents
from borealis_engine.volume.proto.backup import ObjectMalformed

PLATFORM: Final = "platform"  # the name of the object; releases before 0.5.0 did not write it


@dataclass(frozen=True, slots=True, kw_only=True)
class Platform(JsonValue):
    """The processor architecture as `uname -m` prints it, and the server's full version, such as `17.2`."""

    architecture: str
    version: str
    is_secondary: bool = False  # the backup's times say when the log had reached this region, not what the primary had

    def is_later_than(self, version: str, major: str) -> bool:
        """Return whether this is a later minor release of `major` than `version`. Any other major version is not."""
        return self.version.startswith(f"{major}.") and _list_numbers(self.version) > _list_numbers(version)


async def read_platform(contents: Contents) -> Platform | None:
    """Return the platform that has last written the backup; None if it is not recorded. Raise ObjectMalformed."""
    text = await contents.read_text(PLATFORM)
    try:
        return Platform.from_json(text) if text else None
    except (TypeError, ValueError) as error:
        raise ObjectMalformed(f"{contents.folder}{PLATFORM} is damaged, and may be deleted: {error}") from error


async def keep_platform(contents: Contents, platform: Platform) -> None:
    """Record the platform, unless the backup already has it."""
    if await contents.read_text(PLATFORM) != platform.to_json():
        await contents.store.put(contents.folder + PLATFORM, platform.to_json().encode())


def _list_numbers(version: str) -> list[int]:
    """Return the leading numbers of a version. A beta counts as the major version alone."""
    found = re.match(r"\d+(\.\d+)*", version)
    return [int(number) for number in found[0].split(".")] if found else []
