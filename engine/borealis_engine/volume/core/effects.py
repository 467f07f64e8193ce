"""The actions (effects) that the protocol's state machines request from their I/O layer, which runs them in order.

Effects are plain values returned by `effects()`, and those of one call may be batched. `Persist` is one journal write
and one sync, after which the I/O layer (the shell) calls `persisted`. Only then does the state machine emit the
responses that depend on the written records, so no response precedes durability.
"""

from dataclasses import dataclass
from typing import NamedTuple, NewType

from borealis_engine.contract.volume import Epoch, Lsn, MemberId, VolumeConfig
from borealis_engine.volume.core.journal import Record
from borealis_engine.volume.core.messages import History, Message, PageRequest, PutImage, Retain

Conn = NewType("Conn", int)  # a connection, numbered by the shell; never reused


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageExtent:
    """The LSN range [start, end) of the log that is embedded in the initial page image. It belongs to epoch 1."""

    start: Lsn
    end: Lsn


# --- of a storage node -------------------------------------------------------------------------------------------


class Persist(NamedTuple):
    """Append `records` to the journal with one write and one sync, then call `persisted(token)`.

    One sync is in progress at a time; records that arrive meanwhile go into the next one.
    """

    token: int
    records: tuple[Record, ...]


class Send(NamedTuple):
    """Send `message` on `conn`, or drop it if the connection is closed."""

    conn: Conn
    message: Message


@dataclass(frozen=True, slots=True, kw_only=True)
class Close:
    """Close `conn`: its peer broke the protocol."""

    conn: Conn
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Pull:
    """An instruction to fetch the log [start, upto) of `epoch` from the storage node `donor`.

    The I/O layer passes the received bytes to `pulled(token, ...)`, or calls `pull_failed`.
    """

    token: int
    donor: MemberId
    epoch: Epoch
    start: Lsn
    upto: Lsn


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadImage:
    """An instruction to read the log [start, upto) that is embedded in the local initial page image `image`.

    The I/O layer passes the bytes to `pulled(token, ...)`, or calls `pull_failed`.
    """

    token: int
    image: str
    start: Lsn
    upto: Lsn


@dataclass(frozen=True, slots=True, kw_only=True)
class CancelPull:
    """Stop the transfer `token`. The node ignores pieces that still arrive."""

    token: int


@dataclass(frozen=True, slots=True, kw_only=True)
class PullImage:
    """An instruction to fetch the initial page image from the storage node `donor`, and to store it durably.

    The I/O layer reports the result to the state machine with `image_arrived` or `image_failed`.
    """

    image: str
    donor: MemberId


@dataclass(frozen=True, slots=True, kw_only=True)
class StoreImage:
    """An instruction to write to disk one part of the initial page image, which a client is uploading on `conn`.

    The I/O layer calls `image_arrived` once the image is complete and durable, and its digest is right.
    """

    conn: Conn
    piece: PutImage


@dataclass(frozen=True, slots=True, kw_only=True)
class ServeLog:
    """An instruction to send the log [start, upto) on `conn`, as a sequence of `LogData` messages.

    The log may be truncated meanwhile, so the I/O layer must call `Node.serves(epoch)` after reading each piece. If
    that returns False, it must close `conn` instead of sending the piece.
    """

    conn: Conn
    epoch: Epoch
    start: Lsn
    upto: Lsn


@dataclass(frozen=True, slots=True, kw_only=True)
class ServeFeed:
    """An instruction to stream committed log from `start` on to a subscriber, until `conn` closes.

    The I/O layer sends `Feed` messages up to the LSN `Node.readable`, and continues after each `Readable` notification.
    A `batched` stream causes no such notifications, and is polled instead. A `paced` stream, which supplies another
    region, is polled too, but more often: about thirty times a second.
    """

    conn: Conn
    start: Lsn
    batched: bool = False
    paced: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class ServeImage:
    """Send the blob `image` as a sequence of `ImageData`."""

    conn: Conn
    image: str


@dataclass(frozen=True, slots=True, kw_only=True)
class AnswerPages:
    """An instruction to the I/O layer to answer a client's `request` for page images or blobs on `conn`.

    The state machine has not validated the request. It has only checked that the storage node is in service.
    """

    conn: Conn
    request: PageRequest


@dataclass(frozen=True, slots=True, kw_only=True)
class KeepImages:
    """Apply the leader's retention decision: older page images that `retain` does not list may be deleted."""

    retain: Retain


@dataclass(frozen=True, slots=True, kw_only=True)
class Readable:
    """A notification that the node can send readers more log, or a new epoch history.

    The new values are `Node.readable` and `Node.feed_history`.
    """

    upto: Lsn


@dataclass(frozen=True, slots=True, kw_only=True)
class Truncated:
    """A notification that the log was truncated at `end`. Log streams that are beyond that LSN must be closed.

    A stream can be beyond it, because the durable LSN may lie inside an incomplete record that the next leader
    discards. `end` is 0 if the node discards its whole log to restart at the oldest retained LSN.
    """

    end: Lsn


@dataclass(frozen=True, slots=True, kw_only=True)
class OutOfService:
    """A notification that the storage node refuses all requests from now on. The I/O layer reports the `reason`."""

    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Adopt:
    """A peer knows a newer configuration: make it durable, then pass it to `Node.configure`."""

    config: VolumeConfig


type NodeEffect = (
    Persist | Send | Close | Pull | LoadImage | CancelPull | PullImage | StoreImage
    | ServeLog | ServeFeed | ServeImage | AnswerPages | KeepImages | Readable | Truncated | OutOfService | Adopt
)  # fmt: skip


# --- of a candidate and writer ---------------------------------------------------------------------------------


class SendTo(NamedTuple):
    """Send `message` to `member` on its connection, with the member's id as recipient."""

    member: MemberId
    message: Message


@dataclass(frozen=True, slots=True, kw_only=True)
class Reconnect:
    """Close the connection to `member`, which misbehaved or stopped responding, and open a new one."""

    member: MemberId
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Waiting:
    """A notification that an election round failed for `reason`. The next round starts automatically at `until`.

    `outlived` means that further rounds are pointless, because the volume turns out to have a live leader.
    """

    reason: str
    until: float
    outlived: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class NeedImage:
    """An instruction to initialize an empty volume, on which this candidate has won the election for `epoch`.

    The I/O layer creates the initial page image, calls `image_made`, and uploads the image to every member. It calls
    `image_stored(member)` for each member that has stored it.
    """

    epoch: Epoch


@dataclass(frozen=True, slots=True, kw_only=True)
class Elected:
    """The leadership is established: a write quorum has stored the epoch-start entry.

    The log of `epoch` begins at `end`, which is also the timeline's switchpoint and the durable LSN.
    """

    epoch: Epoch
    history: History
    end: Lsn


class DurableAdvanced(NamedTuple):
    """The durable LSN is now `lsn`: a write quorum holds every byte below it."""

    lsn: Lsn


@dataclass(frozen=True, slots=True, kw_only=True)
class Fenced:
    """The leadership is over, because so many members have voted in a later election that no quorum is left.

    The database server must be stopped immediately.
    """

    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaseLost:
    """The leadership is over, because no quorum answered before the lease expired.

    The database server must be stopped immediately.
    """

    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfigLearned:
    """A notification to a candidate or leader that a storage node has a newer volume configuration.

    The I/O layer passes `config` to the state machine's `configure`, and connects to the members listed in `config`.
    """

    config: VolumeConfig


type ProposerEffect = (
    SendTo | Reconnect | Waiting | NeedImage | Elected | DurableAdvanced | Fenced | LeaseLost | ConfigLearned
)
