"""The encryption rules for a clone or restore: whether it may share its source's blobs, and how.

Invariants: a clone or restore of an encrypted source is encrypted too. It shares the source's blobs only if both
volumes are unencrypted, or if its own key ring contains the blobs' data keys. Otherwise every page is read once, and
written again under the new volume's key.

See docs/design/security.md#keys-of-clones-and-backups.
"""

import asyncio

from borealis_engine.contract.encryption import WrappedRing
from borealis_engine.contract.volume import VolumeConfig
from borealis_engine.volume.client.errors import ImageNotMade
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.kms.errors import KmsError
from borealis_engine.volume.kms.key import KmsKey
from borealis_engine.volume.kms.wrapping import unwrap_ring


def decide_borrowing(source: WrappedRing | None, own: VolumeConfig) -> bool:
    """Return whether a new volume may share the blobs of a source whose key ring is `source`. Pure.

    Raise ImageNotMade for an unencrypted copy of an encrypted source, or if copy-on-write is requested but impossible.
    """
    if source is not None and not own.encrypted:
        raise ImageNotMade(
            "it is encrypted, and so must be its copy: make a DBCluster with spec.storageEncrypted: true and"
            f" spec.kmsKeyId: {source.kms_key_id}"
        )
    if source is None:
        borrows = not own.encrypted
    else:
        borrows = own.key_ring is not None and {*source.key_ids} <= {*own.key_ring.key_ids}
    if own.copy_on_write and not borrows:
        state = f"encrypted under another key, {source.kms_key_id}" if source else "not encrypted"
        raise ImageNotMade(f"it is {state}, so this cluster cannot share its pages: set spec.source.mode to copy")
    return borrows


async def unwrap_source(source: WrappedRing, key: KmsKey | None) -> KeyRing:
    """Decrypt the key ring of a clone's or restore's source, using the source's own KMS `key`.

    On failure, raise ImageNotMade with a message that names the spec field to fix.
    """
    if key is None:
        raise ImageNotMade(f"it is encrypted under another key: set spec.source.kmsKeyId to {source.kms_key_id}")
    try:
        return await asyncio.to_thread(unwrap_ring, key, source)
    except KmsError as error:
        raise ImageNotMade(
            f"it is encrypted under {source.kms_key_id}, and spec.source.kmsKeyId {key.key_id} does not open it:"
            f" {error}"
        ) from error
