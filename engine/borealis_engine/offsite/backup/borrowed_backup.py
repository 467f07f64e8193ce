"""Pins a page image in a backup, and reads its blobs on demand for a restored cluster.

The pin is called a loan. `store.loans` describes how it prevents expiry.
"""

import asyncio
import hashlib
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import IO, Final

from crc32c import crc32c

from borealis_engine.contract.volume import OriginBackup
from borealis_engine.offsite.backup.blob_finder import BlobFinder
from borealis_engine.offsite.backup.store.contents import Contents
from borealis_engine.offsite.backup.store.errors import ObjectMissing, StoreFailed
from borealis_engine.offsite.backup.store.loans import LOANS, TEMPORARY, read_loan
from borealis_engine.offsite.backup.store.object_store import ObjectInfo, ObjectStore
from borealis_engine.volume.client.errors import BlobUnavailable, ImageNotMade
from borealis_engine.volume.proto.backup import BackupImage, ObjectMalformed, render_image
from borealis_engine.volume.proto.manifest import Piece

PART: Final = 8 << 20  # bytes of a blob that are read with one request
DAMAGED_S: Final = 600.0  # for which a damaged object is not downloaded again, unless it changes
REPAIR_HINT: Final = "put a good version of that object back, or restore a spec.source.time that does not need it"


async def borrow(contents: Contents, image: BackupImage, borrower: str, *, is_temporary: bool = False) -> None:
    """Pin a page image in a backup for the restored cluster `borrower`, so that its blobs do not expire.

    The pin is an object called a loan. Raise StoreFailed if it cannot be written, and ImageNotMade if the image has
    already expired.
    """
    name = f"{contents.folder}{LOANS}/{borrower}/{image.object_name.rpartition('/')[2]}"
    await contents.store.put(name + TEMPORARY if is_temporary else name, render_image(image))
    try:
        await contents.store.describe(contents.folder + image.object_name)
    except ObjectMissing as error:  # the loan stays: another attempt may have written it in time, and rely on it
        raise ImageNotMade("the point has just expired: name a later spec.source.time") from error


async def _download(store: ObjectStore, found: ObjectInfo, file: IO[bytes]) -> str:
    """Download an object into `file`, replacing its content, and return the SHA-256 digest."""
    digest = hashlib.sha256()
    file.seek(0)
    file.truncate()
    for offset in range(0, found.size, PART):
        data = await store.get_range(found.name, offset, min(PART, found.size - offset))
        await asyncio.to_thread(digest.update, data)
        await asyncio.to_thread(file.write, data)
    return digest.hexdigest()


class BorrowedBackup:
    """Reads a restored volume's blobs from its source backup. Implements `client.members.BlobStore`."""

    def __init__(self, origin: OriginBackup, secret: Path | None) -> None:
        self._origin = origin
        self._secret = secret
        self._store: ObjectStore | None = None
        self._loans = dict[str, BlobFinder]()  # by the names of their objects
        self._damaged_at = dict[ObjectInfo, float]()  # when a download had a wrong digest; monotonic clock
        self._looking = asyncio.Lock()

    async def has(self, blob: str) -> bool:
        """Return whether the blob belongs to a page image that this volume has pinned in the backup."""
        if not self._loans:
            async with self._looking, self._asking() as store:
                if not self._loans:
                    await self._find_loans(store)
        if not self._loans:
            folder = f"{self._origin.cluster}/*/{LOANS}/{self._origin.borrower}"
            raise BlobUnavailable(f"{self._origin.url} has no {folder}: put it back, or restore spec.source again")
        return bool(await self._find_places(blob))

    async def read(self, piece: Piece) -> bytes:
        """Read a piece of a blob from the backup, and verify its checksum."""

        async def ask(place: str) -> bytes:
            async with self._asking() as store:
                data = await store.get_range(place, piece.offset, piece.size)
            if crc32c(data) != piece.crc:
                raise self._damaged(place)
            return data

        return await self._ask_places(piece.blob, ask)

    async def download(self, blob: str, file: IO[bytes]) -> None:
        """Write a whole blob into a file, and check its digest."""

        async def ask(place: str) -> None:
            async with self._asking() as store:
                found = await store.describe(place)
                if found in self._damaged_at and time.monotonic() - self._damaged_at[found] < DAMAGED_S:
                    raise self._damaged(place)
                if await _download(store, found, file) != blob:
                    self._damaged_at[found] = time.monotonic()
                    raise self._damaged(place)

        await self._ask_places(blob, ask)

    async def renew(self) -> None:
        """Renew this restored cluster's pins (loans) in its source backup, so that the page images do not expire."""
        async with self._looking, self._asking() as store:
            await self._find_loans(store)
            for name, loan in self._loans.items():
                await store.put(name, render_image(loan.image))

    async def release(self) -> None:
        """Delete this restored cluster's pins (loans) in its source backup, so that the page images may expire."""
        async with self._looking, self._asking() as store:
            await self._find_loans(store)
            await store.delete([*self._loans])

    async def _find_loans(self, store: ObjectStore) -> None:
        """Load this restored cluster's page image pins (loans) from the backup, skipping those already loaded.

        There may be several, because each restore attempt writes its own pin.
        """
        origin = self._origin
        loans = dict[str, BackupImage]()
        for uid in [origin.uid] if origin.uid else await store.list_folders(origin.cluster):
            listed = await store.list(f"{origin.cluster}/{uid}/{LOANS}/{origin.borrower}")
            loans |= {each.name: await read_loan(store, each.name) for each in listed if each.name not in self._loans}
        self._loans |= {name: BlobFinder(name.rpartition(f"{LOANS}/")[0], image) for name, image in loans.items()}

    async def _find_places(self, blob: str) -> list[str]:
        """Return the names of the backup objects that hold a blob.

        An unreadable blob index is an error only if the blob is not found through any other index.
        """
        places = set[str]()
        errors = list[BlobUnavailable]()
        for loan in list(self._loans.values()):
            try:
                async with self._asking() as store:
                    if place := await loan.find(blob, store.get):
                        places.add(place)
            except BlobUnavailable as error:
                errors.append(error)
        if errors and not places:
            raise errors[0]
        return sorted(places)

    async def _ask_places[T](self, blob: str, ask: Callable[[str], Awaitable[T]]) -> T:
        """Call `ask` with the object name of each stored copy of a blob, until a call succeeds.

        An earlier, failed restore attempt may have pinned a page image whose copy of the blob is damaged.
        """
        *others, last = await self._find_places(blob)
        for place in others:
            with suppress(BlobUnavailable):
                return await ask(place)
        return await ask(last)

    def _damaged(self, place: str) -> BlobUnavailable:
        return BlobUnavailable(f"{self._origin.url}: {place} is damaged; {REPAIR_HINT}")

    @asynccontextmanager
    async def _asking(self) -> AsyncIterator[ObjectStore]:
        """Yield the backup's object store, and convert store errors inside the block to BlobUnavailable."""
        try:
            self._store = self._store or ObjectStore(self._origin.url, self._secret, field="spec.source.backup")
            yield self._store
        except ObjectMissing as error:
            raise BlobUnavailable(f"{error}; {REPAIR_HINT}") from error
        except (StoreFailed, ObjectMalformed) as error:
            self._store = None  # the Secret may have other keys by now
            raise BlobUnavailable(str(error)) from error
