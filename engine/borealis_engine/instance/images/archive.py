"""Packs and unpacks the files of a volume's initial page image, which stores them as a gzipped tar after its log."""

import gzip
import io
import os
import shutil
import tarfile
import zlib
from collections.abc import Callable
from pathlib import Path

from borealis_engine.service.host.errors import AttachFailed
from borealis_engine.volume.proto.image import Image


def pack(data: Path, is_wanted: Callable[[str, bool], bool]) -> bytes:
    """Return the archive of a directory. `is_wanted` gets each path within it, and whether that is a plain file."""

    def describe(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
        if not is_wanted(member.name.removeprefix("./"), member.isfile()):
            return None
        member.uid = member.gid = 0
        member.mtime = 0  # a fractional time would need an extra header for each file
        member.uname = member.gname = ""
        return member

    packed = io.BytesIO()
    with (
        gzip.GzipFile(fileobj=packed, mode="wb", compresslevel=1, mtime=0) as stream,
        tarfile.open(fileobj=stream, mode="w|", format=tarfile.PAX_FORMAT) as archive,
    ):
        archive.add(data, arcname=".", filter=describe)
    return packed.getvalue()


def unpack(image: Image, data: Path) -> None:
    """Unpack the image's files into `data`, an existing empty directory. Raise AttachFailed if they are damaged."""
    stream = io.BytesIO(image.archive)
    try:
        with tarfile.open(fileobj=stream, mode="r:gz") as archive:
            for member in archive:
                _extract(archive, member, data)
    except (tarfile.TarError, OSError, EOFError, zlib.error) as error:
        raise AttachFailed(f"image {image.digest}: {error}") from error


def _extract(archive: tarfile.TarFile, member: tarfile.TarInfo, data: Path) -> None:
    """Extract one directory or regular file from a tar archive, refusing paths outside `data`.

    The archive contains no links, so checking the name is enough. tarfile's extraction filter is not used: it resolves
    each path, which doubles the time.
    """
    if member.name.startswith("/") or ".." in member.name.split("/") or not (member.isdir() or member.isfile()):
        raise tarfile.ExtractError(f"{member.name} is not a file or a folder of a data directory")
    path = os.path.join(data, member.name)
    content = archive.extractfile(member)
    if content is None:
        os.makedirs(path, 0o700, exist_ok=True)
        return
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        shutil.copyfileobj(content, file, 1 << 20)
    os.utime(path, (member.mtime, member.mtime))
