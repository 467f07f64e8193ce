"""Page images that a backup keeps for restored clusters that still fetch pages from it.

A restored cluster pins an image with a loan: a copy of the image's description, stored under that cluster's uid.

Invariant: expiry never removes a blob of a pinned image. The restored cluster first writes the loan, and then checks
that the image's description still exists. Expiry first removes the description, and then reads the loans. So if they
race, either the restore sees that the image has expired, or expiry sees the loan.

See docs/design/backup.md#restores.
"""

from contextlib import suppress
from typing import Final

from borealis_engine.offsite.backup.store.contents import Contents
from borealis_engine.offsite.backup.store.errors import ObjectMissing
from borealis_engine.offsite.backup.store.object_store import ObjectStore
from borealis_engine.volume.proto.backup import BackupImage, ObjectMalformed, parse_image

LOANS: Final = "loans"  # a folder
LAPSE_S: Final = 35 * 86400.0  # a loan that is not renewed for this long belongs to a deleted cluster
TEMPORARY: Final = ".temporary"  # ends the name of a temporary clone's loan
TEMPORARY_LAPSE_S: Final = 86400.0


async def find_lent(contents: Contents, *, now: float) -> list[BackupImage]:
    """Return the page images that restored clusters still read. `now` is the object store's time."""
    found = list[BackupImage]()
    for loan in await contents.store.list(contents.folder + LOANS):
        lifetime_s = TEMPORARY_LAPSE_S if loan.name.endswith(TEMPORARY) else LAPSE_S
        if now - loan.written_at < lifetime_s:
            with suppress(ObjectMissing):  # the loan was released after the listing
                found.append(await read_loan(contents.store, loan.name))
    return found


async def list_borrowers(contents: Contents) -> dict[str, float]:
    """Return, by uid, when each restored cluster that still reads from this backup last renewed its pin (loan).

    Temporary clones are left out.
    """
    loans = await contents.store.list(contents.folder + LOANS)
    return {each.name.split("/")[-2]: each.written_at for each in loans if not each.name.endswith(TEMPORARY)}


async def read_loan(store: ObjectStore, name: str) -> BackupImage:
    """Read a restored cluster's pin (loan) from a backup, and return the page image that it protects.

    Raise ObjectMalformed with the remedy if the object is damaged.
    """
    try:
        return parse_image(await store.get(name))
    except ObjectMalformed as error:
        raise ObjectMalformed(f"{store.url}: {name}: {error}; replace it by its namesake in images/") from error
