"""The pages of a lazily attached instance that are not on its disk: not fetched yet, or evicted.

The server starts on files of the right lengths without content. A library that is preloaded into it
(preload/missing_pages.c) looks at the map that is created here before each read and write. The map lists extents of
files by inode, and says which of their pages are there. Only the library's functions change it (preload/missing_map.h).
"""

import ctypes
import mmap
import os
import struct
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any, Final, Self

from borealis_engine.fastpath import find_address, is_wanted
from borealis_engine.host.account import Account
from borealis_engine.host.path_aliases import name_library
from borealis_engine.host.process import Launcher
from borealis_engine.preload import LIBRARY
from borealis_engine.proto.pages import EXTENT_PAGES, PAGE
from borealis_engine.proto.tree import count_extents, count_pages

VARIABLE: Final = "BOREALIS_MISSING_PAGES"  # names the map's file to the library
MAGIC: Final = b"borealis-pages-3"
MAP: Final = "missing.pages"  # the map in the data directory; no image has this file, and no database this name
SOCKET: Final = ".s.pages"
QUESTION: Final = struct.Struct("=QIIII")  # inode, first page, number of pages, its kind, unused
FETCH, EXPECT, READ = range(3)  # the kinds: pages that a process waits for, will wait for, or could take as bytes
ANSWER: Final = struct.Struct("=i")  # 0, the error of the call, or CONTENT
CONTENT: Final = 1 << 16  # the pages follow, and are still missing in the file
_HEAD: Final = struct.Struct("=16sQQQQQQQ108s")  # struct map of preload/missing_map.h, up to the socket
_MISSING_AT: Final = 48  # offset of `missing`
_USERS_AT: Final = 56  # offset of `users`
_TABLE: Final = 4096 + 2048 * 64  # offset of the hash table
_SLOT: Final = 16  # bytes for an extent in the table
_BITS: Final = EXTENT_PAGES // 8  # bytes with one bit for each page of an extent
_WORD: Final = 64  # pages whose bits are in one word


class MissingPages:
    """The map of one server."""

    def __init__(self, data: Path, inodes: Mapping[str, int]) -> None:
        """Open the map in the data directory `data`. `inodes` are those of its files, by their paths in the image."""
        self._file, self.data, self.inodes = data / MAP, data, inodes
        self._paths = {inode: path for path, inode in inodes.items()}
        self._is_on_one_device = True  # `create` finds out
        self._renamed: dict[str, Path] = {}  # where files were last found that are not at their path in the image
        with self._file.open("rb+") as file:
            self._map = mmap.mmap(file.fileno(), 0)
        _, _, self._slots, _, evicts, *_, socket = _HEAD.unpack_from(self._map)
        self.evicts, self.socket = bool(evicts), Path(os.fsdecode(socket.rstrip(b"\0")))
        self._address = ctypes.addressof(ctypes.c_char.from_buffer(self._map))

    @classmethod
    def create(cls, data: Path, paths: Iterable[str], *, sockets: Path, evicts: bool = False) -> Self:
        """Create the map in the data directory `data`. All pages of `paths`, files in it, are missing.

        The server asks for them on a socket in the folder `sockets`, which its user has to be able to enter. With
        `evicts`, pages can be evicted. Raise OSError if there is no space for the map.
        """
        found = {path: os.stat(f"{data}/{path}") for path in paths}
        extents = sum(count_extents(info.st_size) for info in found.values())
        slots, device = 1 << (2 * extents).bit_length(), min(info.st_dev for info in found.values())
        with (data / MAP).open("xb+") as file:
            # A full disk would kill a process that writes into a hole of the map
            os.posix_fallocate(file.fileno(), 0, _TABLE + slots * _SLOT + extents * _BITS * (4 if evicts else 2))
            file.write(_HEAD.pack(MAGIC, device, slots, 0, evicts, 0, 0, 0, os.fsencode(sockets / SOCKET)))
        (data / MAP).chmod(0o666)
        created = cls(data, {path: info.st_ino for path, info in found.items()})
        created._is_on_one_device = all(info.st_dev == device for info in found.values())
        for info in found.values():
            for extent in range(count_extents(info.st_size)):
                _library().borealis_add(created._address, info.st_ino, extent, count_pages(info.st_size, extent))
        return created

    def drop_claims(self) -> None:
        """Count pages as missing again that a killed process was writing. No other process may use the map."""
        for claims in range(_TABLE + self._slots * _SLOT, len(self._map), _BITS * (4 if self.evicts else 2)):
            self._map.move(claims, claims + _BITS, _BITS)

    @property
    def environment(self) -> Mapping[str, str]:
        """Return the variables with which the server has to be started."""
        return {"LD_PRELOAD": name_library(LIBRARY), VARIABLE: str(self._file)}

    @property
    def native_parts(self) -> tuple[int, int, int]:
        """Return the addresses of the map, and of the functions behind `fill` and `of`."""
        return self._address, find_address(_library(), "borealis_fill"), find_address(_library(), "borealis_unclaimed")

    def is_honoured_by(self, program: str, account: Account | None) -> bool:
        """Return whether a program that this account runs loads the library and can tell the files apart.

        Otherwise the program would read zeros in place of missing pages.
        """
        Launcher().run([program, "--version"], account, cwd=self.data, variables=self.environment)
        return self._is_on_one_device and struct.unpack_from("=Q", self._map, _USERS_AT)[0] > 0

    @property
    def left(self) -> int:
        """Return how many pages are still missing."""
        return int(struct.unpack_from("=Q", self._map, _MISSING_AT)[0])

    def path(self, inode: int) -> str:
        """Return the path of a file in the map. Raise KeyError if there is none."""
        return self._paths[inode]

    def has_moved(self, path: str) -> bool:
        """Return whether the server has renamed or deleted a file. Here it keeps the path that it has in the image."""
        return not self._is_at(f"{self.data}/{path}", path)

    def of(self, path: str, extent: int) -> int:
        """Return a bitmap of the extent's pages that are neither fetched nor being written. Threads may call it."""
        pages = (ctypes.c_uint64 * (EXTENT_PAGES // _WORD))()
        _library().borealis_unclaimed(self._address, self.inodes[path], extent, pages)
        return int.from_bytes(bytes(pages), "little")

    def fill(self, path: str, stretches: Iterable[tuple[int, memoryview]]) -> None:
        """Write those pages that are missing. Each stretch is an offset in the file, and whole pages.

        Raise OSError if the disk does not take them. What the server has written, or deleted, stays as it is.
        """
        if self.has_moved(path):
            self._find_renamed(path)
        with self._opened(path) as file:
            if file is None:
                return
            for offset, content in stretches:
                first, count = offset // PAGE, len(content) // PAGE
                self._call("fill", path, file, first, count, bytes(content))

    def evict(self, path: str, extent: int) -> int:
        """Evict the pages of an extent that the server has never written, and has not read since the last call.

        Return their number. Raise OSError with EBUSY if a call on a file takes long, or with another reason if the file
        system cannot free a part of a file.
        """
        with self._opened(path) as file:
            return 0 if file is None else self._call("evict", path, extent, file)

    def _is_at(self, place: Path | str, path: str) -> bool:
        try:
            return os.stat(place).st_ino == self.inodes[path]
        except (FileNotFoundError, NotADirectoryError):
            return False

    def _find_renamed(self, path: str) -> None:
        """Search for a file by its inode. If it moves meanwhile, its pages stay missing and are asked for again."""
        if path in self._renamed and self._is_at(self._renamed[path], path):
            return
        places = (Path(folder, name) for folder, _, names in os.walk(self.data) for name in names)
        if found := next((place for place in places if self._is_at(place, path)), None):
            self._renamed[path] = found

    @contextmanager
    def _opened(self, path: str) -> Iterator[int | None]:
        """Open a file for reading and writing during the block. None if the server has deleted it."""
        place = self._renamed[path] if path in self._renamed and self.has_moved(path) else self.data / path
        try:
            file = os.open(place, os.O_RDWR)
        except FileNotFoundError:
            yield None
            return
        try:
            yield file
        finally:
            os.close(file)

    def _call(self, function: str, path: str, *arguments: int | bytes) -> int:
        """Call a function of the library for a file. Raise OSError if it returns an error."""
        done = int(getattr(_library(), f"borealis_{function}")(self._address, self.inodes[path], *arguments))
        if done < 0:
            raise OSError(-done, os.strerror(-done), str(self.data / path))
        return done


def is_available() -> bool:
    """Return whether the library is built and not switched off. It is built where there is a C compiler."""
    return is_wanted() and LIBRARY.exists() and MAGIC in LIBRARY.read_bytes()


@cache
def _library() -> ctypes.CDLL:
    """Return the native library. In this process it wraps no calls."""
    library = ctypes.CDLL(str(LIBRARY))
    number, file = ctypes.c_uint64, ctypes.c_int
    functions: Mapping[str, tuple[Any, ...]] = {
        "add": (number, number, number),
        "unclaimed": (number, number, ctypes.POINTER(ctypes.c_uint64)),
        "fill": (number, file, number, number, ctypes.c_char_p),
        "evict": (number, number, file),
    }
    for name, arguments in functions.items():
        function = getattr(library, f"borealis_{name}")
        function.argtypes, function.restype = (ctypes.c_void_p, *arguments), ctypes.c_long
    return library
