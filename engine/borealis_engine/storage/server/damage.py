"""Types that identify a damaged file on a storage node's disk."""

from collections.abc import Callable
from typing import NamedTuple


class StoredBlob(NamedTuple):
    """The SHA-256 of a blob on a storage node.

    It is wrapped in a class to tell it from the SHA-256 of the initial page image, which is a plain string.
    """

    name: str


type Subject = int | str | StoredBlob  # a journal file by its number, image 0 by its digest, a blob
type DamageReport = Callable[[Subject, Exception], None]  # called by any thread, not under the shell's lock
