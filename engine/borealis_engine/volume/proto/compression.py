"""The compressed form of an append, in which the native library sends bulk log.

A compressed append has its own message type, but the same fields as `Append`. Its data is one zstd frame that includes
the uncompressed size. Decoders turn it into an ordinary `Append`, so no other code sees the difference.

See docs/design/log-protocol.md#compression.
"""

from typing import Final

import zstandard

from borealis_engine.volume.proto.errors import ProtocolError

COMPRESSED_APPEND: Final = 63  # the type of the frame; no row of `bodies` may have it
COMPRESSED_SINCE: Final = 8  # the version of the protocol that adds it


def decompress_log(data: bytes, most: int) -> bytes:
    """Return the log of a compressed append. Raise ProtocolError unless it is intact and has 1 to `most` bytes."""
    try:
        if not 0 < (size := zstandard.frame_content_size(data)) <= most:
            raise ProtocolError(f"a compressed append announces {size} bytes; 1 to {most} are allowed")
        return zstandard.ZstdDecompressor().decompress(data, allow_extra_data=False)
    except zstandard.ZstdError as error:
        raise ProtocolError(f"malformed compressed append: {error}") from error
