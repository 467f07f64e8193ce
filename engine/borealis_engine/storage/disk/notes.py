"""Small files of a disk: one line of text, and a second line with its CRC-32C. They are written whole or not at all.

Files of format 1 have no checksum. They are accepted only while the disk's identity says format 1, and opening the disk
writes them again. From then on a file without a checksum counts as damaged.
"""

from crc32c import crc32c

from borealis_engine.storage.disk.disk import Disk, parent
from borealis_engine.storage.disk.errors import DiskCorrupt, reading

STEP = 1 << 20  # bytes that are read at a time
_LABEL = "crc32c "


def write_note(disk: Disk, name: str, line: str) -> None:
    """Durably write a file of one line. It replaces a file of the same name."""
    raw = line.encode()
    file = disk.create(f"{name}.new")
    try:
        file.write((raw, b"\n", _check(raw)), 0)
        file.sync()
    finally:
        file.close()
    disk.rename(f"{name}.new", name)
    disk.sync_directory(parent(name))


def read_note(disk: Disk, name: str, *, unchecked: bool = False) -> str:
    """Return the text of a one-line metadata file, after verifying its checksum.

    Raise DiskCorrupt if the file is missing, unreadable or damaged. With `unchecked`, accept a file without a checksum,
    as in disk format 1.
    """
    with reading(name):
        file = disk.open(name)
        try:
            raw = part = file.read(STEP, 0)
            while len(part) == STEP:
                part = file.read(STEP, len(raw))
                raw += part
        finally:
            file.close()
    line, _, check = raw.partition(b"\n")
    if not (unchecked and not check) and check != _check(line):
        raise DiskCorrupt(f"{name} is damaged: its checksum does not fit")
    try:
        return line.decode()
    except UnicodeDecodeError as error:
        raise DiskCorrupt(f"{name} is damaged: {error}") from error


def _check(line: bytes) -> bytes:
    return f"{_LABEL}{crc32c(line):08x}\n".encode()
