"""Random operations on files with missing pages and on complete copies of them, which must never differ.

A test runs this with the library preloaded that fetches pages. The arguments are the folder with missing pages, that
of the copies, a seed and the number of operations. Files of an even number belong to this process alone if its seed is
even; in file 0, which all processes share, it has every other stretch of pages.
"""

import ctypes
import os
import random
import sys
from collections.abc import Callable
from pathlib import Path

PAGE = 8192
STRETCH = 24  # pages
LEAST = 128 * PAGE  # bytes of a file within which operations lie, at least
DELETED = "deleted"  # stands for the name of the file that has none
ON_NAMES = ("unlink", "delete while open", "rename", "open with O_TRUNC", "append", "truncate")
LIBC = ctypes.CDLL(None, use_errno=True)
for name in ("preadv", "pwritev"):
    getattr(LIBC, name).restype = ctypes.c_ssize_t


class Vector(ctypes.Structure):
    """A buffer of a vectored call: `struct iovec`."""

    _fields_ = (("base", ctypes.c_void_p), ("size", ctypes.c_size_t))


def vectored(call: str, file: int, data: ctypes.Array[ctypes.c_char], offset: int) -> int:
    """Call preadv or pwritev with two buffers."""
    half = len(data) // 2
    start = ctypes.addressof(data)
    vectors = (Vector * 2)(Vector(start, half), Vector(start + half, len(data) - half))
    return int(getattr(LIBC, call)(file, vectors, 2, ctypes.c_long(offset)))


class Files:
    """One folder. Each method returns what the other folder must return as well."""

    def __init__(self, folder: Path, lane: int) -> None:
        self.lane = lane
        self.folder = folder
        self.deleted: int | None = None  # a file that is open and has no name

    def open(self, name: str) -> int:
        return os.open(self.folder / name, os.O_RDWR | os.O_CREAT, 0o600)

    def act(self, action: str, name: str, offset: int, data: bytes) -> object:
        """Do one thing with a file; `data` says how many bytes, or which."""
        path = self.folder / name
        on_names: dict[str, Callable[[], object]] = {
            "unlink": lambda: os.unlink(path),
            "delete while open": lambda: self.delete_while_open(name),
            "rename": lambda: self.replace_by_other(name, data),
            "open with O_TRUNC": lambda: os.close(os.open(path, os.O_RDWR | os.O_TRUNC)),
            "append": lambda: self.append(name, data),
            "truncate": lambda: os.truncate(path, offset),
        }
        if action in on_names:
            return on_names[action]()
        if name == DELETED:
            return self.deleted and self.act_on(self.deleted, action, offset, data)
        file = self.open(name)
        try:
            return self.act_on(file, action, offset, data)
        finally:
            os.close(file)

    def append(self, name: str, data: bytes) -> int:
        """Write at the end, while the descriptor points to the start."""
        file = os.open(self.folder / name, os.O_WRONLY | os.O_APPEND)
        try:
            return os.write(file, data)
        finally:
            os.close(file)

    def delete_while_open(self, name: str) -> None:
        if self.deleted is not None:
            os.close(self.deleted)
        self.deleted = self.open(name)
        os.unlink(self.folder / name)

    def replace_by_other(self, name: str, data: bytes) -> None:
        """Move a file over the one that was moved before, and write a new one in its place."""
        os.rename(self.folder / name, self.folder / f"moved-{self.lane}")
        (self.folder / name).write_bytes(data)

    def act_on(self, file: int, action: str, offset: int, data: bytes) -> object:
        os.lseek(file, offset, os.SEEK_SET)  # for `read` and `write`
        buffer = ctypes.create_string_buffer(data, len(data) or 1)
        calls: dict[str, Callable[[], object]] = {
            "pread": lambda: os.pread(file, len(data), offset),
            "preadv": lambda: (vectored("preadv", file, buffer, offset), buffer.raw),
            "read": lambda: os.read(file, len(data)),
            "expect": lambda: os.posix_fadvise(file, offset, len(data), os.POSIX_FADV_WILLNEED),
            "pwrite": lambda: os.pwrite(file, data, offset),
            "pwritev": lambda: vectored("pwritev", file, buffer, offset),
            "write": lambda: os.write(file, data),
            "ftruncate": lambda: os.ftruncate(file, offset),
            "fallocate": lambda: os.posix_fallocate(file, offset, len(data)),
            "copy": lambda: self.copy(file),
        }
        return calls[action](), os.fstat(file).st_size

    def copy(self, file: int) -> bytes:
        """Copy a whole file, and return the copy."""
        os.lseek(file, 0, os.SEEK_SET)
        with (self.folder / f"copy-{self.lane}").open("w+b") as copy:
            while copied := LIBC.copy_file_range(file, None, copy.fileno(), None, ctypes.c_size_t(1 << 30), 0):
                if copied < 0:  # conda-forge's Python lacks os.copy_file_range
                    raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
            copy.seek(0)
            return copy.read()


def choose(chance: random.Random, lane: int, shared: bool, size: int) -> tuple[str, int, int]:
    """Return an action, and where it acts: an offset and a number of bytes."""
    reading = ["pread", "preadv", "read", "expect"]
    writing = ["pwrite", "pwritev", "write"]
    pages = chance.choice([1, 1, 1, 2, 8, STRETCH])
    if shared:
        stretch = chance.randrange(size // PAGE // STRETCH // 2) * 2 + lane
        first = stretch * STRETCH + chance.randrange(STRETCH - pages + 1)
        return chance.choice(reading + writing), first * PAGE, pages * PAGE
    rare = chance.random()
    if rare < 0.004:
        return chance.choice(["unlink", "delete while open", "rename", "open with O_TRUNC"]), 0, pages * PAGE
    if rare < 0.016:
        return chance.choice(["truncate", "ftruncate", "copy", "copy"]), chance.randrange(size // PAGE + 1) * PAGE, 0
    offset = chance.randrange(size // PAGE + 3) * PAGE
    if rare < 0.04:
        return chance.choice(["append", "fallocate"]), offset, chance.randrange(1, pages * PAGE + 1)
    if chance.random() < 0.4:  # a part of a page
        return (
            chance.choice(reading + 2 * writing),
            offset + chance.choice([0, chance.randrange(PAGE)]),
            chance.randrange(1, 3 * PAGE),
        )
    return chance.choice(reading + writing), offset, pages * PAGE


def main(lazy: str, complete: str, seed: int, count: int) -> None:
    """Act `count` times on both folders. Exit with a message if they differ."""
    chance = random.Random(seed)
    both = (Files(Path(lazy), seed % 2), Files(Path(complete), seed % 2))
    names = sorted(path.name for path in both[1].folder.iterdir() if path.name.isdecimal())
    sizes = {name: max(LEAST, (both[1].folder / name).stat().st_size) for name in names}
    mine = [name for name in names if name != "0" and int(name) % 2 == seed % 2]
    for number in range(count):
        shared = chance.random() < 0.4
        name = "0" if shared else chance.choice(mine)
        action, offset, size = choose(chance, seed % 2, shared, sizes[name])
        if not shared and action not in ON_NAMES and chance.random() < 0.2:
            name = chance.choice([DELETED, f"moved-{seed % 2}"])
        data = chance.randbytes(min(size, 64)) * (size // min(size, 64) + 1) if size else b""
        found, wanted = (each.act(action, name, offset, data[:size]) for each in both)
        if found != wanted:
            sys.exit(f"seed {seed}, operation {number}: {action} of {size} bytes at {offset} of {name} differs")
        if action in ("unlink", "delete while open"):
            for each in both:
                os.close(each.open(name))


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], int(sys.argv[3]), int(sys.argv[4]))
