"""Fails the build of an image whose Python cannot use the system's libraries, CAs, time zones or monotonic clock."""

import ctypes
import importlib
import ssl
import sys
import sysconfig
import threading
import time
import zoneinfo
from collections.abc import Iterator
from pathlib import Path

WAIT_S = 0.05


def check_modules(folder: Path) -> Iterator[str]:
    """Yield an error for each extension module of the standard library that cannot be loaded."""
    for library in sorted(folder.glob("*.so")):
        try:
            importlib.import_module(library.name.partition(".")[0])
        except ImportError as error:
            yield f"{library.name} cannot be loaded: {error}"


def check_system_data() -> Iterator[str]:
    """Yield an error if Python finds no trusted CA, or no time zones."""
    if not ssl.create_default_context().get_ca_certs():
        yield "Python trusts no CA: install ca-certificates"
    if "Europe/Berlin" not in zoneinfo.available_timezones():
        yield "Python finds no time zones: install tzdata"


def check_waits() -> Iterator[str]:
    """Yield an error unless locks wait through monotonic_waits.c, and for as long as they are asked to."""
    in_use, monotonic = (
        ctypes.cast(ctypes.CDLL(library).sem_timedwait, ctypes.c_void_p).value
        for library in (None, "libmonotonic-waits.so")
    )
    if in_use != monotonic:
        yield "Python's locks time out by the wall clock"
    began = time.monotonic()
    threading.Event().wait(WAIT_S)
    if time.monotonic() - began < WAIT_S:
        yield "Python's locks time out too early"


if __name__ == "__main__":
    modules = Path(sysconfig.get_path("stdlib"), "lib-dynload")
    sys.exit("\n".join([*check_modules(modules), *check_system_data(), *check_waits()]) or None)
