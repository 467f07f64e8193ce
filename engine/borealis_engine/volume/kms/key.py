"""The interface to a KMS key, which generates and decrypts the wrapping keys that encrypt a volume's data keys.

The data keys themselves are never sent to the KMS.
"""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Protocol

from borealis_engine.service.paths import is_dir, is_file
from borealis_engine.volume.kms.errors import KmsUnreachable

TIMEOUT_S: Final = 5.0  # to connect, and for each read
# Together, these stop the instances within two minutes of a revocation
REMOTE_CHECK_S: Final = 30.0
REMOTE_GRACE_S: Final = 80.0  # a change of IAM takes seconds to spread, and a kubelet a minute to update a Secret
CERTIFICATE: Final = "ca.crt"  # in the Secret, of a KMS with a CA of its own


@dataclass(frozen=True, slots=True, kw_only=True)
class WrappingKey:
    """A random 32-byte key, both in plaintext and encrypted under the newest version of a KMS key."""

    plain: bytes = field(repr=False)
    encrypted: str
    version: str


class KmsKey(Protocol):
    """A key in a key management service (KMS).

    Each call rereads the Kubernetes Secret that configures access to the key. A failed call raises KeyRefused or
    KmsUnreachable.
    """

    key_id: str  # as `spec.kmsKeyId` names it
    check_s: float  # seconds between two checks that the key can still be used
    grace_s: float  # seconds for which the KMS may refuse the key before a running instance stops

    @property
    def warning(self) -> str:
        """A warning, with advice, if the last KMS call showed that the credentials will expire; otherwise empty."""

    def generate(self) -> WrappingKey:
        """Generate a key for encrypting the volume's key ring. Return it both plain and encrypted by the KMS."""

    def decrypt(self, encrypted: str, version: str) -> bytes:
        """Return the plain form of a wrapping key."""


def read_secret(folder: Path | None) -> dict[str, bytes]:
    """Return the entries of a mounted Secret by name, or an empty dict if the Secret is missing.

    Files whose names begin with a dot are skipped, because they are internal to Kubernetes.
    """
    try:
        paths = list(folder.iterdir()) if folder is not None and is_dir(folder) else []
        return {path.name: path.read_bytes() for path in paths if is_file(path) and not path.name.startswith(".")}
    except OSError as error:
        raise KmsUnreachable(f"the mounted Secret cannot be read: {error}") from error


def read_settings(folder: Path | None) -> dict[str, str]:
    """Return the entries of a mounted Secret as text. For `ca.crt`, return the file's path instead of its content."""
    settings = {name: value.decode(errors="replace").strip() for name, value in read_secret(folder).items()}
    if folder is not None and CERTIFICATE in settings:
        settings[CERTIFICATE] = str(folder / CERTIFICATE)
    for name, value in settings.items():
        # HTTP libraries would repeat such a value in their errors
        if name.startswith(("AWS_", "VAULT_")) and not (value.isascii() and value.isprintable()):
            raise KmsUnreachable(f"{name} in the kmsSecret is not one line of ASCII text: correct it")
    return settings
