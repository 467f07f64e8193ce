"""Finds time zone files that mysql_tzinfo_to_sql can read.

That program reads only the 32-bit part of a file (RFC 8536). "Slim" files, such as conda's, leave this part empty, so
each zone would be loaded without an error and behave as UTC.
"""

import struct
import zoneinfo
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from borealis_engine.service.paths import is_file

FOLDERS: Final = ("/usr/share/zoneinfo", *zoneinfo.TZPATH)
SAMPLE: Final = "America/New_York"  # a zone with transitions
_HEADER: Final = struct.Struct(">32xI")  # up to the number of transitions


def find_time_zones(folders: Iterable[str] = FOLDERS) -> Path | None:
    """Return the first folder whose files have transitions in their 32-bit part, or None."""
    for folder in map(Path, folders):
        if is_file(folder / SAMPLE) and _count_transitions(folder / SAMPLE):
            return folder
    return None


def _count_transitions(file: Path) -> int:
    (count,) = _HEADER.unpack_from(file.read_bytes())
    return int(count)
