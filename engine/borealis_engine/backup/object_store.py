"""An object store: S3, Google Cloud Storage, Azure, or a folder of this machine.

Its settings and credentials are files with the names that SDKs use for environment variables, as a mounted Secret has
them. An object is there whole or not at all.

The library's synchronous calls run in threads. Its asynchronous ones can abort the process at its exit
(https://github.com/PyO3/pyo3-async-runtimes/issues/40). The threads are for them alone: a store that does not answer
holds them for a minute, and whatever else the process does in threads must go on.
"""

import asyncio
import os
import re
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from datetime import timedelta
from functools import cache
from itertools import chain
from pathlib import Path
from typing import Any, Final, TypeVar
from urllib.parse import unquote, urlsplit

import obstore
from obstore.exceptions import BaseError
from obstore.store import from_url

T = TypeVar("T")
CERTIFICATE: Final = "ca.crt"  # of a store with a CA of its own
ENDPOINT: Final = "AWS_ENDPOINT_URL"
REMEDY: Final = "look at {field}.url and the keys of its Secret"
REMEDIES: Final = {  # by what a store's error says; the first one counts
    "RequestTimeTooSkewed": "set the clock of the pod's Kubernetes node, which differs from that of {field}.url",
    "NoSuchBucket|ContainerNotFound": "make the bucket, or correct {field}.url",
    "401 Unauthorized|403 Forbidden": "correct the keys in the Secret of {field}.secret, or their rights",
}
ANSWER: Final = timedelta(seconds=30)  # for one request, and for all attempts at it
THREADS: Final = 16  # for each store
LONGEST: Final = 300  # characters of a store's error
TIMES: Final = re.compile(r",? (in|after|max_retries:|retry_timeout:) [\d.]+ ?([mnµ]?s|retries)?(?![\w.])")


class StoreFailed(Exception):
    """The object store has refused a request, or does not answer."""


class ObjectMissing(StoreFailed):
    """There is no such object."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ObjectInfo:
    """An object as a listing shows it."""

    name: str
    size: int  # bytes
    written_at: float  # seconds since 1970, by the store's clock


class ObjectStore:
    """The objects below one URL. Every call raises StoreFailed with the store's own words."""

    def __init__(self, url: str, secret: Path | None, *, field: str = "spec.backup") -> None:
        """`secret` is the folder with the settings. Without it, those of the process's environment count.

        Errors name `field` as the place to correct.
        """
        self.url, self._field = url, field
        self._folder = Path(unquote(urlsplit(url).path)) if url.startswith("file:") else None
        settings = _read_settings(secret)
        options: dict[str, Any] = {"timeout": ANSWER, "allow_http": _find_endpoint(settings).startswith("http://")}
        if (certificate := settings.pop(CERTIFICATE, "")) != "":
            options["root_certificate"] = certificate
        try:
            if self._folder is not None:
                self._store = from_url(url)
            else:
                retries = {"max_retries": 3, "retry_timeout": ANSWER}
                make: Any = from_url  # its types have a variant for each kind of store
                self._store = make(url, config=settings, client_options=options, retry_config=retries)
        except (BaseError, ValueError, OSError) as error:
            raise StoreFailed(f"{url} cannot be used: {_explain(error)}; {REMEDY.format(field=field)}") from error

    async def put(self, name: str, data: bytes) -> None:
        """Write an object. One of the same name is replaced."""
        async with self._asking("write", name):
            await self._in_thread(obstore.put, self._store, name, data)
            if self._folder is not None:
                await self._in_thread(_sync, self._folder, name)

    async def get(self, name: str) -> bytes:
        """Return an object. ObjectMissing if there is none."""
        async with self._asking("read", name):
            return await self._in_thread(lambda: bytes(obstore.get(self._store, name).bytes()))

    async def describe(self, name: str) -> ObjectInfo:
        """Return the size of an object, and when it was written. ObjectMissing if there is none."""
        async with self._asking("read", name):
            found = await self._in_thread(lambda: obstore.head(self._store, name))
        return ObjectInfo(name=name, size=found["size"], written_at=found["last_modified"].timestamp())

    async def get_range(self, name: str, offset: int, size: int) -> bytes:
        """Return a part of an object. ObjectMissing if there is none."""
        async with self._asking("read", name):
            return await self._in_thread(lambda: bytes(obstore.get_range(self._store, name, start=offset, length=size)))

    async def list(self, folder: str) -> Sequence[ObjectInfo]:
        """Return all objects in a folder and its folders, by name."""
        async with self._asking("list", folder):
            found = await self._in_thread(lambda: list(chain(*obstore.list(self._store, prefix=folder))))
        infos = (
            ObjectInfo(name=each["path"], size=each["size"], written_at=each["last_modified"].timestamp())
            for each in found
        )
        return sorted(infos, key=lambda each: each.name)

    async def list_folders(self, folder: str = "") -> Sequence[str]:
        """Return the names of the folders in a folder."""
        async with self._asking("list", folder):
            listed = await self._in_thread(lambda: obstore.list_with_delimiter(self._store, prefix=folder or None))
            return sorted(each.rstrip("/").rpartition("/")[2] for each in listed["common_prefixes"])

    async def delete(self, names: Sequence[str]) -> None:
        """Delete objects. Some may be gone already."""
        async with self._asking("delete", f"{len(names)} objects"):
            await self._in_thread(self._delete, names)

    def _delete(self, names: Sequence[str]) -> None:
        try:
            obstore.delete(self._store, names)
        except FileNotFoundError:  # a folder says so, and stops there
            for name in names:
                with suppress(FileNotFoundError):
                    obstore.delete(self._store, name)

    async def _in_thread(self, call: Callable[..., T], *arguments: object) -> T:
        return await asyncio.get_running_loop().run_in_executor(_find_threads(self._field), call, *arguments)

    @asynccontextmanager
    async def _asking(self, verb: str, what: str) -> AsyncIterator[None]:
        try:
            yield
        except (BaseError, ValueError, OSError) as error:
            known = (f"; {remedy}" for words, remedy in REMEDIES.items() if re.search(words, str(error)))
            remedy = next(known, "").format(field=self._field)
            if isinstance(error, FileNotFoundError) and not remedy:
                raise ObjectMissing(f"{self.url} has no {what}") from error
            raise StoreFailed(f"{self.url}: cannot {verb} {what}: {_explain(error)}{remedy}") from error


@cache
def _find_threads(field: str) -> ThreadPoolExecutor:
    """Return the threads for one store. A source that hangs must not keep log from the cluster's own backup."""
    return ThreadPoolExecutor(THREADS, field)


def _read_settings(secret: Path | None) -> dict[str, str]:
    """Return the settings of a mounted Secret by name. Names with a dot in front are Kubernetes' own."""
    if secret is None or not secret.is_dir():
        return {}
    files = [path for path in secret.iterdir() if path.is_file() and not path.name.startswith(".")]
    return {path.name: path.read_text().strip() for path in files}


def _sync(folder: Path, name: str) -> None:
    """Flush a file and the folders in which it lies: the library leaves that to the kernel."""
    for each in (folder / name, *(folder / parent for parent in Path(name).parents)):
        descriptor = os.open(each, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)


def _find_endpoint(settings: Mapping[str, str]) -> str:
    return settings.get(ENDPOINT) or os.environ.get(ENDPOINT, "")


def _explain(error: Exception) -> str:
    """Return the first line of an error: what follows is for the library's developers.

    Times are left out, so that the same error has the same text.
    """
    return TIMES.sub("", str(error).partition("\n")[0])[:LONGEST].rstrip(".")
