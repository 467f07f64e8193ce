"""Makes the imports of a program cheaper. They are most of the CPU time of its start.

Invariant: no client relies on aiohttp's default TLS context, which `program_imports` leaves without authorities. A
client that trusts the system's authorities makes its own context.
"""

import gc
import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

AUTHORITIES: Final = "SSL_CERT_FILE"  # OpenSSL's variable for the file of trusted certificates


@contextmanager
def program_imports() -> Iterator[None]:
    """Return a block for the imports of a program, before it has threads."""
    with lasting_objects(), _without_public_authorities():
        yield


@contextmanager
def lasting_objects() -> Iterator[None]:
    """Look for no garbage during the block, and never again among the objects that exist at its end.

    In a forked process, the first full collection would also write to all inherited pages, and so copy them.
    """
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


@contextmanager
def _without_public_authorities() -> Iterator[None]:
    """Hide the system's certificates. aiohttp parses them all at its import, twice."""
    before = os.environ.get(AUTHORITIES)
    os.environ[AUTHORITIES] = os.devnull
    try:
        yield
    finally:
        if before is None:
            del os.environ[AUTHORITIES]
        else:
            os.environ[AUTHORITIES] = before
