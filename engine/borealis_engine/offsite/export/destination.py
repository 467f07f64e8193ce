"""The directory that an export writes.

Invariant: the server's files stay in a subfolder until they are complete and durable. So no server can be started on an
export that was interrupted before that.
"""

import fcntl
import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from borealis_engine.offsite.export.durability import replace_file, sync_file_system
from borealis_engine.service.host.account import Account, make_private, own, require_reachable
from borealis_engine.service.host.errors import PlaceUnusable
from borealis_engine.service.host.process import end_all_in
from borealis_engine.service.paths import exists, is_dir

STAGING: Final = ".borealis-export"
IGNORED: Final = frozenset({STAGING, "lost+found"})


class Destination:
    """The user's directory, and the unfinished export in it."""

    def __init__(self, path: Path) -> None:
        self.path = path.resolve()
        self._staging = self.path / STAGING
        self.data = self._staging / "data"
        self.scratch = self._staging / "scratch"
        self.run = self._staging / "run"
        self.log = self._staging / "export.log"
        self.download_state = self._staging / "download.json"
        self._result = self._staging / "result.json"

    def require_empty(self) -> None:
        """Raise PlaceUnusable if the directory has anything other than an unfinished export."""
        existing = next(path for path in (self.path, *self.path.parents) if exists(path))
        if not is_dir(existing):
            raise PlaceUnusable(f"{existing} is not a directory: choose another path")
        if existing != self.path or exists(self._result):
            return
        if names := sorted({*os.listdir(self.path)} - IGNORED):
            raise PlaceUnusable(f"{self.path} is not empty (it has {names[0]}): choose an empty or a new directory")

    @contextmanager
    def claim(self, account: Account | None) -> Iterator[None]:
        """Create the directory, keep other exports out of it, and kill the server that an earlier attempt has left."""
        self.require_empty()
        self.path.parent.mkdir(parents=True, exist_ok=True)
        require_reachable(self.path, account, "DIRECTORY")
        make_private(self.path, account)
        try:
            self.path.chmod(0o700)  # also if it had another owner
        except PermissionError:
            raise PlaceUnusable(f"{self.path} belongs to another user: name a new directory inside it") from None
        make_private(self._staging, account)
        with (self._staging / "lock").open("w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise PlaceUnusable(f"another export is writing to {self.path}: wait for it, or stop it") from None
            end_all_in(self.data)
            yield

    def read_result(self) -> bytes | None:
        """Return what an earlier attempt has passed to `complete`; None if none has come that far."""
        with suppress(FileNotFoundError):
            return self._result.read_bytes()
        return None

    def complete(self, result: bytes, account: Account | None) -> None:
        """Make the files durable, and record `result`. Only `publish` remains to be done."""
        for folder, _, names in os.walk(self.data):
            for name in names:
                os.utime(f"{folder}/{name}", follow_symlinks=False)  # backup tools rely on it; see `download`
        own(self.data, account)
        sync_file_system(self.data)
        replace_file(self._result, result)

    def publish(self) -> None:
        """Move the complete files into the user's directory. It may be repeated after an interruption."""
        for entry in sorted(self.data.iterdir()) if exists(self.data) else ():
            entry.rename(self.path / entry.name)
        sync_file_system(self.path)
        shutil.rmtree(self._staging)
        sync_file_system(self.path)
