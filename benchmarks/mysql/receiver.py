"""A semi-synchronous receiver of a stock mysqld's binlog: `receiver.py HOST PORT USER SERVER_ID FILE`.

It does the least that makes a copy durable, so that the peer is as fast as it can be. All that has arrived gets one
write, one fdatasync and one acknowledgement. It checks no checksum and encrypts nothing. Its file is a ring that was
filled beforehand, so a sync writes no metadata.
"""

import os
import socket
import struct
import sys
from typing import Final

import pymysql

RING: Final = 16 << 20
CHUNK: Final = 1 << 20
HEAD: Final = struct.Struct("<IBBB")  # length and sequence of the packet, its status, 0xEF, whether it wants an ack
TYPE_AT: Final = HEAD.size + 4  # in a packet
END_AT: Final = HEAD.size + 13  # the event's end in its binlog file
NAME_AT: Final = HEAD.size + 19 + 8  # in a rotate event
CRC: Final = 4
ROTATE: Final = 4
SEMI_SYNC: Final = 0xEF
DUMP_ALL: Final = struct.Struct("<BHIIQIQ")  # COM_BINLOG_DUMP_GTID without a file's name, and with the empty set


class BinlogStream:
    """Finds the last event that the source wants acknowledged. Packets must be smaller than 16 MiB."""

    def __init__(self) -> None:
        self._rest = b""  # the beginning of a packet
        self._file = b""  # as the last rotate event has named it

    def receive_data(self, data: bytes) -> bytes:
        """Return the packet to send once `data` is durable; empty if none is wanted. Raise ValueError for an error."""
        data, at, ack = self._rest + data, 0, b""
        while at + HEAD.size <= len(data):
            word, status, _, wanted = HEAD.unpack_from(data, at)
            end = at + 4 + (word & 0xFFFFFF)
            if end > len(data):
                break
            if status:
                raise ValueError(f"the source has ended its stream: {data[at + 4 : end]!r}")
            if wanted:
                ack = bytes([SEMI_SYNC]) + data[at + END_AT : at + END_AT + 4] + bytes(4) + self._file
            if data[at + TYPE_AT] == ROTATE:
                self._file = data[at + NAME_AT : end - CRC]
            at = end
        self._rest = data[at:]
        return ack and _packet(ack)


def receive(source: socket.socket, file: int) -> None:
    """Copy the stream into the file until the source closes it."""
    stream, offset = BinlogStream(), 0
    while data := source.recv(CHUNK):
        offset = (offset + os.pwrite(file, data, offset)) % RING
        if ack := stream.receive_data(data):
            os.fdatasync(file)
            source.sendall(ack)


def main(host: str, port: str, user: str, server_id: str, path: str) -> None:
    """Log in without a password, and ask for the whole binlog."""
    with open(path, "wb", buffering=0) as file, socket.create_connection((host, int(port))) as source:
        # In pages: the kernel would cache one large write in large pieces, and flush those whole
        for _ in range((RING + CHUNK) // 4096):
            file.write(bytes(4096))
        os.fsync(file.fileno())
        source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        session = pymysql.connect(user=user, ssl_disabled=True, defer_connect=True)
        session.connect(source)
        session.query("SET @source_binlog_checksum = 'CRC32', @rpl_semi_sync_replica = 1")
        source.sendall(_packet(DUMP_ALL.pack(0x1E, 0, int(server_id), 0, 4, 8, 0)))
        receive(source, file.fileno())


def _packet(payload: bytes) -> bytes:
    return len(payload).to_bytes(4, "little") + payload


if __name__ == "__main__":
    main(*sys.argv[1:])
