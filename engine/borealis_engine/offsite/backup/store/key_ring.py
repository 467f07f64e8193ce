"""The wrapped key ring in an encrypted backup, so that the bucket and the KMS key suffice for a restore.

A rotation rewraps the same data keys. Each wrapping is an object named after the version of the volume's configuration,
and the highest name wins. So a frozen backup process cannot bring back a ring whose KMS key version has since been
destroyed (docs/design/security.md#keys-of-clones-and-backups).
"""

from contextlib import suppress
from typing import Final

from crc32c import crc32c

from borealis_engine.contract.encryption import WrappedRing
from borealis_engine.offsite.backup.store.contents import Contents
from borealis_engine.offsite.backup.store.errors import ObjectMissing
from borealis_engine.volume.proto.backup import ObjectMalformed

RINGS: Final = "keys"  # a folder
REPAIR_HINT: Final = "restore an intact version; a cluster that still maintains this backup rewrites it automatically"


async def read_key_ring(contents: Contents) -> WrappedRing | None:
    """Return the newest wrapped data keys (key ring) stored in a backup, or None if the backup is not encrypted.

    Raise ObjectMalformed if the key ring of an encrypted backup is missing or damaged.
    """
    if not (await contents.about()).encrypted:
        return None
    names = await _list_rings(contents)
    if not names:
        raise ObjectMalformed(f"the backup is encrypted, and {contents.folder}{RINGS}/ has no key ring: {REPAIR_HINT}")
    return await _read_ring(contents, names[-1])


async def keep_key_ring(contents: Contents, ring: WrappedRing, version: tuple[int, int]) -> WrappedRing:
    """Store the wrapped data keys `ring` in the backup, unless it already has that key ring or a newer one.

    `version` is the generation and revision of the volume configuration that contains `ring`. Delete all other key
    rings, and return the one that remains.
    """
    data = ring.to_json().encode()
    names = await _list_rings(contents)
    stored = None
    kept = f"{contents.folder}{RINGS}/{version[0]:08X}-{version[1]:016X}-{crc32c(data):08X}"
    if names:
        with suppress(ObjectMissing, ObjectMalformed):
            stored = await _read_ring(contents, names[-1])
    if stored is not None and (stored == ring or names[-1] > kept):
        kept = names[-1]
        ring = stored
    else:
        await contents.store.put(kept, data)
    if others := [name for name in names if name != kept]:
        await contents.store.delete(others)
    return ring


async def replace_key_ring(contents: Contents, ring: WrappedRing) -> None:
    """Replace a backup's wrapped data keys with the rewrapped `ring`, even if the backup's cluster no longer exists.

    A restore uses the key ring whose object name sorts last. The new name sorts after the current one, but before the
    names that later volume configurations produce. So a running cluster can still supersede `ring`.
    """
    data = ring.to_json().encode()
    names = await _list_rings(contents)
    generation, revision, *_ = names[-1].rpartition("/")[2].split("-")
    kept = f"{contents.folder}{RINGS}/{generation}-{revision}-R{ring.rotations:08X}-{crc32c(data):08X}"
    await contents.store.put(kept, data)
    await contents.store.delete([name for name in names if name < kept])


async def _list_rings(contents: Contents) -> list[str]:
    return [each.name for each in await contents.store.list(contents.folder + RINGS)]


async def _read_ring(contents: Contents, name: str) -> WrappedRing:
    data = await contents.store.get(name)
    if not name.endswith(f"-{crc32c(data):08X}"):
        raise ObjectMalformed(f"the key ring {name} is damaged: {REPAIR_HINT}")
    try:
        return WrappedRing.from_json(data)
    except (TypeError, ValueError) as error:
        raise ObjectMalformed(f"the key ring {name} cannot be read: {error}") from error
