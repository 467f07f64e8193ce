"""The header of the initial page image, which storage nodes read without unpacking the image.

The image is a single blob, which consists of MAGIC, the length of the description, the description (JSON), the log of
epoch 1 from `log_start` to `log_end`, and an archive of the files, which only the SQL engine reads. Invariant: the
blob's digest covers the log of epoch 1, so all nodes that store the same image have the same log for epoch 1.

In an encrypted image the log is ciphertext of the same length, and the archive is encrypted too
(`images.initial_image`).
"""

import hashlib
import json
import struct
from dataclasses import dataclass
from typing import Any, Final

from borealis_engine.contract.formats import REQUIRED, find_unknown
from borealis_engine.contract.volume import Lsn
from borealis_engine.volume.proto.engine_tag import KEYS, UNTAGGED, parse_stored, render_stored

MAGIC: Final = b"borealis-image-1"
MAX_DESCRIPTION: Final = 64 * 1024  # bytes
HEAD: Final = struct.Struct("!16sI")
_KEYS: Final = {**KEYS, "log_start": "wal_start", "log_end": "wal_end"}
_ENCRYPTION: Final = "encryption"  # a required key: a release that cannot decrypt refuses the image by this name
_OF_ENCRYPTION: Final = ("salt", "key_id")


class ImageMalformed(ValueError):
    """The bytes are not an image blob of a format known here."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageDescription:
    """The metadata of a volume's initial page image, including the LSN range of the log that it embeds.

    The database is consistent at `log_end`, and `log_start` is a multiple of `alignment`. If `has_files` is False, the
    image contains only log. The database files then come from a separate, ordinary page image that ends at `log_end`.
    """

    system_identifier: int
    engine: str = UNTAGGED
    major: str
    alignment: int  # of the log, in bytes; see `client.log.log_format`
    log_start: Lsn
    log_end: Lsn
    has_files: bool = True
    salt: str = ""  # these two are those of the entry of epoch 1; both are empty if the image is plain
    key_id: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageHead:
    """The parsed header of an initial page image: its metadata, and the offsets of its log and its file archive."""

    description: ImageDescription
    log_offset: int
    archive_offset: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Image:
    """The initial page image: its bytes, their digest and its parsed header."""

    digest: str  # hex SHA-256
    blob: bytes
    head: ImageHead

    @property
    def log(self) -> bytes:
        """The transaction log that is embedded in the image: the LSN range [log_start, log_end), which is epoch 1."""
        return self.blob[self.head.log_offset : self.head.archive_offset]

    @property
    def archive(self) -> bytes:
        """The archive of the database files, which follows the log in the blob."""
        return self.blob[self.head.archive_offset :]


def render_head(description: ImageDescription) -> bytes:
    """Serialize the header of an initial page image, which precedes the embedded log."""
    raw = render_stored(description, _KEYS)
    encryption = {name: raw.pop(name) for name in _OF_ENCRYPTION}
    if description.key_id:
        raw |= {_ENCRYPTION: encryption, REQUIRED: sorted({_ENCRYPTION, *raw.get(REQUIRED, ())})}
    text = json.dumps(raw, separators=(",", ":"), sort_keys=True).encode()
    return HEAD.pack(MAGIC, len(text)) + text


def assemble_image(description: ImageDescription, content: bytes) -> Image:
    """Build the initial page image. `content` is its log, followed by the archive of its files if it has any."""
    blob = render_head(description) + content
    return Image(digest=hashlib.sha256(blob).hexdigest(), blob=blob, head=parse_head(blob))


def parse_head(prefix: bytes | memoryview) -> ImageHead:
    """Parse the header of an initial page image from `prefix`, the image's first bytes.

    HEAD.size + MAX_DESCRIPTION bytes always suffice. Raise ImageMalformed for an unknown format or a truncated header.
    """
    if len(prefix) < HEAD.size:
        raise ImageMalformed("shorter than the head of an image")
    magic, size = HEAD.unpack_from(prefix)
    if magic != MAGIC:
        raise ImageMalformed(f"not an image blob: it begins with {magic!r}")
    text = bytes(prefix[HEAD.size : HEAD.size + size])
    if size > MAX_DESCRIPTION or len(text) < size:
        raise ImageMalformed(f"the description of {size} bytes is cut short or too long")
    description = _parse_description(text)
    log_offset = HEAD.size + size
    return ImageHead(
        description=description,
        log_offset=log_offset,
        archive_offset=log_offset + description.log_end - description.log_start,
    )


def _parse_description(text: bytes) -> ImageDescription:
    try:
        raw = dict(json.loads(text))
        encryption = _parse_encryption(raw.pop(_ENCRYPTION)) if _ENCRYPTION in raw else {}
        description = parse_stored(ImageDescription, raw | encryption, _KEYS)
        numbers = (description.system_identifier, description.alignment, description.log_start, description.log_end)
        if not all(isinstance(number, int) for number in numbers):
            raise TypeError("a position or a size is not a number")
    except (KeyError, TypeError, ValueError) as error:
        raise ImageMalformed(f"unreadable description: {error}") from error
    if description.alignment <= 0 or not description.log_start < description.log_end:
        raise ImageMalformed(f"impossible description: {description}")
    return description


def _parse_encryption(raw: dict[str, Any]) -> dict[str, str]:
    find_unknown(raw, _OF_ENCRYPTION)
    return {name: bytes.fromhex(raw[name]).hex() for name in _OF_ENCRYPTION}
