"""Decide how far to pause a serverless cluster whose idle writer has paused.

The condition `Paused` records the current step.

Invariants: the endpoints stay unchanged, so a client reaches an agent in every step. No storage node stops while a
server or a clone needs it. There is no failover unless the paused writer is lost or has given up.

See docs/design/instances.md#pause-and-resume.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from borealis_engine.contract.dbcluster.phases import Phase
from borealis_engine.contract.serverless import PausedWriter, PauseOrder, PauseState

from borealis_operator.api.fields import timestamp
from borealis_operator.plan.actions import AskPause
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.backup import READY
from borealis_operator.plan.serverless.activity import PAUSE, Activity, read_paused_writer, read_serverless


class PauseStep(StrEnum):
    """How far a cluster is paused. The values are the reasons of condition `Paused`."""

    PAUSING = "Pausing"  # the readers pause too, and the materializer completes the backup
    PAUSED = "Paused"  # only storage nodes and the instances' standbys run
    DEEP = "DeepPause"  # only the instances' agents run
    RESUMING = "Resuming"  # the storage nodes start, and the paused writer campaigns

    @property
    def phase(self) -> str:
        """The DBCluster phase (`status.status`) to report at this stage of a pause."""
        return {PauseStep.PAUSING: Phase.PAUSING, PauseStep.RESUMING: Phase.RESUMING}.get(self, Phase.PAUSED)


@dataclass(frozen=True, slots=True)
class Pause:
    """The current step of a cluster's pause, with a message that explains it."""

    step: PauseStep
    message: str
    needs_volume: bool = True  # False once neither a server nor a clone reads from the storage nodes


ORDERS: Final = {  # for each step: the state to request, and the instance states in which it is requested
    PauseStep.PAUSING: (PauseState.PAUSED, (PauseState.ACTIVE,)),
    PauseStep.DEEP: (PauseState.DEEP, (PauseState.PAUSED,)),
    PauseStep.RESUMING: (PauseState.RESUMING, (PauseState.PREPARING, PauseState.PAUSED, PauseState.DEEP)),
}


def judge_pause(a: Assessment, activity: Activity | None) -> Pause:
    """Decide the stage of the pause for a serverless cluster whose writer has paused.

    `activity` is a reason to keep running, such as a client connection. Unless it is None, the cluster resumes.
    """
    facts = a.facts
    written = facts.cluster.status.condition(PAUSE)
    states = [serverless.state for pod in facts.instance_pods if (serverless := read_serverless(pod))]
    if written.reason == PauseStep.RESUMING and PauseState.RESUMING in states:
        return Pause(PauseStep.RESUMING, written.message)
    if activity is not None:
        cause = "a client has connected" if activity.reason == "Sessions" else activity.message
        return Pause(PauseStep.RESUMING, f"the cluster resumes: {cause}")
    spec = facts.cluster.spec.serverless
    assert spec is not None  # its absence is an activity
    is_read = any(clone.reading for clone in facts.own_clones)
    if not written.is_true:
        if not all(state.holds_clients for state in states):
            return Pause(PauseStep.PAUSING, "the readers are pausing")
        if (backup := a.instances.backup) and backup.end_lsn < _require_writer(facts).lsn:
            return Pause(PauseStep.PAUSING, f"the backup lacks the last commits; see condition {READY}")
    elif PauseState.DEEP in states or (
        facts.now - timestamp(written.last_transition_time) >= spec.deep_after_s
        and not is_read
        and a.access.tls.authorities.successor is None  # its rollover needs an answer from every pod
    ):
        has_server = any(state is not PauseState.DEEP for state in states)
        message = "the storage nodes are stopped too, so a resume takes some seconds"
        return Pause(PauseStep.DEEP, message, needs_volume=is_read or has_server)
    return Pause(PauseStep.PAUSED, f"the cluster has had no session for {spec.pause_after_s} s")


def ask_instances(facts: Facts, step: PauseStep) -> Iterator[AskPause]:
    """Ask each serverless instance to pause or resume as `step` requires, unless it has already done so."""
    if step not in ORDERS:
        return
    wanted, earlier = ORDERS[step]
    for pod in facts.instance_pods:
        if (serverless := read_serverless(pod)) and serverless.state in earlier:
            order = PauseOrder(state=wanted, idle_since=serverless.idle_since, epoch=_require_writer(facts).epoch)
            yield AskPause(pod=pod, order=order)


def _require_writer(facts: Facts) -> PausedWriter:
    writer = read_paused_writer(facts)
    assert writer is not None
    return writer
