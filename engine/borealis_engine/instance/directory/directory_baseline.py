"""Remembers a data directory's files as of its last page image, and finds what has changed since.

Invariant: a file of the last image counts as deleted only if it is *expected* in the next directory listing. All files
are expected except two kinds, which are known to be unchanged: table files without a recorded write (`quiet_files`),
and files that are created on first use and have not been used yet (`fetching.deferred_files`).
"""

import os
from collections.abc import Collection, Iterable, Mapping, Set
from dataclasses import dataclass, replace
from pathlib import Path

from borealis_engine.instance.cache.fetching.lazy_files import LazyFiles
from borealis_engine.instance.directory.changes import ChangedPages, find_changes, find_different, settle
from borealis_engine.instance.directory.file_listing import MANY_FILES, FileTimes, ImageFiles, find_files, take_created
from borealis_engine.instance.directory.quiet_files import QuietFiles
from borealis_engine.instance.directory.write_notes import WriteNotes, WrittenPages
from borealis_engine.instance.images.file_rules import FileRules
from borealis_engine.instance.images.tree.file_tree import FileTree
from borealis_engine.service.host.errors import CaptureFailed


@dataclass(frozen=True, slots=True, kw_only=True)
class DirectoryChanges:
    """The differences between a directory and its last image."""

    seen: ImageFiles  # all directories, and the files that were examined
    changed: Mapping[str, ChangedPages]
    deleted: Set[str]
    times: Mapping[str, FileTimes]  # those of `seen` in which a later write would show
    written: WrittenPages | None


class DirectoryBaseline:
    """The state of a data directory's files at its last page image, against which `Capture` finds changes.

    The methods do blocking file I/O.
    """

    def __init__(
        self,
        data: Path,
        rules: FileRules,
        notes: WriteNotes | None,
        lazy: LazyFiles,
        *,
        times: Mapping[str, FileTimes],
        inodes: Mapping[str, int],
    ) -> None:
        """Record which parts of the data directory `data` currently match its last page image.

        A file matches for as long as its timestamp, size and inode equal its entry in `times`. In a file that still has
        its inode from `inodes`, the pages that were never fetched match too.

        `notes` tracks the pages that the server writes, and `lazy` the pages and files that are not on the local disk.
        """
        self.data = data
        self._rules = rules
        self._notes = notes
        self._lazy = lazy
        self._times = settle(times)
        self._inodes = dict(inodes)
        self._expected = set[str]()
        self._created = dict[str, FileTimes]()  # deferred files that were created since the last listing began
        self._began_deferred = False
        self._quiet = QuietFiles()
        self._frozen: ImageFiles | None = None  # see `freeze`

    def begin(self, base: FileTree) -> None:
        """Record which files of the base page image should be on the disk, so that their deletion can be detected."""
        deleted = self._lazy.list_deleted()
        self._began_deferred = deleted is not None
        self._expect(take_created(self._lazy))
        if deleted is None:
            known = base.nodes.wait_for(base.list_sizes())
        else:
            known = base.nodes.wait_for(base.find_sizes({*self._times, *self._inodes, *deleted, *base.startup_files}))
        self._expected = set(known)
        self._times = {path: times for path, times in self._times.items() if path in known}
        self._inodes = {path: inode for path, inode in self._inodes.items() if path in known}

    def freeze(self) -> None:
        """List the files once, and reuse that listing for all later page images. The server must have stopped."""
        self._frozen = self._list_expected(None)

    def distrust(self, paths: Collection[str]) -> None:
        """Make the next page image copy the files in `paths`, even if they appear unchanged.

        Unmodified pages that are not on the local disk are still skipped.
        """
        self._expect(self._quiet.wake(paths))
        for path in paths:
            self._times.pop(path, None)
            if self._frozen is not None and path in self._frozen.files:
                self._frozen.files[path] = FileTimes.of(os.stat(self.data / path))

    def find_changes(self, last: FileTree, needed: Collection[str]) -> DirectoryChanges:
        """Compare the directory with the last image. The `needed` files are examined even if they are unchanged."""
        self._lazy.create_files(needed)
        self._expect(self._quiet.wake(needed))
        written = self._read_marks()
        seen = self._list_expected(written)
        times = settle(seen.files)  # before the copy: so a later write shows in the times
        changed = find_changes(self._times, seen.files, written)
        for path, pages in changed.items():
            if (inode := seen.files[path].inode) == self._inodes.get(path):
                changed[path] = dict(self._without_unchanged(inode, pages))
        deleted = self._expected - seen.files.keys()
        if self._began_deferred and (gone := last.directories - seen.directories):
            # After a re-base, the image may have files there that this server never had, such as a map of free space
            deleted |= {path for path in last.nodes.wait_for(last.list_sizes()) if os.path.dirname(path) in gone}
        return DirectoryChanges(seen=seen, changed=changed, deleted=deleted, times=times, written=written)

    def require_same(self, changes: DirectoryChanges) -> None:
        """Raise CaptureFailed if the directory has changed since `find_changes`."""
        before = changes.seen
        written = self._read_marks()
        woken = self._quiet.wake_changed(self.data, written)
        self._expect(woken)
        after = self._list_files()
        if paths := {*woken, *find_different(before.files, after.files), *(before.directories ^ after.directories)}:
            raise CaptureFailed(f"{min(paths)} changed while an image was made")
        inodes = (times.inode for times in (*before.files.values(), *self._created.values()))
        if changes.written and written and changes.written.differs(written, inodes):  # tracked files have no times
            raise CaptureFailed("a file changed while an image was made")

    def advance(self, changes: DirectoryChanges) -> None:
        """Advance the baseline, after `changes` were captured in a new image."""
        examined = changes.seen.files
        has_many = len(examined) + len(self._quiet) > MANY_FILES
        if has_many and changes.written is not None and self._frozen is None:
            tables = (path for path in changes.times if self._rules.may_lack_pages(path))
            quiet = {path for path in tables if self._quiet.add(path, examined[path])}
            examined = {path: times for path, times in examined.items() if path not in quiet}
        self._expected = set(examined)
        self._times = {path: times for path, times in examined.items() if path in changes.times}
        self._inodes = {path: times.inode for path, times in examined.items()}
        if self._notes:
            self._notes.clear()

    def _read_marks(self) -> WrittenPages | None:
        return self._notes.read() if self._notes and self._notes.used else None

    def _list_expected(self, written: WrittenPages | None) -> ImageFiles:
        """List the data directory's files, to compare them with the last page image.

        Files that are known to be unmodified are left out. Any file that was created, written or replaced is included.
        """
        if self._frozen is None:
            self._expect(self._created | take_created(self._lazy))
            self._created = {}
            self._expect(self._quiet.wake_changed(self.data, written))
        return self._list_files()

    def _list_files(self) -> ImageFiles:
        if self._frozen is not None:
            return replace(self._frozen, files=dict(self._frozen.files))
        found = find_files(self.data, self._rules, self._lazy, self._quiet.others)
        self._created |= take_created(self._lazy)  # by a background fetch or a read, since the server is quiesced
        for path in self._created:
            found.files.pop(path, None)
        return found

    def _expect(self, files: Mapping[str, FileTimes]) -> None:
        self._expected.update(files)
        self._times |= files
        self._inodes |= {path: times.inode for path, times in files.items()}

    def _without_unchanged(self, inode: int, changed: ChangedPages) -> Iterable[tuple[int, int]]:
        """Yield a file's `changed` pages by extent, omitting those that are unmodified and not on the local disk.

        The last page image already has the omitted pages, so they need not be copied.
        """
        for extent, pages in changed.items():
            if left := pages & ~self._lazy.find_unchanged(inode, extent):
                yield extent, left
