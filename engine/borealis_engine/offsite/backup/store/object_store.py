"""A client for object stores: S3, Google Cloud Storage, Azure, or a local directory.

Settings and credentials come from the files of a mounted Secret. Objects are written atomically.

The library's synchronous calls run in threads, because its asynchronous ones can abort the process at exit
(https://github.com/PyO3/pyo3-async-runtimes/issues/40). The thread pool is dedicated: an unresponsive store blocks
threads for a minute, which must not delay the process's other work.
"""

import asyncio
import os
import re
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import timedelta
from functools import cache
from pathlib import Path
from typing import Any, Final
from urllib.parse import unquote, urlsplit

import obstore
from obstore.store import from_url

from borealis_engine.offsite.backup.store.errors import ObjectMissing, StoreFailed, explain, find_remedy
from borealis_engine.offsite.backup.store.settings import read_settings

REMEDY: Final = "look at {field}.url and the keys of its Secret"
ANSWER: Final = timedelta(seconds=30)  # timeout for the first byte, between packets, and for all retries
WHOLE: Final = timedelta(hours=1)  # total timeout for a response that keeps arriving
THREADS: Final = 16  # for each store
PAGE: Final = 1000  # objects of a listing
PART: Final = 5 << 20  # part size of a multipart upload: the minimum that S3 accepts
PARTS: Final = 12  # parts that are uploaded concurrently
NARROW_S: Final = 3600.0  # seconds for which parts are sent one by one, after they have timed out together
LOCKED: Final = re.compile("Content-?MD5", re.IGNORECASE)  # in the refusal of a bucket with Object Lock


@dataclass(frozen=True, slots=True, kw_only=True)
class ObjectInfo:
    """An object as a listing shows it."""

    name: str
    size: int  # bytes
    written_at: float  # seconds since 1970, by the store's clock


class ObjectStore:
    """The objects under one URL. On failure, every method raises StoreFailed with the store's error message."""

    def __init__(self, url: str, secret: Path | None, *, field: str = "spec.backup") -> None:
        """Create a client for the object store at `url`.

        `secret` is the directory of the mounted Secret with its settings and credentials. Without it, the process's
        environment is used. Error messages cite `field` as the spec field to correct.
        """
        self.url = url
        self._field = field
        self._secret = secret
        self._folder = Path(unquote(urlsplit(url).path)) if url.startswith("file:") else None
        # Folders and the directory buckets of S3 list their objects in any order
        self._ordered = self._folder is None and "--x-s3" not in url
        self._narrow_until = 0.0  # monotonic clock
        self.reopen()

    def reopen(self) -> None:
        """Reload the object store's settings and credentials, which may have changed in the mounted Secret."""
        with self._mapping_errors(f"{self.url} cannot be used", REMEDY.format(field=self._field)):
            self._store = self._open()

    def _open(self, **more: str) -> Any:
        if self._folder is not None:
            return from_url(self.url)
        settings = read_settings(self._secret)
        make: Any = from_url  # its types have a variant for each kind of store
        return make(
            self.url,
            config={**settings.config, **more},
            client_options={"timeout": WHOLE, "read_timeout": ANSWER, **settings.client},
            retry_config={"max_retries": settings.retries, "retry_timeout": ANSWER},
        )

    @property
    def is_narrow(self) -> bool:
        """Whether concurrent uploads have timed out recently, which indicates a slow link."""
        return time.monotonic() < self._narrow_until

    async def put(self, name: str, data: bytes) -> None:
        """Write an object, replacing any existing object of that name."""
        await self._ask("write", name, lambda: self._put(name, data))

    def _put(self, name: str, data: bytes) -> None:
        """Write an object, blocking the calling thread, and retry once after two kinds of errors.

        If S3 Object Lock demands checksums, the retry sends them. If a multipart upload timed out, the retry uploads
        one part at a time.
        """
        parts = 1 if self.is_narrow else PARTS
        try:
            obstore.put(self._store, name, data, chunk_size=PART, max_concurrency=parts)
        except Exception as error:
            if self.url.startswith("s3:") and LOCKED.search(str(error)):
                # Not the default, because some S3-compatible stores refuse the header
                self._store = self._open(AWS_CHECKSUM_ALGORITHM="sha256")
            elif parts > 1 and len(data) > PART and "TimedOut" in str(error):
                parts = 1
                self._narrow_until = time.monotonic() + NARROW_S
            else:
                raise
            obstore.put(self._store, name, data, chunk_size=PART, max_concurrency=parts)
        if self._folder is not None:
            _sync(self._folder, name)

    async def get(self, name: str) -> bytes:
        """Return an object. ObjectMissing if there is none."""
        return await self._ask("read", name, lambda: bytes(obstore.get(self._store, name).bytes()))

    async def describe(self, name: str) -> ObjectInfo:
        """Return the size of an object, and when it was written. ObjectMissing if there is none."""
        found = await self._ask("read", name, lambda: obstore.head(self._store, name))
        return ObjectInfo(name=name, size=found["size"], written_at=found["last_modified"].timestamp())

    async def get_range(self, name: str, offset: int, size: int) -> bytes:
        """Return a part of an object. ObjectMissing if there is none."""
        return await self._ask(
            "read", name, lambda: bytes(obstore.get_range(self._store, name, start=offset, length=size))
        )

    async def scan(self, folder: str, *, after: str = "", before: str = "") -> AsyncIterator[Sequence[ObjectInfo]]:
        """Yield a recursive listing of a folder page by page, in any order. `after` and `before` bound the names."""
        pages = await self._ask(
            "list", folder, lambda: iter(obstore.list(self._store, folder, offset=after or None, chunk_size=PAGE))
        )
        while page := await self._ask("list", folder, lambda: next(pages, None)):
            found = [
                ObjectInfo(name=each["path"], size=each["size"], written_at=each["last_modified"].timestamp())
                for each in page
                if not before or each["path"] < before
            ]
            yield found
            if self._ordered and len(found) < len(page):
                return

    async def list(self, folder: str) -> Sequence[ObjectInfo]:
        """Return a recursive listing of a folder, sorted by name. Use `scan` for the millions of log objects."""
        return sorted([each async for page in self.scan(folder) for each in page], key=lambda each: each.name)

    async def list_folders(self, folder: str = "") -> Sequence[str]:
        """Return the names of the folders in a folder."""
        listed = await self._ask("list", folder, lambda: obstore.list_with_delimiter(self._store, folder or None))
        return sorted(each.rstrip("/").rpartition("/")[2] for each in listed["common_prefixes"])

    async def delete(self, names: Sequence[str]) -> None:
        """Delete objects. Some may be gone already."""
        await self._ask("delete", f"{len(names)} objects", lambda: self._delete(names))

    def _delete(self, names: Sequence[str]) -> None:
        try:
            obstore.delete(self._store, names)
        except FileNotFoundError:  # a local directory stops at the first missing file
            for name in names:
                with suppress(FileNotFoundError):
                    obstore.delete(self._store, name)

    async def _ask[T](self, verb: str, what: str, call: Callable[[], T]) -> T:
        def ask() -> T:
            with self._mapping_errors(f"{self.url}: cannot {verb} {what}", missing=f"{self.url} has no {what}"):
                return call()

        return await asyncio.get_running_loop().run_in_executor(_find_threads(self._field), ask)

    @contextmanager
    def _mapping_errors(self, failure: str, remedy: str = "", *, missing: str = "") -> Iterator[None]:
        """Convert errors of the `obstore` client inside the block to StoreFailed. The block must not await.

        The message begins with `failure`, and ends with the advice `remedy` unless a more specific one is known. If an
        object is not found and there is no advice, raise ObjectMissing with the message `missing`.
        """
        try:
            yield
        except KeyboardInterrupt:
            raise
        except BaseException as error:  # Rust panics do not derive from Exception
            remedy = find_remedy(error, self._field) or remedy
            if isinstance(error, FileNotFoundError) and not remedy:
                raise ObjectMissing(missing) from error
            raise StoreFailed(f"{failure}: {explain(error)}" + (f"; {remedy}" if remedy else "")) from error


@cache
def _find_threads(field: str) -> ThreadPoolExecutor:
    """Return one store's thread pool. Pools are separate, so a hung restore source cannot block the backup."""
    return ThreadPoolExecutor(THREADS, field)


def _sync(folder: Path, name: str) -> None:
    """Fsync a file and its parent directories, which `obstore` does not do when it writes to a local directory."""
    for each in (folder / name, *(folder / parent for parent in Path(name).parents)):
        descriptor = os.open(each, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
