"""Decide which of a cluster's requested operations, such as a stop or an upgrade, may run now.

The module `table` lists the operations that conflict. Each request either runs or has a reason to wait.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from borealis_engine.contract.operations import Operation, WaitReason

from borealis_operator.plan.lifecycle.table import TABLE, Verdict

BACKGROUND: Final = {  # the status names these only while no operation of a lower number runs; others have 0
    Operation.ADOPTION: 1,
    Operation.RESYNC: 1,
    Operation.UPGRADE_CHECK: 2,
    Operation.INSTANCE_ROLLOUT: 3,
    Operation.STORAGE_ROLLOUT: 3,
    Operation.RENEWAL: 3,
}


class Removed(Enum):
    """The pods or disks that an operation's next step removes, and which might hold the only copy of a commit."""

    WRITER = auto()  # its data directory, while a replica or an upgrader takes over
    INSTANCES = auto()  # the writer, without a successor
    GATEWAY = auto()  # permanently, so that other regions receive no more log
    STORAGE = auto()  # all storage pods, or their disks
    LOG = auto()  # of a secondary that is rebuilt


@dataclass(frozen=True, slots=True)
class Wait:
    """Why an operation does not proceed: a code for programs, and a message for people."""

    reason: WaitReason
    message: str


@dataclass(frozen=True, slots=True, kw_only=True)
class OperationRequest:
    """A planned change of a cluster, such as a stop, backtrack or upgrade, that is requested or in progress."""

    kind: Operation
    title: str  # its name in a sentence
    step: str = ""  # empty until it has begun
    blocker: Wait | None = None  # why it could not run even alone; only its verdicts `QUEUE` apply meanwhile
    awaits: Wait | None = None  # what its step waits for while it runs
    removes: Removed | None = None  # in its next step, which waits while that holds the only copy of a commit

    def holds_up(self, kind: Operation) -> bool:
        """Return whether this operation, once it is allowed to run, blocks another operation of type `kind`."""
        verdict = TABLE[self.kind][kind]
        return verdict is Verdict.QUEUE or (verdict in (Verdict.WAIT, Verdict.REFUSE) and not self.blocker)


@dataclass(frozen=True, slots=True, kw_only=True)
class Agenda:
    """All requested operations of a cluster, and the subset that no other operation blocks."""

    requests: tuple[OperationRequest, ...]
    admitted: tuple[OperationRequest, ...]

    @property
    def current(self) -> OperationRequest | None:
        """The operation to show in the status: a running one if there is any, otherwise a blocked one."""
        return min(self.admitted, key=lambda it: (it.blocker is not None, BACKGROUND.get(it.kind, 0)), default=None)

    def is_requested(self, kind: Operation) -> bool:
        """Return whether an operation of this kind has been requested, whether it is running or still waiting."""
        return any(each.kind is kind for each in self.requests)

    def find_running(self, *kinds: Operation) -> OperationRequest | None:
        """Return the operation of one of these kinds that may take its next step."""
        return next((each for each in self.admitted if each.kind in kinds and not each.blocker), None)

    def find_wait(self, kind: Operation) -> Wait | None:
        """Return why an operation of `kind` would have to wait for another operation; None if nothing blocks it.

        The operation of `kind` need not have been requested.
        """
        if any(each.kind is kind for each in self.admitted):
            return None
        holders = [each for each in self.admitted if each.holds_up(kind)]
        if refuser := next((each for each in holders if TABLE[each.kind][kind] is Verdict.REFUSE), None):
            return Wait(WaitReason.REFUSED, f"it is refused because of {refuser.title}")
        return Wait(WaitReason.OPERATION_IN_PROGRESS, f"it waits for {holders[0].title}") if holders else None

    def find_only_copy(self, kind: Operation) -> Wait | None:
        """Return the wait reason if operation `kind` waits so as not to lose the only copy of a commit; else None."""
        waits = (each.blocker or each.awaits for each in self.requests if each.kind is kind)
        return next((wait for wait in waits if wait and wait.reason is WaitReason.ONLY_COPY), None)

    @property
    def waits(self) -> dict[Operation, Wait]:
        """The reason for each requested operation that is not making progress."""
        return {it.kind: wait for it in self.requests if (wait := self.find_wait(it.kind) or it.blocker or it.awaits)}


def admit(requests: Iterable[OperationRequest]) -> Agenda:
    """Decide which of the requested operations may run, and which must wait for a conflicting operation.

    Operations that have already begun have priority. Among those, a deletion or a stop comes first, because it may have
    terminated pods already.
    """
    rank = list(Operation).index
    ordered = tuple(sorted(requests, key=lambda it: (not it.step, -rank(it.kind) if it.step else rank(it.kind))))
    admitted: list[OperationRequest] = []
    for request in ordered * 2:  # twice, for those that were held up by an operation which is pre-empted later
        if any(each is request or each.holds_up(request.kind) for each in admitted):
            continue
        yielding = (it for it in admitted if it.blocker or TABLE[it.kind][request.kind] is Verdict.PREEMPT)
        displaced = [each for each in yielding if request.holds_up(each.kind)]
        admitted = [each for each in admitted if each not in displaced] + [request]
    return Agenda(requests=ordered, admitted=tuple(admitted))
