"""Serves a container's log file as Kubernetes serves `pods/log`.

A container appends to its file directly, so the file holds all its runs, and the runtime adds no timestamps. A line's
time is the timestamp that Borealis's programs write at its start, or else that of the previous line.
"""

import asyncio
import os
import re
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from aiohttp import web
from borealis_engine.service.paths import exists

from borealis_local.errors import bad_request

KEEP_BYTES: Final = 64 << 20  # a larger file is rotated when the next run starts
POLL_S: Final = 0.2
_TIME: Final = re.compile(rb'(?:\{"time": ")?(\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d[.,]\d+(?:[+-]\d\d:\d\d)?)')


@dataclass(frozen=True, slots=True, kw_only=True)
class LogPosition:
    """A position in a log file. The inode identifies the file even after it has been rotated."""

    inode: int
    offset: int


def open_log(path: Path) -> tuple[int, LogPosition]:
    """Open a container's log file for appending. Return the descriptor, and the position at which new output begins."""
    path.parent.mkdir(parents=True, exist_ok=True)
    if exists(path) and path.stat().st_size > KEEP_BYTES:
        path.replace(_set_aside(path))
    descriptor = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
    found = os.fstat(descriptor)
    return descriptor, LogPosition(inode=found.st_ino, offset=found.st_size)


def _set_aside(path: Path) -> Path:
    return path.with_suffix(".1.log")


def read_run(path: Path, start: LogPosition, following: LogPosition | None) -> bytes:
    """Return the log output of one run of a container, from `start` up to the `following` run, if there is one."""
    end = following.offset if following and following.inode == start.inode else None
    for file in (path, _set_aside(path)):
        if exists(file) and file.stat().st_ino == start.inode:
            return file.read_bytes()[start.offset : end]
    return b""


class LogQuery:
    """Filters and timestamps log lines according to a request's query. An invalid parameter raises ApiError 400."""

    def __init__(self, query: Mapping[str, str]) -> None:
        self.follow, self.previous, self._stamped = (
            query.get(name) in ("true", "1") for name in ("follow", "previous", "timestamps")
        )
        self._tail = _parse(query, "tailLines", int)
        seconds = _parse(query, "sinceSeconds", int)
        since = _parse(query, "sinceTime", lambda text: int(datetime.fromisoformat(text).timestamp()))
        self._since = time.time() - seconds if seconds else since or 0
        self._time = 0.0  # of the last line; it never decreases

    def render_past(self, content: bytes) -> bytes:
        """Filter the lines that existed when the request arrived, and apply `tailLines`."""
        lines = list(self._select(content))
        return b"".join(lines if self._tail is None else lines[max(0, len(lines) - self._tail) :])

    def render_new(self, content: bytes) -> bytes:
        """Filter the lines that were appended while following the log."""
        return b"".join(self._select(content))

    def _select(self, content: bytes) -> Iterator[bytes]:
        for line in content.splitlines(keepends=True):
            if (self._stamped or self._since) and (found := _TIME.match(line)):
                with suppress(ValueError):  # digits that are not a valid date
                    self._time = max(self._time, datetime.fromisoformat(found[1].decode()).timestamp())
            if self._time < self._since:
                continue
            if self._stamped:
                yield f"{datetime.fromtimestamp(self._time, UTC):%Y-%m-%dT%H:%M:%S.%f}000Z ".encode() + line
            else:
                yield line


def _parse(query: Mapping[str, str], name: str, parse: Callable[[str], int]) -> int | None:
    try:
        return parse(query[name]) if name in query else None
    except ValueError as error:
        raise bad_request(f"{name} is invalid: {error}") from error


async def serve_log(request: web.Request, path: Path, pod_exists: Callable[[], bool]) -> web.StreamResponse:
    """Respond with a log file. With `follow`, stream it until the pod no longer exists or the client disconnects."""
    query = LogQuery(request.query)
    content, position = _read_from(path, LogPosition(inode=0, offset=0), whole_lines=query.follow)
    if not query.follow:
        return web.Response(body=query.render_past(content), content_type="text/plain")
    response = web.StreamResponse(headers={"Content-Type": "text/plain"})
    await response.prepare(request)
    with suppress(ConnectionResetError):
        await response.write(query.render_past(content))
        going = True
        while going and request.transport and not request.transport.is_closing():
            await asyncio.sleep(POLL_S)
            going = pod_exists()
            content, position = _read_from(path, position, whole_lines=going)
            await response.write(query.render_new(content))
    return response


def _read_from(path: Path, position: LogPosition, *, whole_lines: bool) -> tuple[bytes, LogPosition]:
    """Return a file's content after `position`, or all of it if the file was rotated, and the new position."""
    try:
        with path.open("rb") as file:
            inode = os.fstat(file.fileno()).st_ino
            start = file.seek(position.offset if inode == position.inode else 0)
            content = file.read()
    except FileNotFoundError:
        return b"", position
    content = content[: content.rfind(b"\n") + 1] if whole_lines else content
    return content, LogPosition(inode=inode, offset=start + len(content))
