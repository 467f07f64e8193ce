"""Serves the socket on which the database server asks the agent to create a table's file on first use.

The requests come from the server's LD_PRELOAD library (preload/deferred_files.c).
"""

import errno
import os
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager, nullcontext
from functools import partial
from pathlib import Path

from borealis_engine.instance.cache.fetching.deferred_files import DeferredFiles
from borealis_engine.instance.cache.fetching.missing_pages import MissingPages
from borealis_engine.instance.preload.library_requests import serve_requests
from borealis_engine.volume.client.errors import BlobUnavailable
from borealis_engine.volume.proto.manifest import ManifestMalformed

type Report = Callable[[str, Callable[[], Awaitable[object]]], None]  # gets an error, and what to try again


def answer_file_requests(
    missing: MissingPages, deferred: DeferredFiles, report: Report
) -> AbstractAsyncContextManager[None]:
    """Return a context manager that creates table files from the page image when the server first uses them.

    It does nothing unless `deferred`, which tracks the files not created yet, is active. If the image cannot be read,
    `report` is called with a message and a function that retries the request.
    """

    async def answer(handle: Callable[[str], Awaitable[None]], path: str) -> None:
        try:
            await handle(path)
        except (BlobUnavailable, ManifestMalformed) as error:
            report(f"{path}: {error}", partial(handle, path))
            raise OSError(errno.EIO, str(error), path) from error

    handlers = {
        "create": partial(answer, lambda path: deferred.create([path])),
        "delete": partial(answer, deferred.prepare_deletion),
        "list": partial(answer, deferred.create_folder),
    }
    socket = Path(os.fsdecode(missing.head.file_socket))
    return serve_requests(socket, handlers) if deferred.is_active else nullcontext()
