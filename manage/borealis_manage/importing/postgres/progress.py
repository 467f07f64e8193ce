"""Monitors the subscription until the target has caught up, or reports why it cannot.

PostgreSQL restarts a failed worker indefinitely. During the initial copy, each restart would create a new slot on the
source, so the subscription is set to disable itself on error. After the copy it is set to retry, so that it survives a
restart of the source unattended. If an import command then sees a persistent error, it disables the subscription.
"""

import math
import time
from typing import Final

from borealis_manage.errors import CommandError, OperationFailed, TimedOut, Unavailable
from borealis_manage.importing.importer import AWAY_S, CLOSE_S, IMPORT, INSIDE, TIMEOUT, ServerUnreachable
from borealis_manage.importing.postgres import failures, subscription
from borealis_manage.importing.postgres.job import Import
from borealis_manage.importing.postgres.record import ImportPlan
from borealis_manage.importing.postgres.servers import Session, render
from borealis_manage.importing.postgres.subscription import POLL_S, ReplicationState

SLOWEST_POLL_S: Final = 5.0
PROBE_S: Final = 2.0  # after this long without a connection to the source, test it from the writer
STATUS_S: Final = 35.0  # how long `check` watches a subscription that has had errors
LASTING: Final = 2  # so many errors at one position mean that the replication will not recover
RESUMPTIONS: Final = 2  # how often a stopped subscription is enabled again without progress


class Watch:
    """Tracks errors and stalls of a subscription from one poll to the next."""

    def __init__(self, job: Import, plan: ImportPlan, *, resumptions: int) -> None:
        self._job = job
        self._plan = plan
        self._resumptions = resumptions
        self._resumed = dict[int, int]()  # the number of resumptions, by the number of copied tables
        self._errors = dict[tuple[str, int], int]()  # a worker's error count when it reached its position
        self._stall = ""
        self._since = 0.0
        self._probed = False

    def forget(self) -> None:
        """Reset the tracking of errors and stalls after the connection was interrupted.

        The target may have failed over, and the new writer's error counters are unrelated to the old one's.
        """
        self._errors = {}
        self._stall = ""

    def poll(self, source: Session, target: Session) -> ReplicationState:
        """Poll the subscription, and return its state. Raise CommandError if it cannot make further progress."""
        state = subscription.read_state(source, target, self._plan)
        # After a backtrack or a restore the subscription must stay disabled; the new writer has counted no error then.
        if not state.enabled and state.errors:
            self._resume(source, target, state)
        elif self._has_lasting_error(state):
            self._alter(target, "disable")
            raise self._explain(source, target)
        elif state.enabled and state.copied and state.stops_at_error:
            self._alter(target, "set (disable_on_error = false)")
        self._limit_stall(target, state)
        return state

    def _resume(self, source: Session, target: Session, state: ReplicationState) -> None:
        self._resumed[state.ready] = self._resumed.get(state.ready, 0) + 1
        if self._resumed[state.ready] > self._resumptions:
            raise self._explain(source, target)
        self._alter(target, "enable")
        self.forget()

    def _has_lasting_error(self, state: ReplicationState) -> bool:
        counts = {("apply", state.confirmed): state.apply_errors, ("copy", state.ready): state.copy_errors}
        self._errors = {position: self._errors.get(position, count) for position, count in counts.items()}
        return not state.stops_at_error and any(counts[each] - self._errors[each] >= LASTING for each in counts)

    def _limit_stall(self, target: Session, state: ReplicationState) -> None:
        what = f"{state.stall.what} at {state.ready}" if state.stall else ""
        if what != self._stall:
            self._stall = what
            self._since = time.monotonic()
            self._probed = False
        if state.stall is None:
            return
        lasted = time.monotonic() - self._since
        if state.stall is subscription.NOT_CONNECTED and lasted > PROBE_S and not self._probed:
            self._probed = True
            if reason := subscription.probe(target, self._plan.name):
                raise Unavailable(
                    f"the writer cannot reach the source ({reason}), and keeps retrying",
                    remedy=(
                        "if address or password have changed, run ",
                        IMPORT,
                        " with the new ones, and with ",
                        INSIDE,
                        " if pods need it",
                    ),
                    reason="SourceUnreachable",
                )
        if lasted > state.stall.limit_s:
            raise OperationFailed(state.stall.what, remedy=state.stall.remedy, reason="ReplicationStopped")

    def _alter(self, target: Session, change: str) -> None:
        target.execute(render("alter subscription {} ", self._plan.name) + change)

    def _explain(self, source: Session, target: Session) -> CommandError:
        failure = failures.find_failure(self._job, source, target, self._plan)
        return OperationFailed(
            f"the replication has stopped at an error: {failure}",
            remedy=(
                "correct that (docs/guides/import.md), and run ",
                IMPORT,
                " again. The source retains WAL in the meantime",
            ),
            reason="ReplicationStopped",
        )


def catch_up(job: Import, plan: ImportPlan, seconds: float = math.inf) -> None:
    """Wait until the initial copy is complete, and the target has caught up with the source.

    The goal is the source's WAL position when the copy is first seen to be complete. Raise TimedOut after `seconds`.
    """
    began = answered = time.monotonic()
    goal = 0
    watch = Watch(job, plan, resumptions=RESUMPTIONS)
    while plan.replicated:
        try:
            with job.source.session() as source, job.target.session() as target:
                state = watch.poll(source, target)
                if state.copied and not goal:
                    goal = subscription.mark_log(source)
            if goal and state.confirmed >= goal:
                return
            answered = time.monotonic()
            summary = state.summary
        except ServerUnreachable as error:
            if time.monotonic() - answered > AWAY_S:
                raise
            watch.forget()
            summary = f"waiting: {error}"
        job.show(summary)
        if (waited := time.monotonic() - began) > seconds:
            raise TimedOut(
                f"the target has not caught up ({summary})", field=TIMEOUT, remedy=("try later, or raise ", TIMEOUT)
            )
        time.sleep(min(POLL_S + waited / 20, SLOWEST_POLL_S))


def follow_closely(job: Import, plan: ImportPlan) -> None:
    """Wait until the target's replication lag is small.

    This catches up repeatedly, because a busy source builds up a new backlog during one long catch-up.
    """
    began = -math.inf
    while time.monotonic() - began > CLOSE_S:
        began = time.monotonic()
        catch_up(job, plan)


def check(job: Import, source: Session, target: Session, plan: ImportPlan) -> str:
    """Confirm that the replication works, and describe its progress. Raise CommandError if it has failed."""
    watch = Watch(job, plan, resumptions=0)
    goal = 0
    deadline = time.monotonic() + STATUS_S
    while True:
        state = watch.poll(source, target)
        if state.errors and not goal:
            goal = subscription.mark_log(source)
        works = not state.errors or state.stops_at_error or (state.copied and state.confirmed >= goal)
        if (works and not (state.stall and state.stall.limit_s < STATUS_S)) or time.monotonic() > deadline:
            return state.summary
        time.sleep(POLL_S)
