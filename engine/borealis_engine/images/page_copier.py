"""Reads pages from a data directory and packs them for a blob, a few extents ahead of the blob writer."""

import os
from collections import deque
from collections.abc import Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Final, TypeAlias

from borealis_engine.host.errors import CaptureFailed, DirectoryDamaged
from borealis_engine.images.blob_cipher import BlobEncryptor
from borealis_engine.images.file_rules import FileRules
from borealis_engine.images.lazy.lazy_files import LazyFiles
from borealis_engine.proto.pages import PAGE, keep_plain, pack_pages

Wanted: TypeAlias = tuple[str, int, int]  # path of a file, number of an extent, and its pages as bits
AHEAD: Final = 4  # extents in memory for each thread


def copy_pages(
    data: Path, rules: FileRules, wanted: Iterable[Wanted], lazy: LazyFiles, encryptor: BlobEncryptor | None
) -> Iterator[tuple[bytes, int]]:
    """Yield for each of `wanted` what `pack_pages` returns.

    Raise DirectoryDamaged if the checksum of a page is wrong, and CaptureFailed if a file has become shorter.
    """
    threads = min(len(os.sched_getaffinity(0)), 4)
    left: deque[Future[tuple[bytes, int]]] = deque()
    with ThreadPoolExecutor(threads, "copy pages") as pool:
        try:
            for each in wanted:
                left.append(pool.submit(_pack, data, rules, lazy, encryptor, *each))
                if len(left) >= threads * AHEAD:
                    yield left.popleft().result()
            while left:
                yield left.popleft().result()
        finally:
            pool.shutdown(cancel_futures=True)


def _pack(
    data: Path, rules: FileRules, lazy: LazyFiles, encryptor: BlobEncryptor | None, path: str, extent: int, pages: int
) -> tuple[bytes, int]:
    runs = list[bytes]()
    for offset, run in lazy.read(data / path, extent, pages):
        if (damaged := rules.find_damaged(path, offset, run)) is not None:
            raise DirectoryDamaged(f"{data / path} has a damaged page at {damaged}")
        runs.append(run)
    missing = pages.bit_count() * PAGE - sum(map(len, runs))
    if missing >= PAGE:
        raise CaptureFailed(f"{data / path} became shorter while it was copied")
    if missing:  # the last page of a small file is cut short
        runs.append(bytes(missing))
    return pack_pages(b"".join(runs), partial(encryptor.seal_chunk, path, extent) if encryptor else keep_plain)
