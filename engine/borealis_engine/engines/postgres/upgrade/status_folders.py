"""Moves pg_xact and pg_multixact into the new data directory of an upgrade, without copying them.

pg_upgrade copies these folders with `cp -R` (copy_subdir_files, pg_upgrade.c). That would need space for all of them,
and would turn evicted pages into zeros, because `cp` skips holes. It copies a symbolic link as a link.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from borealis_engine.engines.postgres.formats.majors import LAYOUTS
from borealis_engine.service.host.errors import CommandFailed
from borealis_engine.service.paths import is_symlink

COPIED: Final = ("pg_xact", "pg_multixact/offsets", "pg_multixact/members")


def list_copied(old: int, new: int) -> tuple[str, ...]:
    """Return the transaction status directories that pg_upgrade copies unchanged from major version `old` to `new`.

    pg_xact is always copied. pg_multixact is converted instead if its format differs between the versions.
    """
    return COPIED if LAYOUTS[old].multixact_offset_size == LAYOUTS[new].multixact_offset_size else ("pg_xact",)


@contextmanager
def moving_status_folders(old: Path, new: Path, copied: Iterable[str]) -> Iterator[None]:
    """Move the directories `copied`, such as pg_xact, from `old` to `new` instead of letting pg_upgrade copy them.

    While pg_upgrade runs inside the context, they are replaced by symbolic links, so it copies only the links. Raise
    CommandFailed if it has copied their content anyway. No server can start in `old` afterwards.
    """
    moved = {name: old.absolute() / f"{name}.moved" for name in copied}
    for name, folder in moved.items():
        (old / name).rename(folder)
        (old / name).symlink_to(folder)
    yield
    for name, folder in moved.items():
        if not is_symlink(new / name):
            raise CommandFailed(f"pg_upgrade has copied the content of {name}: use an engine image with GNU cp")
        (new / name).unlink()
        folder.rename(new / name)
