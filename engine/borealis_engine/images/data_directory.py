"""A data directory that was extracted from an image, and the source of the pages that it still lacks.

Invariant: a server reads a page of the image or gets an error, never zeros. If the server cannot load the library that
asks for missing pages, all of them are fetched before it starts.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, Self

from borealis_engine.host.account import Account
from borealis_engine.host.disk_space import DiskSpace
from borealis_engine.host.errors import AttachFailed, DiskTooSmall
from borealis_engine.images.archive import unpack
from borealis_engine.images.extraction import OnProgress, extract_files, select_files
from borealis_engine.images.file_rules import FileRules
from borealis_engine.images.initial_image import decrypt_image
from borealis_engine.images.lazy.lazy_files import COMPLETE, LazyFiles, find_lazy_files
from borealis_engine.images.lazy.missing_pages import MissingPages
from borealis_engine.images.lazy.page_faults import PageFaults
from borealis_engine.images.starting_image import InitialImage, LaterImage, StartingImage
from borealis_engine.preload import LIBRARY
from borealis_engine.proto.manifest import ManifestMalformed
from borealis_engine.proto.pages import PAGE
from borealis_engine.proto.tree import BUCKET_FILES, FileEntry, FileTree

log = logging.getLogger(__name__)
LARGE: Final = 1 << 20  # bytes; a smaller file is cheaper to extract at once than to fetch page by page
MANY: Final = 4096  # files, as estimated from the buckets of the tree; with more, the small ones come later, too


@dataclass(frozen=True, slots=True, kw_only=True)
class DataDirectory:
    """The files of the database. The SQL engine adds what makes them a replica on this machine."""

    path: Path
    image: StartingImage
    rules: FileRules
    tree: FileTree | None = None  # all files of the image; None for image 0
    faults: PageFaults | None = None  # fetches the missing pages; None if the directory was extracted whole

    @classmethod
    async def extract(
        cls,
        image: StartingImage,
        path: Path,
        rules: FileRules,
        *,
        sockets: Path,
        working_space: int,
        stays_sparse: bool = False,
        on_progress: OnProgress = lambda done, size: None,
    ) -> Self:
        """Write an image into `path`, an empty directory. Raise AttachFailed if that is impossible.

        The server will ask for missing pages on a socket in the folder `sockets`. `working_space` is that of `fits`.
        With `stays_sparse`, few pages will be fetched, so no disk space is reserved for the others.
        """

        def is_wanted_now(file: FileEntry) -> bool:
            return not (lazily and file.size >= least and file.size % PAGE == 0 and rules.may_lack_pages(file.path))

        try:
            if isinstance(image, InitialImage):
                plain = await asyncio.to_thread(decrypt_image, image.image, image.keys)
                await asyncio.to_thread(unpack, plain, path)
                await asyncio.to_thread(rules.write_initial_log, plain, path)
                return cls(path=path, image=image, rules=rules)
            lazily, has_many = image.lazily, len(image.manifest.tree) * BUCKET_FILES > MANY
            least = PAGE if has_many and not rules.reads_all_files else LARGE
            evicts = lazily and not fits(image, path, working_space)
            reserve = not (evicts or stays_sparse)
            tree = await extract_files(
                image.manifest, path, image.read, on_progress, is_wanted_now, reserve=reserve, keys=image.keys
            )
            faults = None
            if later := await asyncio.to_thread(select_files, tree, lambda file: not is_wanted_now(file)):
                missing = await asyncio.to_thread(MissingPages.create, path, later, sockets=sockets, evicts=evicts)
                faults = PageFaults(missing, replace(tree, files=later), image.read, image.locate)
        except OSError as error:
            raise AttachFailed(f"the data directory cannot be written: {error}") from error
        return cls(path=path, image=image, rules=rules, tree=tree, faults=faults)

    @property
    def needs_image(self) -> bool:
        """Return whether the volume has to keep the image: pages are missing, or may be evicted."""
        return self.faults is not None and (self.faults.evicts or self.faults.left > 0)

    def lazy_files(self) -> LazyFiles:
        """Return the files that may lack pages, for threads of the running event loop."""
        return find_lazy_files(self.faults) if self.faults else COMPLETE

    @asynccontextmanager
    async def serve_pages(self, program: str, account: Account | None) -> AsyncIterator[Mapping[str, str]]:
        """Serve missing pages during the block. Yield the variables with which the server `program` has to start.

        Raise DiskTooSmall if the program cannot ask for pages, and the disk does not hold them all.
        """
        faults = self.faults
        if faults is not None and await asyncio.to_thread(faults.map.is_honoured_by, program, account):
            async with faults.serve():
                yield faults.map.environment
            return
        if faults is not None:
            await _fetch_before_start(faults, Path(program).name)
        yield {}


def fits(image: LaterImage, folder: Path, working_space: int) -> bool:
    """Return whether the disk of a folder has space for all pages of an image now.

    `working_space` is what the server may write beside them, in bytes: its log, and the pages in its buffers.
    """
    disk, size = DiskSpace.of(folder), image.manifest.point.size
    return disk.free >= size + disk.reserve(size, working_space)


async def _fetch_before_start(faults: PageFaults, program: str) -> None:
    if faults.evicts:
        raise DiskTooSmall(
            f"the database is larger than the disk, and {program} cannot load {LIBRARY} here: "
            "enlarge the disk of the instances (spec.instance.scratch)"
        )
    log.warning("%s cannot load %s here, so it starts once all pages are there", program, LIBRARY)
    try:
        await faults.fill()
    except (ManifestMalformed, OSError) as error:
        raise AttachFailed(f"the pages of the image cannot be written: {error}") from error
