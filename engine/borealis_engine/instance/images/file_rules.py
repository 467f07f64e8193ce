"""What images need to know about the files of an SQL engine. All other code of this package works for any engine."""

from collections.abc import Sequence, Set
from pathlib import Path
from typing import Protocol

from borealis_engine.volume.proto.image import Image


class FileRules(Protocol):
    """The rules for the files of one SQL engine. They need no server and no program of the engine.

    All paths are relative to the data directory, whose own path is "". Threads call the methods, several at once.
    """

    @property
    def reads_all_files(self) -> bool:
        """Whether the server reads a part of each table's files when it starts."""

    @property
    def survives_io_errors(self) -> bool:
        """Whether a page that cannot be read or written fails only a statement. Otherwise the server aborts."""

    @property
    def rebases(self) -> bool:
        """Whether a running instance can switch to a later page image. Otherwise the operator has to restart it.

        An instance fetches its missing pages from one page image, which the volume cannot delete until that switch.
        """

    @property
    def table_files(self) -> Sequence[str]:
        """Patterns for the files of tables and indexes, and for others whose pages may be spilled.

        The server has to read and write these files only through calls that Borealis's LD_PRELOAD library intercepts,
        and no other process may read them. The patterns are those of fnmatch(3) without flags, so `*` matches slashes
        too.
        """

    @property
    def temporary_files(self) -> Sequence[str]:
        """Patterns for temporary files that may be spilled. Client statements write them, but log replay does not."""

    @property
    def status_files(self) -> Sequence[str]:
        """Patterns for transaction status files, whose pages may be evicted but whose writes must not fail.

        Writes to them may use the disk's reserved space, and are exempt from the quota for spilled pages.
        """

    def select(self, folder: str, names: Set[str]) -> Set[str]:
        """Return those of a folder's entries that belong in an image.

        An image has what a replica needs to start. It has no log, no configuration and no instance-specific files. A
        folder that is left out is not searched. A selected entry must be a plain file or a folder.
        """

    def table_of(self, path: str) -> str | None:
        """Return the display name shared by all files of one table or index, or None for any other file."""

    def may_lack_pages(self, path: str) -> bool:
        """Return whether the server may start before the content of this file has been fetched.

        Only a file that matches the patterns in `table_files` may qualify. A matching file for which this returns False
        is fetched before the start, unless it is huge or the disk is small.
        """

    def may_rebase(self, path: str) -> bool:
        """Return whether a running server may switch to a newer page image for this file's pages."""

    def find_damaged(self, path: str, offset: int, pages: bytes) -> int | None:
        """Return the offset in the file of the first page with a wrong checksum, or None if there is none.

        `pages` were read at `offset`, a multiple of `proto.pages.PAGE`. A file without checksums is never damaged.
        """

    def write_initial_log(self, image: Image, data: Path) -> None:
        """Write the initial image's log where the server expects it. `data` already has the image's files."""
