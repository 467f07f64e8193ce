"""The protocol by which an engine turns the files of one major version into those of a later one."""

from collections.abc import Callable, Container, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.instance.cache.fetching.lazy_files import LazyFiles
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.server import Server


@dataclass(frozen=True, slots=True, kw_only=True)
class Conversion:
    """The inputs of one major version conversion: its directories, and the log branch that the result will start."""

    old: Path
    new: Path  # does not exist yet. Its parent exists, and is private to this conversion
    environment: Mapping[str, str]  # for every process that may access table files
    files: LazyFiles  # reads the old files in this process, since they may lack pages
    alignment: int  # of the volume's log
    origin: Lsn  # where the volume's log begins
    epoch: Epoch  # of the branch
    tell: Callable[[str], None]  # reports the current step
    is_rehearsal: bool = False  # the result is discarded, so the run also tries the work of the first writer


@dataclass(frozen=True, slots=True, kw_only=True)
class Converted:
    """The result of a conversion. The server of the new data directory has been shut down."""

    data: Path  # `Conversion.new`, or `Conversion.old` if the engine converts in place
    lowest: Lsn  # an aligned LSN above all page LSNs; pass it to `SqlEngine.relocate`
    notes: tuple[str, ...]  # what the user has to do afterwards
    online_s: float = 0.0  # the part of a rehearsal that the first writer does while it serves


class MajorUpgrade(Protocol):
    """Converts a data directory to a later major version, using the binaries of both versions."""

    @property
    def source(self) -> SqlEngine:
        """The engine of the old version."""

    async def convert(self, server: Server, conversion: Conversion) -> Converted:
        """Shut down the old version's `server`, and convert its data directory to one of the new major version.

        The server must have been promoted at the end of the log. Table files keep their inodes and relative paths. The
        old version cannot use its directory afterwards. Raise UpgradeBlocked for problems that only the user can fix.
        """


def list_parameter_blockers(refused: Mapping[str, str], *, excepted: Container[str] = ()) -> list[str]:
    """Return a message for each parameter that the new version refuses, except those named in `excepted`.

    `refused` maps parameter names to the reasons for the refusal.
    """
    return [
        f"spec.parameters.{name}: {why}; change or remove it" for name, why in refused.items() if name not in excepted
    ]
