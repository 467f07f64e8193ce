"""Confines the programs of an SQL engine, so that a bug in a server or an extension does not expose the agent's keys.

Invariant: a confined program reads no file below a hidden path, and writes only in its own and in temporary
directories. It may read everything else, so that users' images and extensions find their files wherever they are.

The confinement holds for all programs that this process starts through a `Launcher`.
"""

import ctypes
import os
import stat
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from borealis_engine.service.host import landlock
from borealis_engine.service.host.landlock import FileAccess
from borealis_engine.service.host.libc import LIBC, require_success
from borealis_engine.service.paths import exists

ENFORCED: Final = "enforced"
OFF: Final = "off"
UNAVAILABLE: Final = "unavailable"
REFER_ABI: Final = 2  # without REFER, InnoDB could not move a table into another database
TRUNCATE_ABI: Final = 3
SHARED: Final = (Path("/tmp"), Path("/var/tmp"), Path("/dev"))
_PR_SET_DUMPABLE: Final = 4


@dataclass(frozen=True, slots=True, kw_only=True)
class Confinement:
    """What the programs may not read, and where they may write."""

    hidden: Collection[Path]
    own: Collection[Path]
    abi: int

    def create_ruleset(self) -> int:
        """Return the descriptor of a ruleset for the files that exist now. The caller closes it."""
        everything = FileAccess.READ_FILE | FileAccess.WRITE_FILE | FileAccess.CHANGE_ENTRIES | FileAccess.REFER
        if self.abi >= TRUNCATE_ABI:
            everything |= FileAccess.TRUNCATE
        hidden = {path.resolve() for path in self.hidden if exists(path)}
        ruleset = landlock.create_ruleset(everything)
        try:
            for path in _list_beside(Path("/"), hidden):
                _allow(ruleset, path, FileAccess.READ_FILE)
            for shared in SHARED:
                for path in _list_beside(shared.resolve(), hidden):
                    _allow(ruleset, path, everything)
            for path in self.own:
                _allow(ruleset, path.resolve(), everything)
        except BaseException:
            os.close(ruleset)
            raise
        return ruleset


@dataclass(slots=True)
class _Process:
    """The state of this process."""

    confinement: Confinement | None = None
    state: str = OFF


_process: Final = _Process()


def confine_programs(*, hidden: Collection[Path], own: Collection[Path]) -> None:
    """Confine all programs from now on, if the kernel can. `describe_confinement` then says whether it does."""
    try:
        abi = landlock.find_abi()
    except OSError as error:
        _process.state = f"{UNAVAILABLE}: the kernel or the container runtime offers no Landlock ({error.strerror})"
        return
    if abi < REFER_ABI:
        _process.state = f"{UNAVAILABLE}: it requires the Landlock of Linux 5.19 or later"
        return
    confinement = Confinement(hidden=hidden, own=own, abi=abi)
    try:
        os.close(confinement.create_ruleset())
    except OSError as error:
        _process.state = f"{UNAVAILABLE}: the rules for Landlock cannot be created ({error})"
        return
    _process.confinement = confinement
    _process.state = ENFORCED


def describe_confinement() -> str:
    """Return ENFORCED, OFF, or UNAVAILABLE with the reason."""
    return _process.state


@contextmanager
def open_ruleset() -> Iterator[int | None]:
    """Yield the ruleset that a new program must enforce on itself; None if programs are not confined."""
    if _process.confinement is None:
        yield None
        return
    ruleset = _process.confinement.create_ruleset()
    try:
        yield ruleset
    finally:
        os.close(ruleset)


def hide_own_memory() -> None:
    """Keep other processes of this user from reading this one's memory, also on a kernel without Landlock."""
    require_success(LIBC.prctl(_PR_SET_DUMPABLE, *map(ctypes.c_ulong, (0, 0, 0, 0))))


def _list_beside(top: Path, hidden: Collection[Path]) -> Iterator[Path]:
    """Yield the fewest paths that cover `top` except for `hidden`. Landlock has only rules that grant access."""
    if any(top.is_relative_to(path) for path in hidden):
        return
    if inside := [path for path in hidden if path.is_relative_to(top)]:
        for entry in top.iterdir():
            yield from _list_beside(entry, inside)
    else:
        yield top


def _allow(ruleset: int, path: Path, access: FileAccess) -> None:
    """Add a rule, unless `path` is gone or a symbolic link. The target of a link may be hidden, or has its own rule."""
    try:
        place = os.open(path, os.O_PATH | os.O_NOFOLLOW)
    except FileNotFoundError, PermissionError:
        return
    try:
        mode = os.fstat(place).st_mode
        if not stat.S_ISLNK(mode):
            landlock.allow(ruleset, place, access if stat.S_ISDIR(mode) else access & landlock.OF_FILES)
    finally:
        os.close(place)
