"""Refuses a database server that could read or change files behind the back of the preloaded library.

Through a call that the library does not wrap, the server would read zeros in place of missing pages, and an image would
lack what it wrote. So the dynamic symbols of both files are compared (elf(5)) before the first start. They are read
with `struct`, because pyelftools would delay that start by a noticeable time (docs/develop/layout.md#libraries).
"""

import mmap
import re
import struct
from functools import cache
from pathlib import Path
from typing import Final

from borealis_engine.instance.preload import LIBRARY
from borealis_engine.service.host.errors import AttachFailed

# Functions of libc that read files, or change what is in them. An SQL engine must be set up to use neither stdio,
# mmap nor io_uring on the files of its tables: this check cannot see those.
ON_FILES: Final = re.compile(
    r"(__)?((p|aio_)?(read|write)v?|lio_listio|sendfile|splice|copy_file_range|f?truncate|(posix_)?fallocate|unlink)"
    r"(64)?(v?2|at|_chk)?"
)
# Functions that would miss a deferred file
ON_PATHS: Final = re.compile(
    r"(__)?(open|creat|l?x?stat|fx?statat|statx|(f|e|euid)?access|link|rename|remove|(fd)?opendir|scandir|n?ftw|glob)"
    r"(at)?(64)?(_?2)?"
)
_MAGIC: Final = b"\x7fELF\x02"  # 64 bits
_HEAD: Final = struct.Struct("=40xQ12xH")  # Elf64_Ehdr: offset and number of the sections' headers
_SECTION: Final = struct.Struct("=4xI16xQQI20x")  # Elf64_Shdr: type, offset, size, section with its names
_SYMBOL: Final = struct.Struct("=I2xH16x")  # Elf64_Sym: offset of the name, section (0: imported)
_DYNSYM: Final = 11


@cache
def require_wrapped(program: str) -> None:
    """Raise AttachFailed if `program` imports libc file functions that the preloaded library does not intercept."""
    calls = set(filter(ON_FILES.fullmatch, read_symbols(Path(program), imported=True)))
    if unknown := sorted(calls - read_symbols(LIBRARY, imported=False)):
        raise AttachFailed(
            f"{program} imports {', '.join(unknown)}, which {LIBRARY.name} does not wrap: "
            "use the server of Borealis's engine image, or a release of Borealis that knows this one"
        )


@cache
def find_unwrapped_on_paths(program: str) -> list[str]:
    """Return the libc functions on paths that `program` imports and Borealis's LD_PRELOAD library does not wrap."""
    calls = set(filter(ON_PATHS.fullmatch, read_symbols(Path(program), imported=True)))
    return sorted(calls - read_symbols(LIBRARY, imported=False))


def read_symbols(path: Path, *, imported: bool) -> set[str]:
    """Return the dynamic symbols that an ELF file imports if `imported` is set, and otherwise those that it defines.

    The set is empty for any other file, such as a shell script.
    """
    with path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data:
        if data[: len(_MAGIC)] != _MAGIC:
            return set()
        first, count = _HEAD.unpack_from(data)
        sections = list(_SECTION.iter_unpack(data[first : first + count * _SECTION.size]))
        places = (
            sections[names][1] + name
            for kind, offset, size, names in sections
            if kind == _DYNSYM
            for name, section in _SYMBOL.iter_unpack(data[offset : offset + size])
            if (section == 0) is imported
        )
        return {data[at : data.find(b"\0", at)].decode() for at in places}
