"""The interfaces of a database server as the writer: its log goes to the volume, and commits wait for durability.

Invariant: no commit is returned to a client, or seen by another, before the leadership's durable LSN covers it. This
must fail closed. An engine that cannot prevent such a commit detects it, and ends the leadership within the lease.
"""

from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Mapping, Sequence
from typing import Any, Protocol

from borealis_engine.contract.status import DatabaseSpec
from borealis_engine.contract.volume import Lsn, Pin
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.messages import HeldImage


class RunningWrites(Protocol):
    """A writer's activity at one moment, as `Writer.watch_writes` shows it."""

    @property
    def log_end(self) -> Lsn:
        """The end of the log that the server has produced, durable or not."""

    async def cancel(self, *, older_than: float, everybody: bool, reason: str) -> None:
        """Cancel write transactions older than `older_than` seconds. Terminate sessions that keep ignoring this.

        With `everybody`, also cancel transactions that do not seem to write. Never cancel a commit that is waiting for
        the volume, because it would become visible before it is durable.
        """


class Provisioner(Protocol):
    """Creates and maintains the users, databases and extensions of the spec on the writer. All methods are idempotent.

    SpecInvalid says what the user has to change. ServerDied and StatementFailed leave the outcome unknown. No method
    changes the master user's password if `DatabaseSpec.inherited` is set, which means that another region has set the
    password.
    """

    async def apply_spec(self, spec: DatabaseSpec) -> None:
        """Create the master user and the first database.

        The master user must get no privilege with which it could commit without waiting for the volume.
        """

    async def keep_master(self, spec: DatabaseSpec) -> None:
        """Restore the master user's password and access, if SQL has changed them."""

    async def keep_declared(self, spec: DatabaseSpec) -> Mapping[str, str]:
        """Apply all Database and DatabaseRole resources in `spec`.

        Return a mapping from the digest of each resource's settings to its error message, which is empty on success.
        """

    async def ensure_extensions(self, spec: DatabaseSpec) -> Mapping[str, str]:
        """Create the missing extensions. Return for each extension why it is not usable, or an empty string."""

    async def watch_collations(self, spec: DatabaseSpec, report: Callable[[tuple[str, ...]], None]) -> None:
        """Report the collations whose version has changed, each with its remedy, until cancelled."""

    async def watch_keyless(self, report: Callable[[tuple[str, ...]], None]) -> None:
        """Report the tables whose lack of a primary key endangers replay, until cancelled."""


class Writer(Protocol):
    """A database server during its tenure as the writer.

    Call `Promotion.end_recovery`, `stream_log` and `prove_writable` before the other methods.
    """

    @property
    def provisioner(self) -> Provisioner:
        """The provisioner that applies the database specification on this writer."""

    @property
    def has_host_patterns(self) -> bool:
        """Whether accounts are matched by the client's address, as with MySQL's `user@host`."""

    @property
    def pin(self) -> Pin | None:
        """The oldest log that the volume must retain for external replication consumers; None if they need none."""

    @property
    def is_analyzing(self) -> bool:
        """Whether the writer may still have to collect the planner statistics that a major upgrade has dropped."""

    @property
    def upgrade_notes(self) -> tuple[str, ...]:
        """Notes for the user on work that remains after the last major upgrade. Final once `is_analyzing` is False."""

    def stream_log(self, *, lease: float, preloaded: bool) -> None:
        """Send the log to the leadership from now on, and release commits as they become durable.

        End the leadership if the stream breaks. `lease` is the storage nodes' lease period in seconds. `preloaded`
        means that the server has loaded the agent's library.
        """

    async def prove_writable(self) -> None:
        """Commit once, and return when the commit is durable. Raise PromotionFailed if the server refuses."""

    def background_tasks(self, members: Members) -> Sequence[Coroutine[Any, Any, None]]:
        """Return the engine's background tasks for a writer. They are cancelled after the server has stopped."""

    def optional_background_tasks(self, members: Members) -> Sequence[Coroutine[Any, Any, None]]:
        """Return the background tasks that a writer can serve without, such as recording pages for prewarming.

        After repeated writer failures their start is delayed, in case one of them was the cause.
        """

    async def keep_checkpoints(self, members: Members, newest: Callable[[], HeldImage | None]) -> None:
        """Request checkpoints until cancelled, so that replay from a new page image starts near the end of the log.

        `newest` returns the newest complete image. If the SQL engine can start replay without a checkpoint, this
        requests none and only waits to be cancelled.
        """

    async def watch_writes(self, look: Callable[[RunningWrites], Awaitable[None]], every_s: float) -> None:
        """Call `look` every `every_s` seconds until cancelled. Retry after server errors.

        `look` receives the server's current log position, and a means to cancel write transactions.
        """

    async def await_transactions(self, seconds: float) -> None:
        """Wait up to `seconds` for the currently open transactions to end."""

    def close_idle_sessions(self, peer: str, is_young: Callable[[int], bool], overdue: float) -> AsyncGenerator[int]:
        """Close idle client sessions for a switchover, and yield how many sessions remain on each iteration.

        Only sessions from the address `peer` are affected, or all if it is empty. `is_young` returns whether the
        session from a given client port is too new to be closed (see `SharedClosing`). Replication consumers stay
        connected and are not counted, nor are sessions whose transaction began before the monotonic time `overdue`.
        Raise ServerDied or StatementFailed if a check fails.
        """

    async def list_host_patterns(self) -> Sequence[str]:
        """Return the `host` part of each `user@host` account, or raise ServerDied or StatementFailed."""

    async def save_counters(self) -> None:
        """Save the table activity counters for the next writer's autovacuum. Raise ServerDied or StatementFailed."""

    async def rehearse_drain(self) -> float:
        """Measure the seconds that external replication consumers need to confirm all commits so far.

        This is a trial of `drain_consumers` that does not stop writes. It raises the same errors.
        """

    async def drain_consumers(self, seconds: float) -> None:
        """Block further commits, and return once external replication consumers have confirmed every earlier one.

        Raise ConsumersBehind if they do not in time. The writer then serves as before.
        """

    async def pad_segment(self, size: int) -> None:
        """Pad the current log segment, of which `size` bytes remain, so that the log continues in a new one.

        Raise ServerDied or StatementFailed if that fails.
        """

    async def prepare_pause(self) -> str:
        """Prepare for a serverless pause: vacuum or analyze changed tables, and commit to make that work durable.

        A restart could forget that this maintenance is due.

        Return the reason if the cluster must not pause, otherwise an empty string. Raise ServerDied or StatementFailed
        if that cannot be determined.
        """
