"""The map of the pages that are not on an instance's disk: not fetched yet, or evicted.

A library that is preloaded into the server (preload/missing_pages.c) looks at the map before each read and write. The
map lists extents of files by inode, and says which of their pages are there. Only the library's functions change these
(preload/resident_pages.c), and that file says which of them may run at the same time.
"""

import ctypes
import errno
import mmap
import os
import weakref
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final, Self

from borealis_engine.instance.cache.fetching import map_layout as layout
from borealis_engine.instance.cache.fetching.map_layout import Bit, load_library, parse_bits, render_bits
from borealis_engine.instance.images.file_rules import FileRules
from borealis_engine.instance.preload import LIBRARY
from borealis_engine.service.host.account import Account
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.service.host.path_aliases import name_library
from borealis_engine.service.host.process import Launcher
from borealis_engine.service.paths import exists
from borealis_engine.volume.fastpath import find_address, is_wanted
from borealis_engine.volume.proto.pages import EXTENT_PAGES, PAGE

VARIABLE: Final = "BOREALIS_MISSING_PAGES"  # names the map's file to the library
FOLDER: Final = ".cache"  # in the data directory; no image has it, and no database this name
MAP: Final = "map"  # in that folder, beside a link to each tracked file
ALL: Final = (1 << EXTENT_PAGES) - 1
GROWTH: Final = 1 << 21  # extents by which the files may grow beyond twice their first size: 16 TiB
LEAST_CHAINS: Final = 1 << 16
CHAIN_BYTES: Final = 8 * PAGE  # of the disk for each chain, since a listed extent has a page there
COLLECTED: Final = 256  # extents that one call of `collect` returns, at most


class MissingPages:
    """The agent's handle on the shared memory map of one server's missing pages."""

    def __init__(self, data: Path) -> None:
        """Open the shared memory map that records which pages of the data directory `data` are not on the disk."""
        self.data = data
        self._file = data / FOLDER / MAP
        self._descriptor = os.open(self._file, os.O_RDWR)
        weakref.finalize(self, os.close, self._descriptor)
        length = layout.Head.from_buffer_copy(os.pread(self._descriptor, layout.TABLE_AT, 0)).length
        self._address = _map_beyond_end(self, self._descriptor, length)
        self.head = layout.Head.from_address(self._address)  # valid for as long as this object exists
        self.head.descriptor = self._descriptor

    @classmethod
    def create(cls, data: Path, rules: FileRules, *, sockets: Path, extents: int = 0) -> Self:
        """Create the empty shared map of missing pages in the data directory `data`.

        `extents` is the approximate number of 8 MiB ranges in the data files, and determines the size of the map. The
        server reaches the agent by sockets in the folder `sockets`, which its user has to be able to enter. Raise
        OSError if there is no space for the map.
        """
        chains = max(LEAST_CHAINS, 1 << min(extents, DiskSpace.of(data).size // CHAIN_BYTES).bit_length())
        size = layout.TABLE_AT + 8 * chains
        head = layout.Head(
            magic=layout.MAGIC,
            device=data.stat().st_dev,
            length=size + (2 * extents + GROWTH) * layout.EXTENT_BYTES,
            chains=chains,
            phase=1,
            page_socket=os.fsencode(sockets / ".s.pages"),
            space_socket=os.fsencode(sockets / ".s.space"),
            file_socket=os.fsencode(sockets / ".s.files"),
            data=os.fsencode(data.resolve()) + b"/",
            table_files=_render_patterns(rules.table_files),
            temporary_files=_render_patterns(rules.temporary_files),
            status_files=_render_patterns(rules.status_files),
        )
        (data / FOLDER).mkdir()
        with (data / FOLDER / MAP).open("xb") as file:
            # A full disk would end a process that writes into a hole, and must not prevent the first evictions
            os.posix_fallocate(file.fileno(), 0, size + COLLECTED * layout.EXTENT_BYTES)
            os.fchmod(file.fileno(), 0o666)
            file.write(head)
        return cls(data)

    @property
    def environment(self) -> Mapping[str, str]:
        """Return the environment variables that make the server preload the library that handles missing pages."""
        return {"LD_PRELOAD": name_library(LIBRARY), VARIABLE: str(self._file)}

    @property
    def page_socket(self) -> Path:
        """Return where the server asks for missing pages."""
        return Path(os.fsdecode(self.head.page_socket))

    @property
    def space_socket(self) -> Path:
        """Return where the server asks for space on the disk."""
        return Path(os.fsdecode(self.head.space_socket))

    @property
    def native_parts(self) -> tuple[int, int, int]:
        """Return three memory addresses for the native page fetcher.

        They are those of the shared map of missing pages, of the C function that writes fetched pages (see `fill`), and
        of the C function that finds the pages still to be fetched (see `unclaimed`).
        """
        library = load_library()
        return self._address, find_address(library, "borealis_fill"), find_address(library, "borealis_unclaimed")

    def is_honoured_by(self, program: str, account: Account | None) -> bool:
        """Return whether `program`, run as `account`, loads the preloaded library that fetches missing pages.

        Without the library, it would read missing pages as zeros.
        """
        Launcher().run([program, "--version"], account, cwd=self.data, variables=self.environment)
        return bool(self.head.users)

    @property
    def left(self) -> int:
        """Return how many pages are missing."""
        return int(self.head.missing)

    def add(self, inode: int, extents: int, *, absent: int = 0) -> None:
        """Add the first `extents` extents (8 MiB ranges) of a file to the shared map of missing pages.

        The file's first `absent` pages are marked as not on the disk. Other newly added pages are marked as modified.
        """
        self._call("add", inode, extents, absent)

    def list_extents(self, inode: int, first: int, count: int) -> None:
        """Make sure that the shared map has entries for `count` pages from `first` on, so the server can write them.

        To save memory, the map initially has no entry for an extent of which no page is on the disk.
        """
        self._call("list", inode, first, count)

    def remove(self, inode: int) -> None:
        """Remove a file from the shared map of missing pages.

        Either no process may have the file open, or all its pages must be on the disk.
        """
        self._call("remove", inode)

    def recycle(self) -> None:
        """Free the shared map's entries for removed files, unless a server process may still be using them."""
        try:
            self._call("recycle")
        except OSError as error:
            if error.errno != errno.EBUSY:
                raise

    def drop_claims(self) -> None:
        """Mark the pages that a killed process was writing as missing again.

        No other process may be using the shared map of missing pages during the call.
        """
        self._call("drop_claims")

    def unclaimed(self, inode: int, extent: int) -> int:
        """Return the pages of an extent that are neither on the disk nor being written, as bits."""
        return ALL & ~self._read_bits(inode, extent, Bit.CLAIMED)

    def present(self, inode: int, extent: int) -> int:
        """Return a bitmap of an extent's pages that are on the disk. Pages beyond the end of the file are included."""
        return self._read_bits(inode, extent, Bit.PRESENT)

    def take_used(self, inode: int, extent: int) -> int:
        """Return a bitmap of an extent's pages that were read, written or fetched since the last call."""
        pages = layout.Bits()
        self._call("take_used", inode, extent, pages)
        return parse_bits(pages)

    def collect(self) -> list[tuple[int, int, int]]:
        """Return the extents whose pages were written or fetched since the last call.

        Each item is (inode, extent number, bitmap of written pages). At most COLLECTED items are returned, so call
        again after a full result.
        """
        found = (layout.ExtentPages * COLLECTED)()
        count = self._call("collect", found, COLLECTED)
        return [(each.inode, each.number, parse_bits(each.bits)) for each in found[:count]]

    def fill(self, inode: int, descriptor: int, stretches: Iterable[tuple[int, memoryview]]) -> None:
        """Write fetched pages into a file where they are still missing. Each stretch is a file offset and whole pages.

        Pages that the server has written are never overwritten. Raise OSError if a write fails.
        """
        for offset, content in stretches:
            self._call("fill", inode, descriptor, offset // PAGE, len(content) // PAGE, bytes(content))

    def evict(self, extents: Sequence[tuple[int, int, int, int]]) -> int:
        """Evict pages by punching holes in their files, and return how many were evicted.

        Each item is (inode, file descriptor, extent number, page bitmap). Pages written since the last `collect`, or
        used since the last `take_used`, are kept. Raise OSError with EBUSY if a slow file operation of the server is in
        the way, or with another code if the file system cannot punch holes.
        """
        wanted = (layout.ExtentPages(inode, number, render_bits(pages)) for inode, _, number, pages in extents)
        descriptors = (descriptor for _, descriptor, _, _ in extents)
        count = len(extents)
        return self._call("evict", (layout.ExtentPages * count)(*wanted), (ctypes.c_int * count)(*descriptors), count)

    def _read_bits(self, inode: int, extent: int, bit: Bit) -> int:
        pages = layout.Bits()
        self._call("read_bits", inode, extent, bit, pages)
        return parse_bits(pages)

    def _call(self, function: str, *arguments: object) -> int:
        """Call a C function of the preload library on the shared map of missing pages. Raise OSError if it fails."""
        done = int(getattr(load_library(), f"borealis_{function}")(self._address, *arguments))
        if done < 0:
            raise OSError(-done, os.strerror(-done), str(self.data))
        return done


def is_available() -> bool:
    """Return whether the C library that lets a server fetch pages on demand is built and enabled.

    The library is built only if a C compiler is available.
    """
    return is_wanted() and exists(LIBRARY) and layout.MAGIC in LIBRARY.read_bytes()


def _render_patterns(patterns: Iterable[str]) -> tuple[int, ...]:
    return tuple(b"".join(pattern.encode() + b"\0" for pattern in patterns) + b"\0")


def _map_beyond_end(owner: object, descriptor: int, length: int) -> int:
    """Memory-map `length` bytes of a file that is still shorter than that, and return the address.

    The file can then grow without being remapped. Python's mmap module refuses such a mapping. The memory is unmapped
    when `owner` is garbage collected.
    """
    libc = ctypes.CDLL(None, use_errno=True)
    libc.mmap.restype = ctypes.c_ssize_t
    size = ctypes.c_size_t(length)
    address = libc.mmap(None, size, mmap.PROT_READ | mmap.PROT_WRITE, mmap.MAP_SHARED, descriptor, ctypes.c_long(0))
    if address == -1:
        raise OSError(ctypes.get_errno(), "the map of missing pages cannot be mapped")
    weakref.finalize(owner, libc.munmap, ctypes.c_void_p(address), size).atexit = False  # threads may still use it
    return int(address)
