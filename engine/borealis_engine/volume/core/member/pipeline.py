"""Tracks which of a storage node's journal records are queued, being synced, and durable.

One sync is in progress at a time. Records that arrive meanwhile go into the next sync. A response is queued with the
records that it depends on, and is sent only once they are durable. So the node never acknowledges data before it is
durable.
"""

from collections.abc import Callable

from borealis_engine.volume.core.effects import Persist
from borealis_engine.volume.core.errors import Misuse
from borealis_engine.volume.core.journal import DurableState, Logged, Record, apply

type Answer = Callable[[], None]


class Pipeline:
    """The queue of journal records that a storage node has yet to write and sync.

    `held` is the node's state with only the synced records, and `seen` its state with the queued records as well.
    """

    __slots__ = ("_answers", "_queue", "_syncing", "_token", "backlog", "held", "seen")

    def __init__(self, state: DurableState) -> None:
        self.held = state  # with all durable records
        self.seen = state  # with all records, durable or not
        self.backlog = 0  # bytes of log queued or being synced
        self._queue: list[Record] = []  # for the next sync, which empties it
        self._answers: list[Answer] = []  # they wait for that sync
        # The sync in progress: the state after it, the answers that wait for it, and its bytes of log. None without
        # one.
        self._syncing: tuple[DurableState, list[Answer], int] | None = None
        self._token = 0

    def add(self, record: Record) -> None:
        """Queue a journal record. Raise SafetyViolated if the protocol forbids it after the preceding records."""
        self.seen = apply(self.seen, record)
        self._queue.append(record)
        if isinstance(record, Logged):
            self.backlog += len(record.data)

    def then(self, answer: Answer) -> None:
        """Call `answer` once everything queued so far is durable, or immediately if it already is."""
        if self._queue:
            self._answers.append(answer)
        elif self._syncing is not None:
            self._syncing[1].append(answer)
        else:
            answer()

    def launch(self) -> Persist | None:
        """Start the next sync and return it, or None if one is in progress or nothing is queued."""
        if self._syncing is not None or not self._queue:
            return None
        self._token += 1
        size = sum(len(r.data) for r in self._queue if isinstance(r, Logged))
        self._syncing = (self.seen, self._answers, size)
        persist = Persist(token=self._token, records=tuple(self._queue))
        self._queue = []
        self._answers = []
        return persist

    def extend(self, size: int) -> DurableState | None:
        """Start a sync of `size` bytes at the end of the log, and return the state after it.

        Return None and do nothing if records are queued or a sync is in progress. This is a much cheaper equivalent of
        `add` followed by `launch`, for the common case of a single append to an idle node.
        """
        if self._syncing is not None or self._queue:
            return None
        after = self.seen = self.held.extended(size)
        self._token += 1
        self._syncing = (after, [], size)
        self.backlog += size
        return after

    @property
    def idle(self) -> bool:
        """Whether nothing is queued and no sync is in progress."""
        return self._syncing is None and not self._queue

    def advance(self, size: int) -> DurableState:
        """Advance the end of the log by `size` bytes that the fast path has already synced. Return the node's state.

        No record may be queued, and no sync may be in progress.
        """
        self.held = self.seen = self.held.extended(size)
        return self.held

    def extended(self) -> bool:
        """Complete the single-append sync that `extend` started, and return True.

        If further journal records or response callbacks were queued during the sync, do nothing and return False. The
        caller must then complete the sync with `persisted`.
        """
        if self._syncing is None or self._syncing[1] or self._queue:
            return False
        self.held, _, size = self._syncing
        self._syncing = None
        self.backlog -= size
        return True

    @property
    def token(self) -> int:
        """The sequence number of the most recently started journal sync."""
        return self._token

    def persisted(self, token: int) -> None:
        """Record that journal sync number `token` has finished, and send the responses that were waiting for it.

        Raise Misuse if that sync was not in progress.
        """
        if self._syncing is None or token != self._token:
            raise Misuse(f"persisted({token}) was not asked for")
        self.held, answers, size = self._syncing
        self._syncing = None
        self.backlog -= size
        for answer in answers:
            answer()
