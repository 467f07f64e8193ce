"""Reads pages from a data directory and packs them for a blob, a few extents ahead of the blob writer."""

import os
from collections import deque
from collections.abc import Generator, Iterable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from functools import lru_cache, partial
from pathlib import Path
from typing import Final

from borealis_engine.instance.cache.fetching.lazy_files import LazyFiles
from borealis_engine.instance.images.blob_cipher import BlobEncryptor
from borealis_engine.instance.images.file_rules import FileRules
from borealis_engine.service.host.errors import CaptureFailed, DirectoryDamaged
from borealis_engine.volume.proto.pages import PAGE, PackedLayer, keep_plain, pack_layer

type Wanted = tuple[str, int, int]  # path of a file, number of an extent, and its pages as bits
AHEAD: Final = 4  # steps in memory for each thread
SCATTERED: Final = 64  # a step with this many extents runs inline: unless they fetch, threads only contend for the GIL
STEP_PAGES: Final = 256  # minimum number of pages that a thread packs in one step


def copy_pages(
    data: Path,
    rules: FileRules,
    wanted: Iterable[Wanted],
    lazy: LazyFiles,
    encryptor: BlobEncryptor | None,
    image_format: int,
) -> Generator[PackedLayer]:
    """Read and verify pages of the data directory `data`, and yield them packed for storage in a blob.

    Each entry of `wanted` is (path, extent number, page bitmap), and yields one result, in order. `lazy` supplies the
    pages that are not on the local disk. Raise DirectoryDamaged if the checksum of a page is wrong, and CaptureFailed
    if a file has become shorter.
    """
    threads = min(len(os.sched_getaffinity(0)), 4)
    left: deque[Future[list[PackedLayer]]] = deque()
    locate = lru_cache(threads)(data.joinpath)

    def pack(path: str, extent: int, pages: int) -> PackedLayer:
        seal = partial(encryptor.seal_chunk, path, extent) if encryptor else keep_plain
        return pack_layer(_read(locate(path), rules, lazy, path, extent, pages), seal, image_format)

    def pack_step(step: Sequence[Wanted]) -> list[PackedLayer]:
        return [pack(*each) for each in step]

    with ThreadPoolExecutor(threads, "copy pages") as pool:
        try:
            for step in _plan_steps(wanted):
                path, extent, pages = step[0]
                if len(step) >= SCATTERED and lazy.is_present(locate(path), extent, pages):
                    while left:
                        yield from left.popleft().result()
                    yield from pack_step(step)
                    continue
                left.append(pool.submit(pack_step, step))
                if len(left) >= threads * AHEAD:
                    yield from left.popleft().result()
            while left:
                yield from left.popleft().result()
        finally:
            pool.shutdown(cancel_futures=True)


def _plan_steps(wanted: Iterable[Wanted]) -> Iterator[list[Wanted]]:
    step = list[Wanted]()
    count = 0
    for path, extent, pages in wanted:
        step.append((path, extent, pages))
        count += pages.bit_count()
        if count >= STEP_PAGES:
            yield step
            step = []
            count = 0
    if step:
        yield step


def _read(file: Path, rules: FileRules, lazy: LazyFiles, path: str, extent: int, pages: int) -> bytes:
    runs = list[bytes]()
    for offset, run in lazy.read(file, extent, pages):
        if (damaged := rules.find_damaged(path, offset, run)) is not None:
            raise DirectoryDamaged(f"{file} has a damaged page at {damaged}")
        runs.append(run)
    missing = pages.bit_count() * PAGE - sum(map(len, runs))
    if missing >= PAGE:
        raise CaptureFailed(f"{file} became shorter while it was copied")
    if missing:  # the last page of a small file is cut short
        runs.append(bytes(missing))
    return b"".join(runs)
