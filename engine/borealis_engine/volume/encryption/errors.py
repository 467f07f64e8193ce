"""Errors of encryption at rest. No message contains a key.

EncryptionError
├── KeyMissing     the data is encrypted, and this process has no key ring, or its ring lacks that data key
└── SealBroken     authentication failed: the ciphertext was changed, or was encrypted for another purpose
"""


class EncryptionError(Exception):
    """Data cannot be encrypted or decrypted."""


class KeyMissing(EncryptionError):
    """The data key is not available. The data itself may be intact."""


class SealBroken(EncryptionError):
    """Authentication failed although the key is available: the data was changed, or encrypted for another purpose."""
