"""Defines the structures and limits that Python and the native C library share.

Python uses these definitions directly. C gets them from `layout.h`, which the build generates from this module
(tools/fastpath_header.py). That header asserts each structure's size and each field's offset, so compilation fails if
the compiler lays them out differently. The library reports the `digest` of the layout that it was compiled with, and is
not loaded if that digest differs. Add a field or a limit only in this module.
"""

import ctypes
from collections.abc import Iterator
from hashlib import sha256
from typing import Final

from borealis_engine.contract.volume import MEMBERS
from borealis_engine.volume.core.leading import leader_fastpath
from borealis_engine.volume.fastpath import page_layout, walk_layout
from borealis_engine.volume.proto import compression
from borealis_engine.volume.proto.frames import VERSION

u8 = ctypes.c_uint8
u32 = ctypes.c_uint32
u64 = ctypes.c_uint64
i32 = ctypes.c_int32
i64 = ctypes.c_int64
f64 = ctypes.c_double
pointer = ctypes.c_void_p

# Bytes that may be zero: a field of `c_char` would be taken for a string, which ends at the first of them.
Identity: Final = u8 * 16
Nonce: Final = u8 * 4

# What a function of a connection returns: wire.c.
WIRE_CLOSED: Final = 0  # the peer has closed
WIRE_FAILED: Final = -1  # see wire_error
WIRE_LATER: Final = -2  # would wait
# One append to many members, and their acks: broadcast.c.
PEER_ACKS: Final = 32  # acks read at a time
BROADCAST_COPIES: Final = 8  # members that get one append, at most
BULK: Final = 32 << 10  # bytes of log in one message from which it is compressed, and fed as a bulk load
COMPRESSED_APPEND: Final = compression.COMPRESSED_APPEND
COMPRESSED_SINCE: Final = compression.COMPRESSED_SINCE
# The fast path of a storage node: node.c.
NODE_POINTS: Final = 64  # journal positions recorded until Python takes the node back
NODE_BUCKETS: Final = 16  # of the histogram of syncs, at most
NODE_BYTES: Final = 1  # something else than an append came: see wire_bytes
NODE_WRITTEN: Final = 3  # the append that was unfinished when the node was taken back is written, or failed (errno)
# From a storage node to its readers: tail.c.
TAIL_LOG: Final = 4 << 20  # bytes of the newest log that are kept in memory while readers follow
TAIL_PIECE: Final = 128 << 10  # bytes of log in one feed
# Through a reader's agent: follower.c.
FOLLOWER_LOG: Final = 512 << 10  # bytes of log that the library keeps; a longer record is Python's
# The fast path of the leader: leader.c.
LEADER_PEERS: Final = MEMBERS + 1  # members: one may be joining
LEADER_LOG: Final = leader_fastpath.HEADWAY // 2  # bytes of log that the library keeps until Python takes them
LEADER_BEATS: Final = 64  # beats sent while it is lent; then the last one is reused
LEADER_GROUPS: Final = 64  # groups of commits that left and are not durable, at most
LEADER_BUCKETS: Final = 16  # of the histogram of latencies, at most
SOURCE_OTHER: Final = 1  # the log's source (source.h) sent something other than log, or more than fits
SOURCE_BROKEN: Final = 2  # its connection is over
MAILBOX_SIZE: Final = 4096  # bytes of the mailbox's shared memory
BINLOG_STEP: Final = 255 << 10  # bytes of a binlog that are framed at a time; they fit one append
BINLOG_LAST: Final = 96  # bytes that are kept of the last transaction
LIMITS: Final = {
    **{name: value for name, value in dict(globals()).items() if name.isupper()},
    **page_layout.LIMITS,
    **walk_layout.LIMITS,
}


class NodeTerms(ctypes.Structure):
    """`node_terms`: the storage node state that the native library needs to accept appends on the fast path."""

    __slots__ = ()  # a field that is misspelt is an error
    _fields_ = (
        ("conn", u64),  # whose appends: the connection, its epoch and its stream
        ("epoch", u64),
        ("stream", u64),
        ("flush", u64),  # end of the log
        ("durable", u64),  # the durable LSN
        ("file_end", u64),  # of the journal's file: where to write,
        ("file_limit", u64),  # up to where,
        ("batch", u64),  # and the number of the last batch
        # storage.server.clock: the time is base plus what has passed since it was read, at most `most`
        ("clock_read", f64),
        ("clock_base", f64),
        ("clock_most", f64),
        ("tail", pointer),  # NULL unless the node sends a feed
        ("generation", u32),
        ("fd", i32),
        ("member", Identity),
        ("nonce", Nonce),
        ("feeding", u8),  # readers follow here
        ("kind", u8),  # of a journal frame with log
    )


class NodeProgress(ctypes.Structure):
    """`node_progress`: the appends that the native library handled, reported when Python takes the node back.

    One append may still be in progress at that moment. The C library finishes its disk write, and Python then records
    and acknowledges it.
    """

    __slots__ = ()
    _fields_ = (
        ("appends", u64),  # that are durable and acked
        ("bytes", u64),  # of log in them
        ("durable", u64),  # the durable LSN and beat that came with the last one
        ("beat", u64),
        ("file_end", u64),  # as in the terms
        ("batch", u64),
        ("points", u64),  # frames of the journal, some apart: how many, their LSNs and offsets
        ("point_lsns", u64 * NODE_POINTS),
        ("point_offsets", u64 * NODE_POINTS),
        ("sync_counts", u64 * NODE_BUCKETS),  # by seconds
        ("sync_seconds", f64),
        ("heard_at", f64),  # when the last append came
        ("announced", u64),  # the last durable LSN that came alone or with a heartbeat, or 0
        ("heartbeat_at", f64),  # when the last heartbeat came, or 0
        ("unfinished", u64),  # 1: there is one, and the rest is about it
        ("unfinished_conn", u64),
        ("unfinished_epoch", u64),
        ("unfinished_stream", u64),
        ("unfinished_lsn", u64),
        ("unfinished_size", u64),
        ("unfinished_durable", u64),
        ("unfinished_beat", u64),
        ("unfinished_offset", u64),
        ("unfinished_file_end", u64),
        ("unfinished_batch", u64),
        ("unfinished_heard_at", f64),
        ("unfinished_began_at", f64),  # of CLOCK_MONOTONIC
    )


class TailFeed(ctypes.Structure):
    """`tail_feed`: the state of a reader's log stream while the native library sends it."""

    __slots__ = ()
    _fields_ = (
        ("version", u64),  # of the tail
        ("sent", u64),  # end of the log sent so far, and the durable LSN sent with it; both advance
        ("durable", u64),
        ("pause", f64),  # seconds for which it sleeps whenever it has caught up
        ("generation", u32),
        ("member", Identity),
    )


class FollowerState(ctypes.Structure):
    """`follower_state`: the state of a reader's log stream, passed between Python and the native library."""

    __slots__ = ()
    _fields_ = (
        ("wire", pointer),  # to the storage node
        ("page", u64),  # client.log.log_format
        ("alignment", u64),
        ("first", u64),  # where it was lent, or the page that contains `passed` if that is higher
        ("passed", u64),  # client.log.cutter; it is the end of a record
        ("scanned", u64),
        ("durable", u64),  # the durable LSN
        ("applied", u64),  # out: the replay LSN that the replica last reported, or 0
        ("log", pointer),  # [first, scanned) of the log
        ("unsent", pointer),  # out: the end of a message that the replica has not taken
        ("unsent_size", u64),
        ("rest", pointer),  # out: what the replica sent and nothing has parsed
        ("rest_size", u64),
        ("result", i64),  # out: 1, or the code of the end of `wire`
        ("wire_fd", i32),
        ("replica_fd", i32),
    )


class BroadcastCopy(ctypes.Structure):
    """`broadcast_copy`: one recipient of an append that is sent to several members."""

    __slots__ = ()
    _fields_ = (
        ("wire", pointer),
        ("stream", u64),
        ("beat", u64),
        ("member", Identity),
        ("result", i64),  # out: 1, or WIRE_...
        ("compresses", u8),  # it may be sent a compressed append
    )


class PeerAck(ctypes.Structure):
    """`peer_ack`: a member's acknowledgement of the log that it has stored."""

    __slots__ = ()
    _fields_ = (
        ("generation", u64),
        ("epoch", u64),
        ("flush", u64),
        ("beat", u64),
        ("feeding", u64),
    )


class LeaderPeer(ctypes.Structure):
    """`leader_peer`: the leader's replication state for one storage node, shared with the C library.

    Fields with the comment "out" are set only by the library. Python initializes the others, and the library updates
    them.
    """

    __slots__ = ()
    _fields_ = (
        ("wire", pointer),  # NULL: no connection
        ("stream", u64),  # number of the connection
        ("acked", u64),  # LSNs, as in core.leading.peer
        ("next", u64),
        ("durable_sent", u64),  # the durable LSN as it was sent last
        ("beat_answered", u64),  # out: the highest beat that it acked, 0 if it acked nothing
        ("generation", u64),  # out: that came with its latest ack
        ("beat_first", u64),  # out: of those in `beats` it was sent, 0: none
        ("beat_last", u64),
        ("late", u64),  # out: how often the durable LSN moved without it
        ("result", i64),  # out: what came besides acks, or how sending failed; WIRE_LATER if nothing did
        ("fd", i32),
        ("member", Identity),
        ("sixes", u8),  # a bit for each six that it is one of: 1 for the first, 2 for the second
        ("streaming", u8),  # it is sent log
        ("feeding", u8),  # readers follow there
        ("compresses", u8),  # it may be sent compressed appends
        ("spare", u8),  # client.log.sparing; it has all log when the leader is lent, and when it is taken back
    )


class BinlogPlace(ctypes.Structure):
    """`binlog_place`: the position up to which the leader has read MySQL's binlog."""

    __slots__ = ()
    _fields_ = (
        ("file", u64),  # its number, the bytes of it that are in the log, and its size at the last sync
        ("offset", u64),
        ("synced", u64),
        ("statements", u64),  # transactions that are not rows alone
        ("number", u64),  # of the last transaction
        ("fd", i32),
        ("server", Identity),
        ("last", u8 * BINLOG_LAST),  # out: the beginning of that transaction, if `number` has changed
    )


class MailboxState(ctypes.Structure):
    """`mailbox_state`: the agent's side of the shared memory in which PostgreSQL backends post their commits.

    It is handed to the native library together with the leader.
    """

    __slots__ = ()
    _fields_ = (
        ("table", pointer),  # the shared memory
        ("commits", u64),  # that had been posted at the last collection
        ("pieces", u64),  # of group commit, which the log of that collection counts as
        ("segment", u64),  # the number of the file `segment_fd`, unless that is -1
        ("segment_fd", i32),
        ("folder_fd", i32),
        ("doorbell_fd", i32),
        ("timeline", u32),
        ("has_more", u8),  # the last collection has left log behind
    )


class LeaderState(ctypes.Structure):
    """`leader_state`: the leader's commit path state, passed between Python and the native library."""

    __slots__ = ()
    _fields_ = (
        ("peers", LeaderPeer * LEADER_PEERS),
        ("binlog", BinlogPlace),
        ("source", pointer),  # a `log_source` of source.h
        ("mailbox", pointer),  # a `mailbox_state`, or NULL
        ("streamed", u64),  # end of the log that has come on PostgreSQL's socket; only a mailbox takes `end` beyond it
        ("epoch", u64),
        ("start", u64),  # of the epoch's log
        ("first", u64),  # log [first, offered) was sent since it was lent, [offered, end) waits
        ("offered", u64),
        ("end", u64),
        ("durable", u64),  # the durable LSN
        ("reported", u64),  # the durable LSN as the source knows it
        ("limit", u64),  # bytes that may have been sent and not be durable
        ("beat", u64),  # the last one
        ("beat_count", u64),  # and those sent since it was lent
        ("beats", u64 * LEADER_BEATS),
        ("pieces_waiting", u64),  # group commit: pieces that came since the last group left,
        ("last_group", u64),  # pieces in that group,
        ("groups", u64),  # and groups that left and are not durable: how many, and where they end
        ("group_ends", u64 * LEADER_GROUPS),
        ("bytes", u64),  # client.log.latency, since it was lent
        ("latency_counts", u64 * LEADER_BUCKETS),
        ("lend_sequence", u64),  # the library's own: how often it was lent
        ("beats_at", f64 * LEADER_BEATS),
        ("groups_left_at", f64 * LEADER_GROUPS),
        ("largest_group", f64),  # group commit: pieces that lately left together, fading,
        ("group_seconds", f64),  # the mean time until a group is durable,
        ("hold_until", f64),  # and until when pieces may wait for others
        ("latency_seconds", f64),  # client.log.latency
        ("announce_at", f64),  # when to send the durable LSN in an empty append; 0: all members know it
        ("source_fd", i32),
        ("source_result", i32),  # out: SOURCE_..., 0 while all is well
        ("generation", u32),
        ("sender", Identity),
        ("six_count", u8),  # two while a member is replaced, else one
        ("cpu_pressure", u8),  # processors are short
        ("needs_python", u8),  # out: only Python can continue
        ("violated", u8),  # out: a member acked log that it was not sent
        ("reply_wanted", u8),  # the source has requested a report of the durable LSN
    )

    @property
    def under_way(self) -> list[tuple[int, float]]:
        """Return the end LSN and the send time of each commit group that was sent and is not durable yet."""
        return list(zip(self.group_ends[: self.groups], self.groups_left_at[: self.groups], strict=True))


STRUCTURES: Final[dict[str, type[ctypes.Structure]]] = {
    "node_terms": NodeTerms,
    "node_progress": NodeProgress,
    "tail_feed": TailFeed,
    "follower_state": FollowerState,
    "broadcast_copy": BroadcastCopy,
    "peer_ack": PeerAck,
    "leader_peer": LeaderPeer,
    "binlog_place": BinlogPlace,
    "mailbox_state": MailboxState,
    "leader_state": LeaderState,
    **page_layout.STRUCTURES,
    **walk_layout.STRUCTURES,
}

_int = ctypes.c_int
_long = ctypes.c_long
_size = ctypes.c_size_t
_double = ctypes.c_double
_pointer = ctypes.c_void_p
_text = ctypes.c_char_p
SIGNATURES: Final = {
    # Result and parameters of each function, as fastpath.h declares it: a test compares them.
    "borealis_crc32c": (ctypes.c_uint32, _text, _size, ctypes.c_uint32),
    "crc32c_factor": (ctypes.c_uint32, _size),
    "crc32c_join": (ctypes.c_uint32, ctypes.c_uint32, ctypes.c_uint32, ctypes.c_uint32),
    "wire_context": (_pointer, _text, _text, _text, _int),
    "wire_new": (_pointer, _pointer, _int, _int),
    "wire_free": (None, _pointer),
    "wire_handshake": (_int, _pointer),
    "wire_peer": (_int, _pointer, _pointer, _int),
    "wire_send": (_int, _pointer, _text, _size, _text, _size, _int, _int),
    "wire_pending": (_long, _pointer),
    "wire_flush": (_int, _pointer),
    "wire_receive": (_int, _pointer),
    "wire_bytes": (_pointer, _pointer, ctypes.POINTER(_size)),
    "wire_take": (None, _pointer, _size),
    "wire_error": (_text, _pointer),
    "wire_finish": (None, _pointer),
    "broadcast_append": (
        *(None, ctypes.POINTER(BroadcastCopy), _int, ctypes.c_uint32, _text),
        *(ctypes.c_uint64, ctypes.c_uint64, ctypes.c_uint64, _text, _size),
    ),
    "peer_acks": (_int, _pointer, _text, ctypes.POINTER(PeerAck), ctypes.POINTER(_int)),
    "node_new": (_pointer, ctypes.POINTER(_double), _int),
    "node_free": (None, _pointer),
    "node_lend": (None, _pointer, ctypes.POINTER(NodeTerms)),
    "node_take_back": (_int, _pointer, ctypes.POINTER(NodeProgress)),
    "node_syncing_since": (_double, _pointer),
    "tail_new": (_pointer, ctypes.c_uint64),
    "tail_free": (None, _pointer),
    "tail_publish": (None, _pointer, ctypes.c_uint64, ctypes.c_uint64),
    "tail_follow": (_int, _pointer, _pointer, ctypes.POINTER(TailFeed), _double),
    "follower_new": (_pointer, ctypes.POINTER(_int)),
    "follower_free": (None, _pointer),
    "follower_lend": (_int, _pointer, ctypes.POINTER(FollowerState), _text),
    "follower_look": (None, _pointer, ctypes.POINTER(FollowerState)),
    "follower_take_back": (None, _pointer, ctypes.POINTER(FollowerState)),
    "mailbox_open": (None, ctypes.POINTER(MailboxState), ctypes.c_uint64),
    "mailbox_collect": (_size, ctypes.POINTER(MailboxState), ctypes.c_uint64, _pointer, _size),
    "mailbox_expect": (_int, ctypes.POINTER(MailboxState), ctypes.c_uint64),
    "mailbox_release": (None, ctypes.POINTER(MailboxState), ctypes.c_uint64),
    "leader_covered": (ctypes.c_uint64, ctypes.POINTER(LeaderState)),
    "group_commit_hold": (_double, ctypes.POINTER(LeaderState), _double),
    "group_commit_left": (None, ctypes.POINTER(LeaderState), ctypes.c_uint64, _double),
    "group_commit_durable": (None, ctypes.POINTER(LeaderState), _double, ctypes.POINTER(_double), _int),
    "leader_new": (_pointer, _int, ctypes.POINTER(_double), _int, _text),
    "leader_free": (None, _pointer),
    "leader_lend": (_int, _pointer, ctypes.POINTER(LeaderState), _text, _text, _size),
    "leader_take_back": (
        *(None, _pointer, ctypes.POINTER(LeaderState), ctypes.POINTER(_pointer)),
        *(ctypes.POINTER(_pointer), ctypes.POINTER(_size)),
    ),
    "node_serve": (_int, _pointer, _pointer, ctypes.c_uint64, _int, _int, ctypes.POINTER(_int)),
    **page_layout.SIGNATURES,
    **walk_layout.SIGNATURES,
}

type Field = tuple[str, str, int, int]  # name, type in C, how many of it (0: no array), offset

_IN_C: Final[dict[type, str]] = {
    **{u8: "uint8_t", u32: "uint32_t", u64: "uint64_t", i32: "int32_t", i64: "int64_t", f64: "double"},
    **{pointer: "void *", **{kind: name for name, kind in STRUCTURES.items()}},
}


def fields(structure: type[ctypes.Structure]) -> Iterator[Field]:
    """Return the fields of a structure in order, as C has to declare them."""
    for name, kind, *_ in structure._fields_:
        length = getattr(kind, "_length_", 0)
        yield name, _IN_C[getattr(kind, "_type_", kind) if length else kind], length, getattr(structure, name).offset


def digest() -> bytes:
    """Return a fingerprint of the shared structs, limits and signatures, and of the protocol version.

    As long as it is the same, Python and C agree on the memory layout, and peers understand both.
    """
    shapes = [(name, ctypes.sizeof(kind), *fields(kind)) for name, kind in STRUCTURES.items()]
    calls = [(name, *(getattr(kind, "__name__", "") for kind in kinds)) for name, kinds in SIGNATURES.items()]
    return sha256(repr((VERSION, LIMITS, shapes, calls)).encode()).hexdigest()[:16].encode()
