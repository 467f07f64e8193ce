"""Lets the files of a PostgreSQL that was shut down go on at another position of a log (`SqlEngine.relocate`)."""

from pathlib import Path
from typing import Final

from borealis_engine.client.log.log_format import LogFormat, Relocation
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.host.errors import CommandFailed
from borealis_engine.postgres.formats.checkpoint import ControlMalformed, move_checkpoint

CONTROL: Final = "global/pg_control"


def relocate(data: Path, start: Lsn, epoch: Epoch, *, system_identifier: int, major: int, log: LogFormat) -> Relocation:
    """Move the shutdown checkpoint to `start` on timeline `epoch`. Raise CommandFailed if pg_control is damaged."""
    control = data / CONTROL
    try:
        moved = move_checkpoint(
            control.read_bytes(),
            start,
            epoch,
            system_identifier=system_identifier,
            major=major,
            segment_size=log.alignment,
        )
    except ControlMalformed as error:
        raise CommandFailed(str(error)) from error
    with control.open("r+b") as file:  # in place: a kill must not leave it empty
        file.write(moved.control)
    return Relocation(log=moved.log, redo=moved.redo, end=moved.end, changed=(CONTROL,))
