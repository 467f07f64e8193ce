"""Only row events whose cascades are logged lose their checks, wherever the stream is cut."""

import zlib

import pytest
from borealis_engine.engines.mysql.formats.binlog import EVENT_HEAD
from borealis_engine.engines.mysql.formats.row_events import TABLE_MAP, RowChange
from borealis_engine.engines.mysql.log.cascades import CascadeSuppressor


def render(kind, body):
    event = EVENT_HEAD.pack(1, kind, 2, EVENT_HEAD.size + len(body) + 4, 0, 0) + body
    return event + zlib.crc32(event).to_bytes(4, "little")


def render_stream(flags):
    untouched = render(TABLE_MAP, b"\x10" * 20) + render(3, b"") + render(RowChange.DELETE, b"\x01" * 20)
    return b"".join(untouched + render(kind, bytes(6) + bytes([flags]) + b"\x10" * 50) for kind in RowChange)


@pytest.mark.parametrize("size", [1, 2, 3, 19, 25, 26, 77, 1000])
def test_marked_events_get_the_flag_and_a_new_checksum(size):
    stream = render_stream(0x11)
    suppressor = CascadeSuppressor()
    sent = b"".join(suppressor.transform(stream[at : at + size]) for at in range(0, len(stream), size))
    assert sent == render_stream(0x13)
