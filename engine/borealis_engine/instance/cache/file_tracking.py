"""Keeps the disk cache's list of files up to date as the server creates, extends and deletes data files.

The caller of each coroutine holds `TrackedFiles.lock`.
"""

import os
import time
from contextlib import suppress
from typing import Final

from borealis_engine.instance.cache.fetching.page_faults import PageFaults
from borealis_engine.instance.cache.fetching.threads import in_thread
from borealis_engine.instance.cache.fetching.tracked_files import TrackedFile
from borealis_engine.instance.cache.file_survey import SpillableFiles
from borealis_engine.instance.cache.page_states import PageStates
from borealis_engine.volume.proto.pages import PAGE

BLOCK: Final = 512  # bytes, the unit of st_blocks


class FileTracking:
    """Keeps the disk cache's list of files up to date as the server creates and deletes files in its data directory."""

    def __init__(self, faults: PageFaults, states: PageStates, spillable: SpillableFiles) -> None:
        self.used = 0  # bytes that the spillable files took at the last survey
        self._faults = faults
        self._files = faults.files
        self._states = states
        self._spillable = spillable
        self._offered: dict[int, int] = {}  # descriptors of files that the server is writing, by inode
        self._nameless = set[TrackedFile]()  # the tracked files that may have no name any more
        self._surveyed_at = 0.0  # by the monotonic clock
        self._survey_s = 0.0  # how long that took

    @property
    def awaits_closing(self) -> bool:
        """Return whether the server still has a deleted file open, whose space is freed once it is closed."""
        return bool(self._nameless)

    def is_survey_due(self, *, least_s: float, share: float) -> bool:
        """Return whether the data directory should be scanned for files again.

        Scans are at least `least_s` seconds apart, and far enough apart to take at most the fraction `share` of the
        time.
        """
        return time.monotonic() - self._surveyed_at >= max(least_s, self._survey_s / share)

    def offer(self, inode: int, descriptor: int) -> None:
        """Queue a file that the server is writing, for the next `update` to track. Take ownership of `descriptor`."""
        if inode in self._offered:
            os.close(descriptor)
        else:
            self._offered[inode] = descriptor

    def note_deletion(self, inode: int) -> None:
        """Record that a file was unlinked, so that the next `update` checks whether it can be dropped."""
        if (file := self._files.by_inode.get(inode)) is not None:
            self._nameless.add(file)

    async def update(self) -> None:
        """Start tracking the files passed to `offer`, and stop tracking those that are deleted and closed."""
        offered = list(self._offered.values())
        self._offered.clear()
        if offered:
            self._nameless.update(await in_thread(self._track_offered, offered))
        if not (checked := list(self._nameless)):
            return
        self._nameless.clear()
        closed, still_open = await in_thread(_sort_nameless, checked)
        self._nameless.update(still_open)
        self._states.forget(closed)
        if closed:
            await self._faults.forget(closed)

    async def survey(self, *, tracks: bool) -> dict[TrackedFile, tuple[str, int]]:
        """Scan the data directory, and return the path and size of each file that the disk cache tracks.

        With `tracks`, first start tracking every file whose pages can be spilled to storage nodes.
        """
        began = time.monotonic()
        found = await in_thread(self._survey, tracks)
        self._surveyed_at = time.monotonic()
        self._survey_s = self._surveyed_at - began
        self._nameless.update(self._files.by_inode.values() - found.keys())
        await self.update()
        return found

    def close(self) -> None:
        """Close all descriptors. No server runs any more."""
        for descriptor in self._offered.values():
            os.close(descriptor)
        self._offered.clear()
        held = [file for file in self._files if file.holder is not None]
        self._states.forget(held)
        self._files.forget(held)

    def _track(self, path: str) -> None:
        file = self._files.track(path)
        file.is_temporary = self._spillable.is_temporary(file.path) if file.path else file.is_temporary

    def _track_offered(self, descriptors: list[int]) -> list[TrackedFile]:
        """Track the files behind these descriptors, and close the descriptors. Return the files that are unlinked."""
        nameless = list[TrackedFile]()
        try:
            for descriptor in descriptors:
                if not os.fstat(descriptor).st_nlink:
                    nameless.append(self._files.track_nameless(descriptor))
                elif (path := self._spillable.find_path(descriptor)) is not None:
                    with suppress(FileNotFoundError):  # it was deleted meanwhile
                        self._track(path)
        finally:
            for descriptor in descriptors:
                os.close(descriptor)
        return nameless

    def _survey(self, tracks: bool) -> dict[TrackedFile, tuple[str, int]]:
        found = dict[TrackedFile, tuple[str, int]]()
        used = 0
        for path, info in self._spillable.list():
            used += BLOCK * info.st_blocks
            if tracks and info.st_size >= PAGE and info.st_ino not in self._files.by_inode:
                with suppress(FileNotFoundError):
                    self._track(path)
            if (file := self._files.by_inode.get(info.st_ino)) is not None:
                self._files.extend(file, info.st_size)
                found[file] = (path, info.st_size)
        for file in self._files.by_inode.values() - found.keys():
            info = os.stat(file.place)
            used += BLOCK * info.st_blocks
            self._files.extend(file, info.st_size)
        self.used = used
        return found


def _sort_nameless(files: list[TrackedFile]) -> tuple[list[TrackedFile], list[TrackedFile]]:
    """Split the unlinked files among `files` into those that are closed and those that are still open."""
    nameless = [file for file in files if not file.is_forgotten and not file.has_name]
    still_open = [file for file in nameless if file.is_open]
    return list(set(nameless).difference(still_open)), still_open
