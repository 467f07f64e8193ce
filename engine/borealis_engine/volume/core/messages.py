"""Messages of the log protocol between a writer or candidate, storage nodes, and readers of the log.

Every message travels in an envelope (proto.frames) with the sender's configuration generation and identity. A node that
finds another generation than its own, or another recipient, answers `Refused(reason=CONFIG)` with its whole
configuration. LSNs are byte positions; `upto` and `end` are exclusive. The messages that are exchanged for every commit
are NamedTuples, here and in the module `effects`, because a frozen dataclass takes longer to make.
"""

from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final, NamedTuple

from borealis_engine.contract.volume import Epoch, Generation, Lsn

SALT_BYTES: Final = 16
_NO_EPOCH: Final = Epoch(0)
_NO_LSN: Final = Lsn(0)


class Reason(IntEnum):
    """Why a node refused a request."""

    CONFIG = 1  # another generation or another recipient; `config` holds the node's configuration
    EPOCH = 2  # a higher epoch is promised: the sender is fenced
    LEASE = 3  # (pre-vote only) the node has heard from the leader within the lease
    GAP = 4  # append beyond the end of the node's log, or of an epoch that it has not promised
    STALE = 5  # append below the end of the node's log, or on an older connection
    UNFIT = 6  # disk lost, failed or full: the node is out of service
    UNKNOWN = 7  # asked for log, an image or a blob that the node does not hold
    FULL = 8  # log beyond the node's space limit; the node stays in service, and accepts more once space is free
    GONE = 9  # asked for log below the retention floor: the reader has to attach again, from a newer image


@dataclass(frozen=True, slots=True, kw_only=True)
class BacktrackMark:
    """Marks an epoch that takes the database back to an earlier point (docs/design/backup.md#backtracks)."""

    name: str  # of the request
    at: float  # seconds since 1970; commits of earlier epochs are older


@dataclass(frozen=True, slots=True, kw_only=True)
class EpochStart:
    """One entry of the epoch history: `epoch` owns the bytes from `start` to the next entry's start.

    The first entry is always epoch 1, the log that is embedded in the initial page image. Only this entry has an
    `image`, the hex SHA-256 of the blob. An epoch with a `backtrack` begins with its own page image, because replay
    cannot reach it from earlier epochs.

    `salt` distinguishes the epoch from those of the same number in other volumes. An epoch with a `key_id` is
    encrypted, under a key that comes from that data key and the salt. In a plain volume the salt may be empty, which
    means unknown: storage nodes that speak only version 6 of the protocol drop it. So entries compare equal whatever
    their salts.

    With `gap_from`, the epoch ends there, and the epochs from there to the next entry were pruned from the history
    (docs/design/log-protocol.md#history-trimming).
    """

    epoch: Epoch
    start: Lsn
    image: str = ""
    backtrack: BacktrackMark | None = None
    timeline: Epoch = _NO_EPOCH  # of the SQL engine, in which the log continues; by default `epoch`, as for a writer
    salt: str = field(default="", compare=False)  # SALT_BYTES random bytes, in hex
    key_id: str = ""  # in hex
    gap_from: Lsn = field(default=_NO_LSN, compare=False)  # 0 if the next entry is that of the next epoch

    def __post_init__(self) -> None:
        if not self.timeline:
            object.__setattr__(self, "timeline", self.epoch)


type History = tuple[EpochStart, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Position:
    """A node's position: the extent of its durable log, and the highest durable LSN that it knows.

    `history` is empty while the node holds no log; `start` and `flush` are the ends of its log. `durable` is the
    highest durable LSN that the leader of `durable_epoch` announced to the node. It may lie above `flush`. `image_here`
    says whether the node can read the blob of `history[0].image`.
    """

    history: History
    flush: Lsn
    start: Lsn = _NO_LSN
    durable_epoch: Epoch = _NO_EPOCH
    durable: Lsn = _NO_LSN
    image_here: bool = True

    @property
    def rank(self) -> tuple[int, int]:
        """The key by which logs are compared: (last epoch, end LSN). A new leader continues the highest-ranking log."""
        return (self.history[-1].epoch if self.history else 0, self.flush)

    @property
    def known(self) -> tuple[int, int]:
        """The highest durable LSN that the node knows, as (announcing epoch, LSN), for comparison with `rank`."""
        return (self.durable_epoch, self.durable)


# --- from writer, candidate or reader to a node ---------------------------------------------------------------


@dataclass(frozen=True, slots=True, kw_only=True)
class PreVote:
    """Ask whether a storage node would vote for the candidate `owner` in `epoch`. The answer is not binding."""

    epoch: Epoch
    owner: str


# A long poll, not a vote. While a leader holds the lease, the node may delay its answer for a part of the lease
WATCH: Final = PreVote(epoch=Epoch(0), owner="watch")
# The same, delayed for up to LONG_HOLD_S. The sender reads a feed of that node, and so knows that it is alive
LONG_WATCH: Final = PreVote(epoch=Epoch(0), owner="long watch")
LONG_HOLD_S: Final = 15.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Prepare:
    """Request a storage node's binding vote for the candidate `owner` in `epoch`, as in Paxos's prepare phase."""

    epoch: Epoch
    owner: str


@dataclass(frozen=True, slots=True, kw_only=True)
class BeginEpoch:
    """Ask the node to enter `epoch`: its log is to follow `history`, whose last entry is the sender's own epoch.

    The node truncates its log where its own history diverges from `history`. If it lacks the initial page image
    `history[0].image`, or log below the last entry's start, it fetches them from `donor`. Then it persists that last
    entry and answers `EpochBegun`. `donor` is a member that already holds the entry. `donor` is empty if the sender has
    uploaded the image and the node needs nothing else.

    The last `zeros` bytes below the last entry's start are zeros (padding after a segment switch), which no donor
    holds. An encrypted volume has no such padding, because storage nodes could not encrypt it.

    If `upto` lies above the last entry's start, the node also fetches the log up to there before it answers. `stream`
    numbers the sender's connections to this node, as in `Append`: a message that the network held back on an older
    connection is refused. `floor` is the retention floor: members may have no older log. A node whose log ends below it
    restarts its log there.
    """

    epoch: Epoch
    history: History
    donor: str
    zeros: int = 0
    upto: int = 0
    stream: int = 0
    floor: Lsn = _NO_LSN


class Append(NamedTuple):
    """Log bytes of `epoch` at `lsn`, with the leader's durable LSN.

    Without data it is a heartbeat, or only announces the durable LSN. `stream` numbers the leader's connections to this
    node. The node refuses appends on an older connection than the newest one that it has seen. `beat` numbers the
    leader's messages. The ack repeats it, so that the lease counts from the time of sending. An append without data and
    with `beat` 0 gets no ack.
    """

    epoch: Epoch
    stream: int
    lsn: Lsn
    durable: Lsn
    data: bytes
    beat: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Resign:
    """The candidate or leader `owner` resigns `epoch`, so that the next election need not wait for its lease.

    The message names `owner` because some nodes may have promised the same epoch to a different candidate. `void` means
    that the epoch was never begun anywhere and never will be. Then the node may withdraw its promise as if it had never
    given it.
    """

    epoch: Epoch
    owner: str
    void: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Read:
    """Ask for the log from `start` up to `upto`, or as much of it as the node holds.

    The answer is a sequence of `LogData`, of which the last may be short or empty. The node refuses if its last epoch
    is not `epoch`. With `epoch` 0 it accepts any epoch, and sends nothing above the durable LSN.
    """

    epoch: Epoch
    start: Lsn
    upto: Lsn


@dataclass(frozen=True, slots=True, kw_only=True)
class Subscribe:
    """Subscribe to the log from `start` up to the durable LSN as it advances, until the connection closes.

    The answer is a sequence of `Feed`. The first one comes immediately with the history, even if there is no byte to
    send; the history is empty while the volume is not created. `start` 0 asks for the first byte that the node holds,
    which is how a new instance begins.

    The durable LSN may lie inside a record that a later recovery cuts off. So a reader replays only up to record ends.
    A node closes the connection when it truncates its log. The reader then drops what it has beyond the last record
    end, and starts again from there.

    A reader must leave a node whose last epoch is older than the one that the reader knows. Below its durable LSN such
    a node may still hold part of a record that recovery has cut off, where the reader already has other bytes.

    A `batched` feed is for consumers that no client waits for. It comes ten times a second, and costs a commit nothing.
    A `paced` one is for another region. It comes thirty times a second, and the node learns each durable LSN
    immediately, as for any reader. A node of an older release closes the connection on either.
    """

    start: Lsn
    batched: bool = False
    paced: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class PutImage:
    """One part of an upload of the volume's initial page image, whose digest is `image` and which has `size` bytes.

    The parts are sent in order. The node answers the last one with `ImageStored`.
    """

    image: str
    size: int
    offset: int
    data: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class GetImage:
    """Request the volume's initial page image, whose digest is `image`. The answer is a sequence of `ImageData`."""

    image: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Retain:
    """The leader's retention decision: the page images to keep, and the LSN from which to keep log.

    `floor` is an aligned LSN at or below the durable LSN. The node may drop log below `floor`, and any unlisted page
    image that is older than the newest of `images` that it knows to be complete. It drops log only if it has a complete
    page image that does not need that log. `stream` is as in `Append`. There is no answer.

    `revision` is the configuration revision on which the leader based its decision. A node with a later revision
    ignores the message, because the leader may have missed new retention pins. So a pin takes effect on a node as soon
    as the node knows it, even if the leader does not.
    """

    epoch: Epoch
    stream: int
    revision: int
    floor: Lsn
    images: tuple[str, ...]  # names of manifests


@dataclass(frozen=True, slots=True, kw_only=True)
class PutBlob:
    """One part of the upload of `blob`, which has `size` bytes and is named by its SHA-256.

    The parts are sent in order. `BlobStored` answers the last one, once the blob is durable.
    """

    blob: str
    size: int
    offset: int
    data: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class GetBlob:
    """Ask for `size` bytes of `blob` from `offset` on; `size` 0 stands for all that follow.

    The answer is a sequence of `BlobData`.
    """

    blob: str
    offset: int = 0
    size: int = 0


MAX_RANGES = 1024  # of one `GetRanges`


@dataclass(frozen=True, slots=True, kw_only=True)
class GetRanges:
    """Ask for several parts of `blob`, each an offset and a size, of at most 1 MiB together.

    One `BlobData` has them all, in this order. A node of an older release closes the connection.
    """

    blob: str
    ranges: tuple[tuple[int, int], ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Publish:
    """Tell the node that the stored blob `manifest` is the manifest of an image. `Published` answers.

    `complete` means that all blobs of the image are on their assigned nodes, so that the image is usable. It may be set
    by a later `Publish`.
    """

    manifest: str
    complete: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class ListImages:
    """Request the list of the node's page images, and temporarily pin the images in `using` and `reading`.

    `using` is an image from which the sender replays log, so the log after that image is kept too. `reading` is an
    image from which the sender only reads pages.
    """

    using: str = ""
    reading: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class HotPages:
    """A message with the list of pages in the writer's buffer cache, which the next instance fetches first.

    A storage node stores the last nonempty list that it received, and always answers with its stored list. To read the
    list, an instance therefore sends an empty one. The list is only a hint: correctness does not depend on it, and
    nothing waits for it.
    """

    pages: str = ""  # `postgres.hot_pages` writes and reads it


@dataclass(frozen=True, slots=True, kw_only=True)
class StandbyFeedback:
    """Hot standby feedback: a reader's xmin, so that the writer keeps the row versions that the reader's queries need.

    Readers send it every second. The node remembers it for a while, and answers with the oldest of all readers. The
    writer asks with an empty name.
    """

    instance: str = ""
    xmin: int = 0  # with its epoch; 0 if there is none


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageFeedback:
    """The state that the materializer and the writer exchange through a storage node, such as replay progress.

    The node answers with the same message type, in which it merges the latest reports of both senders.
    """

    replayed: Lsn = _NO_LSN  # by the materializer; 0 from the writer, and if none was reported
    is_full: bool = False  # the writer is read-only for lack of space
    is_capturing: bool = False  # the materializer has paused replay for a page image
    saves_s: float = 0.0  # seconds of replay that an image on demand would save a start; 0 if none is offered
    imaged: Lsn = _NO_LSN  # end of the newest image that the materializer knows
    wanted: Lsn = _NO_LSN  # only in answers: the highest recent `RequestImage`


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class Replayed:
    """The materializer has replayed each complete record below `lsn`, and knew of no divergence then.

    The node answers with the furthest report since its start. A writer asks for that by sending an empty report.
    """

    epoch: int = 0  # of the log at `lsn`
    lsn: int = 0
    has_failed: bool = False  # its replay has stopped or diverged since


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestImage:
    """Request a page image on demand for an instance that is starting. The node answers with `ImageFeedback`."""

    end: Lsn  # which the image is to reach


@dataclass(frozen=True, slots=True, kw_only=True)
class ReleaseBlobs:
    """Release blobs and manifests that their uploader abandoned.

    They may be deleted unless a complete page image refers to them. The node answers with an empty list.
    """

    blobs: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class BeginSpill:
    """Ask a node to reserve `size` bytes for a blob of spilled pages. It grants the request with `SpillRenewed`.

    Such a blob belongs to one instance, and no page image references it. `lease` is the ID under which the node keeps
    that instance's blobs. `spare` marks a redundant copy of a blob that another node has too. A node that is short of
    space refuses and deletes such copies first.
    """

    lease: str
    blob: str
    size: int
    spare: bool
    for_replay: bool = False  # replay waits for it, and not a statement that could fail instead


@dataclass(frozen=True, slots=True, kw_only=True)
class PutSpill:
    """The next bytes of the upload of spilled pages that `BeginSpill` started on this connection.

    The node answers the final message with `BlobStored`, without syncing the blob.
    """

    data: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class GetSpill:
    """Request several byte ranges of a blob of spilled pages. `GetRanges` is the equivalent for page images."""

    lease: str
    blob: str
    ranges: tuple[tuple[int, int], ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class RenewSpill:
    """Renew `lease`, under which a node keeps one instance's spilled blobs. The node answers with `SpillRenewed`.

    The node deletes the blobs in `released`, marks those in `spare` as redundant copies, and clears that mark for those
    in `needed`.
    """

    lease: str
    released: tuple[str, ...] = ()
    spare: tuple[str, ...] = ()
    needed: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class ProtectSpill:
    """Tell a node that `lease` belongs to the writer of `epoch`. The node answers `SpillRenewed` once that is durable.

    The node then keeps the lease's blobs and the page image `image` (see `core.spill_leases`).
    """

    lease: str
    epoch: Epoch
    image: str = ""  # from which the writer reads its unchanged pages; empty if it needs none


@dataclass(frozen=True, slots=True, kw_only=True)
class ListSpill:
    """Request the names of the spilled blobs of one instance (`lease`) that sort after `after`.

    The node answers with `SpillList`.
    """

    lease: str
    after: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class EndSpill:
    """Ask a node to delete all spilled blobs of one instance (`lease`). The node answers with `SpillRenewed`."""

    lease: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ChunkData:
    """A chunk of the performance history, either to be stored on a node or in answer to `GetChunk`.

    A node confirms that it has stored the chunk with a `ChunkList` that lists no names.
    """

    name: str  # a `contract.insights.ChunkName`
    text: str  # empty in the answer for a chunk that the node lacks


@dataclass(frozen=True, slots=True, kw_only=True)
class GetChunk:
    """Request a node's stored version of a performance history chunk. The node answers with `ChunkData`."""

    name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ListChunks:
    """Request the names of the performance history chunks between two Unix times. The answer is a `ChunkList`."""

    since: int
    until: int


ChunkRequest = ChunkData | GetChunk | ListChunks
SpillRequest = BeginSpill | PutSpill | GetSpill | RenewSpill | ProtectSpill | ListSpill | EndSpill
PageRequest = (  # requests that do not concern the log
    PutBlob
    | GetBlob
    | GetRanges
    | Publish
    | ListImages
    | HotPages
    | StandbyFeedback
    | ImageFeedback
    | Replayed
    | RequestImage
    | ReleaseBlobs
    | SpillRequest
    | ChunkRequest
)


# --- from a node -------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True, kw_only=True)
class PreVoteReply:
    """Answer to PreVote.

    `promised` is the highest epoch that the node has promised to any candidate, also if it refuses.
    """

    epoch: Epoch
    granted: bool
    reason: Reason | None
    promised: Epoch
    position: Position


@dataclass(frozen=True, slots=True, kw_only=True)
class Promise:
    """A node's binding vote in answer to `Prepare`, sent once it is synced. `position` describes the node's log."""

    epoch: Epoch
    granted: bool
    promised: Epoch
    position: Position


@dataclass(frozen=True, slots=True, kw_only=True)
class EpochBegun:
    """The answer to `BeginEpoch`: the node has durably entered `epoch`, and its log ends at the LSN `flush`."""

    epoch: Epoch
    flush: Lsn


class Ack(NamedTuple):
    """The node holds all log of `epoch` below `flush` durably, and has received message number `beat`.

    `flush` is 0 until the node has durably entered `epoch`. `feeding` means that readers stream the log from this node.
    Only for such a node does the leader announce a new durable LSN in a separate message, rather than with the next
    append.
    """

    epoch: Epoch
    flush: Lsn
    beat: int = 0
    feeding: bool = False


class SpaceLeft(NamedTuple):
    """A node's space limit: it accepts log of `epoch` below the LSN `upto`.

    That much log fits on its disk without using the space reserved for emergencies. The node sends this message to the
    leader on the connection of the appends: once on each connection, and whenever `upto` has changed significantly.
    """

    epoch: Epoch
    upto: Lsn


@dataclass(frozen=True, slots=True, kw_only=True)
class LogData:
    """Log bytes that start at `lsn`, in answer to `Read`. `last` marks the final message of the answer."""

    lsn: Lsn
    data: bytes
    last: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Feed:
    """One message of a log stream to a subscriber: committed log that starts at `lsn`, and the `durable` LSN.

    `history` is the epoch history in the first message and whenever it has changed, and None otherwise.
    """

    lsn: Lsn
    durable: Lsn
    data: bytes
    history: History | None


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageStored:
    """Answer to the last `PutImage`: the blob is complete and durable, and its digest is right."""

    image: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageData:
    """One part of the volume's initial page image, in answer to `GetImage`. The whole image has `size` bytes."""

    image: str
    size: int
    offset: int
    data: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class BlobStored:
    """Answer to the last `PutBlob`: the blob is durable, and its digest is right."""

    blob: str


@dataclass(frozen=True, slots=True, kw_only=True)
class BlobData:
    """One part of the byte range that `GetBlob` asked for. `size` is the length of the whole blob in bytes."""

    blob: str
    size: int
    offset: int
    data: bytes
    last: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Published:
    """The answer to `Publish`: the storage node has durably registered the page image.

    `missing` is the number of the image's blobs that belong on this node and are not here yet. It fetches them by
    itself.
    """

    manifest: str
    missing: int


@dataclass(frozen=True, slots=True, kw_only=True)
class HeldImage:
    """One entry in a storage node's list of page images."""

    manifest: str  # name of the manifest
    epoch: Epoch  # of the log at `end`
    redo: Lsn  # replay begins here
    end: Lsn  # the image is consistent once the log up to here is replayed
    made_at: float  # seconds since 1970
    replay_rate: float  # bytes of log per second that a new instance is expected to replay
    complete: bool  # all its blobs have been stored on their assigned nodes
    unused: float  # seconds since an instance last reported that it attaches to it


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageList:
    """The answer to `ListImages`: the node's page images, and the last retention plan that it has applied.

    After a restart, a node that has dropped log reports the start of its log as `floor`. `revision` is the revision of
    the node's configuration. A leader with an older revision makes no new retention plan, because it may not know all
    retention pins.
    """

    revision: int
    images: tuple[HeldImage, ...]
    epoch: Epoch
    floor: Lsn
    retained: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class SpillRenewed:
    """The node's confirmation of `BeginSpill`, `RenewSpill`, `ProtectSpill` or `EndSpill`.

    `stamp` changes when the node restarts, or deletes a spilled blob on its own initiative. As long as it is unchanged,
    the instance knows that no blob was lost, and need not list its blobs to check.
    """

    stamp: int


MAX_SPILL_NAMES = 2048  # of one `RenewSpill` or `SpillList`


@dataclass(frozen=True, slots=True, kw_only=True)
class ChunkList:
    """Chunks of the performance history that the node has."""

    bytes_used: int  # by the whole member, which is a figure of that history
    names: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class SpillList:
    """The answer to `ListSpill`: sorted names of spilled blobs. A list shorter than MAX_SPILL_NAMES is the last one."""

    blobs: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Refused:
    """The node refused a request for `reason`.

    With reason CONFIG it travels in both directions: the side that knows the newer configuration sends it to the other.
    """

    reason: Reason
    promised: Epoch
    generation: Generation
    config: str  # VolumeConfig JSON when reason is CONFIG, else empty
    message: str


Message = (
    PreVote
    | Prepare
    | BeginEpoch
    | Append
    | Resign
    | Read
    | Subscribe
    | PutImage
    | GetImage
    | Retain
    | PageRequest
    | PreVoteReply
    | Promise
    | EpochBegun
    | Ack
    | SpaceLeft
    | LogData
    | Feed
    | ImageStored
    | ImageData
    | BlobStored
    | BlobData
    | Published
    | ImageList
    | SpillRenewed
    | SpillList
    | ChunkList
    | Refused
)


class Envelope(NamedTuple):
    """A message with the generation of the sender's configuration, its sender and its recipient.

    `sender` and `recipient` have at most 16 ASCII characters. They are member ids, or identities that instances draw at
    random when their processes start. A request names the node that it is meant for, so that a reused address is
    noticed. An answer has an empty `recipient`.
    """

    generation: Generation
    sender: str
    recipient: str
    message: Message
