"""Speeds up a program's imports, which take most of its startup CPU time.

Invariant: no client relies on aiohttp's default TLS context, which `program_imports` leaves without CA certificates. A
client that trusts the system's CAs creates its own context.
"""

import gc
import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

AUTHORITIES: Final = "SSL_CERT_FILE"  # OpenSSL's variable for the file of trusted certificates


@contextmanager
def program_imports() -> Iterator[None]:
    """Speed up the imports in the block. Use it before any thread that reads the environment starts."""
    with lasting_objects(), _without_public_authorities():
        yield


@contextmanager
def lasting_objects() -> Iterator[None]:
    """Disable garbage collection in the block, then exempt all existing objects from future collections.

    This saves time at startup. In a forked process it also saves memory: a full collection would write to all inherited
    pages, which forces the kernel to copy them.
    """
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


@contextmanager
def _without_public_authorities() -> Iterator[None]:
    """Hide the system's CA certificates inside the block, because aiohttp would parse them all twice on import."""
    before = os.environ.get(AUTHORITIES)
    os.environ[AUTHORITIES] = os.devnull
    try:
        yield
    finally:
        if before is None:
            del os.environ[AUTHORITIES]
        else:
            os.environ[AUTHORITIES] = before
