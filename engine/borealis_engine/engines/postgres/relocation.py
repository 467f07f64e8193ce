"""Moves a cleanly shut down data directory to another WAL position and timeline (`SqlEngine.relocate`)."""

from pathlib import Path
from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.engines.postgres.formats.checkpoint import ControlMalformed, move_checkpoint
from borealis_engine.service.host.errors import CommandFailed
from borealis_engine.volume.client.log.log_format import LogFormat, Relocation

CONTROL: Final = "global/pg_control"
LONGEST_GAP: Final = 3 << 30  # bytes; the length of a WAL record has 32 bits


def relocate(
    data: Path, start: Lsn, epoch: Epoch, *, system_identifier: int, major: int, log: LogFormat, lowest: Lsn
) -> Relocation:
    """Rewrite pg_control so that the WAL continues with a shutdown checkpoint at `start`, on timeline `epoch`.

    The new record ends above `lowest`, an LSN that no data page exceeds. Raise CommandFailed if pg_control is damaged,
    or if `lowest` is too far beyond `start`.
    """
    if lowest - start > LONGEST_GAP:
        raise CommandFailed(
            f"the changed pages have written {(lowest - start) >> 20} MiB of WAL, too much for a branch"
        )
    control = data / CONTROL
    try:
        moved = move_checkpoint(
            control.read_bytes(),
            start,
            epoch,
            system_identifier=system_identifier,
            major=major,
            segment_size=log.alignment,
            lowest=lowest,
        )
    except ControlMalformed as error:
        raise CommandFailed(str(error)) from error
    with control.open("r+b") as file:  # in place: a kill must not leave it empty
        file.write(moved.control)
    return Relocation(log=moved.log, redo=moved.redo, end=moved.end, changed=(CONTROL,))
