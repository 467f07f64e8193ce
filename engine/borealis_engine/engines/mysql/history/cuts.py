"""Records where the volume's log is split into binlog files, so that a new instance can serve past files.

Such a boundary is called a cut. The materializer records one with each page image, in a file in the data directory.
Every page image therefore maps GTIDs to LSN ranges, back to the start of the retention period.
"""

import json
import logging
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from borealis_engine.contract.dbcluster.upgrade import UPGRADE
from borealis_engine.contract.volume import Lsn
from borealis_engine.instance.sql_engine.setup import MIB
from borealis_engine.volume.core.history import backtracks
from borealis_engine.volume.core.messages import History

log = logging.getLogger(__name__)
FILE: Final = "borealis.binlog"  # JSON
FILE_BYTES: Final = 64 * MIB  # a cut is kept if a file would otherwise be larger, or span more time
FILE_S: Final = 3600.0


class Cut(NamedTuple):
    """A boundary between two binlog files. It always lies between two transactions."""

    lsn: Lsn
    executed: str  # the GTID set of all transactions before the cut
    at: float  # seconds since 1970; all those transactions were committed earlier


def add_cut(cuts: Sequence[Cut], new: Cut) -> list[Cut]:
    """Return the binlog file boundaries `cuts` with `new` appended.

    To avoid many tiny files, `new` replaces the last boundary if the resulting binlog file would still be small.
    """
    if cuts and new.lsn == cuts[-1].lsn:
        return list(cuts)
    is_small = len(cuts) > 1 and new.lsn - cuts[-2].lsn <= FILE_BYTES and new.at - cuts[-2].at <= FILE_S
    return [*(cuts[:-1] if is_small else cuts), new]


def drop_expired(cuts: Sequence[Cut], oldest: float) -> list[Cut]:
    """Return the binlog file boundaries without those of files that ended at or before the time `oldest`.

    The last boundary is always kept.
    """
    return list(cuts[max((number for number, cut in enumerate(cuts) if cut.at <= oldest), default=0) :])


def find_binlog_start(history: History) -> Lsn:
    """Return the LSN from which the binlog is continuous: that of the last backtrack, or 0 if there was none.

    `history` records a major upgrade as a backtrack too. Upgrades are ignored, because the binlog continues across
    them.
    """
    for entry in reversed(backtracks(history)):
        if entry.backtrack and not entry.backtrack.name.startswith(f"{UPGRADE}:"):  # see `UpgraderTask.name`
            return entry.start
    return Lsn(0)


def read_cuts(data: Path, *, start: Lsn, end: Lsn) -> tuple[list[Cut], bytes]:
    """Read the binlog file boundaries between the LSNs `start` and `end` that are stored in a data directory.

    Also return the format description event that was stored with them, for the headers of those files.
    """
    try:
        raw = json.loads((data / FILE).read_bytes())
        cuts = (Cut(*each) for each in raw["cuts"])
        return [cut for cut in cuts if start < cut.lsn <= end], bytes.fromhex(raw["description"])
    except FileNotFoundError:
        return [], b""
    except (KeyError, TypeError, ValueError) as error:
        log.warning(
            "could not read %s, so binlog files from before this instance started are unavailable: %r", FILE, error
        )
        return [], b""


def write_cuts(data: Path, cuts: Sequence[Cut], description: bytes) -> None:
    """Write the binlog file boundaries into the data directory, so that the next page image includes them.

    `description` is the format description event for the headers of the binlog files. Nothing is stored for fewer than
    two boundaries, since they delimit no file.
    """
    if len(cuts) > 1:
        (data / FILE).write_text(json.dumps({"cuts": cuts, "description": description.hex()}))
    else:
        (data / FILE).unlink(missing_ok=True)
