"""Loads the optional native library, which implements the fast paths of commits and page reads, with TLS, in C.

Everything in the library has a Python equivalent. Python is used if the library is missing (there was no compiler at
installation), if it was built from different sources, or if BOREALIS_NATIVE=off is set. The library is called through
ctypes, which releases the GIL. `fastpath.h` documents its functions, and `layout` defines the structures that it shares
with Python.
"""

import ctypes
import logging
import os
from functools import cache
from pathlib import Path
from typing import Final

from borealis_engine.volume.fastpath.layout import SIGNATURES, digest

SWITCH: Final = "BOREALIS_NATIVE"  # "off": do without
FILE: Final = Path(__file__).with_name("libborealis.so")

log = logging.getLogger(__name__)


def is_wanted() -> bool:
    """Return whether native libraries are to be used."""
    return os.environ.get(SWITCH, "").lower() not in ("off", "0", "no", "false")


@cache
def library() -> ctypes.CDLL | None:
    """Return the native library, or None if it is missing, disabled, or built with different struct layouts."""
    if not is_wanted():
        return None
    try:
        return load(FILE)
    except OSError as error:
        log.warning("could not load the native library, so commits are slower: %s", error)
        return None


def find_address(library: ctypes.CDLL, name: str) -> int:
    """Return the address of a function or a variable of a library."""
    return ctypes.addressof(ctypes.c_char.in_dll(library, name))


def load(file: Path) -> ctypes.CDLL | None:
    """Load the native library from `file`. Raise OSError if it cannot be loaded.

    Return None if it was built from other sources, so that its C structs may not match Python's definitions.
    """
    found = ctypes.CDLL(str(file))
    compiled = hasattr(found, "borealis_layout") and ctypes.c_char_p.in_dll(found, "borealis_layout").value
    if compiled != digest():
        log.warning("%s was built from other sources and is not used, so commits are slower: rebuild it", file)
        return None
    for name, (result, *arguments) in SIGNATURES.items():
        function = getattr(found, name)
        function.restype = result
        function.argtypes = arguments
    return found
