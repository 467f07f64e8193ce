"""The operating system user that runs the database server.

Servers refuse to run as root, so a root agent starts them as another user.

Invariant: everything that the server reads or writes belongs to that user, and lies where it has access.
"""

import os
import pwd
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from borealis_engine.contract.engines import DEFAULT_ENGINE, EngineProfile
from borealis_engine.service.host.errors import PlaceUnusable

FALLBACKS: Final = ("nobody", "daemon")  # for a machine without the engine's own user


@dataclass(frozen=True, slots=True, kw_only=True)
class Account:
    """An operating system user. Where a function takes None instead, the server runs as the agent's own user."""

    name: str
    uid: int
    gid: int


def choose_account(engine: EngineProfile = DEFAULT_ENGINE) -> Account | None:
    """Return the user that runs an engine's servers, or None if that is this process's own.

    Raise PlaceUnusable if there is none.
    """
    if os.geteuid() != 0:
        return None
    known = {entry.pw_name: entry for entry in pwd.getpwall() if entry.pw_uid != 0}
    preferred = (engine.os_user, *FALLBACKS)
    for name in preferred:
        if name in known:
            account = Account(name=name, uid=known[name].pw_uid, gid=known[name].pw_gid)
            return None if engine.runs_as_root and _find_closed(Path(__file__), account) else account
    raise PlaceUnusable(f"running as root, but none of the users {', '.join(preferred)} exists to run {engine.title}")


def own_name() -> str:
    """Return the name of this process's user.

    Raise PlaceUnusable if it has none, because peer authentication needs a name.
    """
    try:
        return pwd.getpwuid(os.geteuid()).pw_name
    except KeyError as error:
        raise PlaceUnusable(
            f"user {os.geteuid()} has no name in /etc/passwd, by which the database server would know the agent; "
            "run as a user that has one"
        ) from error


def make_private(directory: Path, account: Account | None) -> None:
    """Create a directory with mode 0700 that is owned by `account`, the database server's OS user.

    If the directory exists and this process's user does not own it, as with a mounted volume, its mode is not changed.
    """
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    if directory.stat().st_uid == os.geteuid():
        directory.chmod(0o700)
    if account is not None:
        os.chown(directory, account.uid, account.gid)


def own(directory: Path, account: Account | None) -> None:
    """Make the account the owner of a whole directory tree."""
    if account is None:
        return
    os.chown(directory, account.uid, account.gid)
    for folder, folders, files in os.walk(directory):
        for name in (*folders, *files):
            os.chown(f"{folder}/{name}", account.uid, account.gid, follow_symlinks=False)


def require_reachable(directory: Path, account: Account | None, variable: str) -> None:
    """Raise PlaceUnusable unless the account may enter every parent of `directory`. The message names `variable`."""
    if account is not None and (parent := _find_closed(directory, account)):
        raise PlaceUnusable(
            f"{variable}={directory}: user {account.name}, who runs the database server, may not enter {parent}; "
            f"choose another place or chmod o+x {parent}"
        )


def is_reachable(path: Path, account: Account) -> bool:
    """Return whether the account may enter every parent of `path`."""
    return _find_closed(path, account) is None


def _find_closed(path: Path, account: Account) -> Path | None:
    """Return the first folder on the way to `path` that the account may not enter, or None."""
    for parent in reversed(path.resolve().parents):
        info = parent.stat()
        if info.st_uid == account.uid:
            shift = 6
        elif info.st_gid == account.gid:
            shift = 3
        else:
            shift = 0
        if not info.st_mode >> shift & 1:
            return parent
    return None
