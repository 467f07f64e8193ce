"""Encryption at rest: KMS key identifiers, the wrapped key ring, and the key status that agents report.

Nothing here is secret. docs/design/security.md#the-key-ring describes how a volume gets its key ring.
"""

import json
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from borealis_engine.contract.formats import Extensible, parse_value, render_value

SECRET_SCHEME: Final = "secret://"
VAULT_SCHEME: Final = "vault://"
KMS_KEY_ID: Final = (  # the CRD has the same pattern
    r"secret://[a-z0-9]([-a-z0-9.]*[a-z0-9])?"
    r"|vault://([-a-zA-Z0-9_][-a-zA-Z0-9_.]*/)+[-a-zA-Z0-9_][-a-zA-Z0-9_.]*"
    r"|(arn:aws[a-z-]*:kms:[a-z0-9-]+:[0-9]{12}:)?alias/[-a-zA-Z0-9_/]+"
    r"|(arn:aws[a-z-]*:kms:[a-z0-9-]+:[0-9]{12}:key/)?([0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|mrk-[0-9a-f]{32})"
)
KMS_KEY_FORMS: Final = "secret://NAME, vault://MOUNT/KEY, or the id, ARN or alias/NAME of an AWS KMS key"
INACCESSIBLE: Final = "inaccessible-encryption-credentials-recoverable"  # status of a cluster or instance, as in RDS
TOKEN_FILE: Final = "service-account-token"  # beside the keys of the Secret, for a login to Vault


def is_in_aws(key_id: str) -> bool:
    """Return whether a `kmsKeyId` names a key of AWS KMS."""
    return not key_id.startswith((SECRET_SCHEME, VAULT_SCHEME))


def is_same_key(one: str, other: str) -> bool:
    """Return whether two identifiers refer to the same KMS key.

    A key id matches its ARN, and the replicas of a multi-Region key match each other.
    """
    return one.rpartition(":key/")[2] == other.rpartition(":key/")[2]


@dataclass(frozen=True, slots=True, kw_only=True)
class WrappedRing(Extensible):
    """A volume's data keys, sealed under a wrapping key that only the KMS can decrypt."""

    kms_key_id: str  # as the spec of the volume's cluster names it
    version: str  # of the KMS key, in the KMS's own format
    key_ids: tuple[str, ...]  # of the data keys, in hexadecimal, the current one first; a rotation keeps them
    wrapping_key: str  # encrypted by the KMS
    data_keys: str  # sealed under the wrapping key, in base64
    rotations: int = 0  # how often the operator has replaced the volume's ring; versions of a KMS have no order

    def to_json(self) -> str:
        """Return one line of JSON whose keys are the field names."""
        return json.dumps(render_value(self), separators=(",", ":"))

    @classmethod
    def from_json(cls, text: str | bytes) -> WrappedRing:
        """Parse the output of `to_json`. Raise TypeError or ValueError for anything else."""
        return parse_value(cls, json.loads(text))


def may_replace(offered: WrappedRing | None, known: WrappedRing | None) -> bool:
    """Return whether the wrapped key ring `offered` may replace the ring `known`.

    It must have the same data keys, and have been rotated at least as often. A ring from before a rotation may be
    unusable, because the KMS may have destroyed the key version that wraps it.
    """
    if known is None:
        return True
    return offered is not None and offered.key_ids == known.key_ids and offered.rotations >= known.rotations


class KeyState(StrEnum):
    """The result of an agent's last request to the KMS."""

    PENDING = "pending"  # it has not asked yet, or the volume has no ring yet
    AVAILABLE = "available"
    UNREACHABLE = "unreachable"  # no definite answer from the KMS; an agent that has the data keys continues
    REFUSED = "refused"  # the key is disabled, deleted, wrong, or access is denied; the agent stops


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyStatus(Extensible):
    """An agent's report on whether it can use the KMS key of an encrypted volume, and has decrypted the data keys."""

    state: KeyState = KeyState.PENDING
    unwrapped: bool = False  # the agent has the data keys
    message: str = ""  # what is wrong, with field and remedy
    in_grace: bool = False  # with UNREACHABLE: the KMS refuses the key, but the grace period has not expired
    warning: str = ""  # why the credentials for the KMS will expire, with the remedy
    # For the operator to put into the configuration: a first ring, or the volume's ring under a new version of the key
    offer: WrappedRing | None = None
