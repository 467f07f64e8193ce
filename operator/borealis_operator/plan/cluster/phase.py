"""Decide the phase of a cluster (`status.status`, in the words of RDS), and announce failovers."""

from collections.abc import Iterator
from typing import Final

from borealis_engine.contract.encryption import INACCESSIBLE
from borealis_engine.contract.status import Role

from borealis_operator.api.backtrack import APPLYING
from borealis_operator.api.names import AUTO_PAUSE, CREATING, PAUSES, RESUMING, STARTING
from borealis_operator.plan.actions import Action, Announce, Patch
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.cluster.encryption import is_locked_out
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.failover import Hold
from borealis_operator.plan.major_upgrade.request import is_switching

AVAILABLE: Final = "available"
FAILING_OVER: Final = "failing-over"
BACKTRACKING: Final = "backtracking"
UPGRADING: Final = "upgrading"
OUTAGES: Final = (FAILING_OVER, BACKTRACKING, UPGRADING, INACCESSIBLE)


def name_outage(facts: Facts) -> str:
    """Return the phase that the cluster has between two writers."""
    if is_locked_out(facts, already=facts.cluster.status.phase == INACCESSIBLE):
        return INACCESSIBLE
    if any(each.is_open and each.phase == APPLYING for each in facts.backtracks):
        return BACKTRACKING
    return UPGRADING if is_switching(facts) else FAILING_OVER


def decide_phase(before: str, epoch: int, writer: Pod | None, *, database_set: bool, outage: str = FAILING_OVER) -> str:
    """Return the phase of a cluster that is not being deleted; `epoch` is that of the last writer known, 0 for none.

    A writer whose pod is about to end in a switchover does not make the cluster available again.
    """
    status = writer.instance_status if writer else None
    leaving = writer is not None and writer.terminating and before in (*OUTAGES, *PAUSES)
    ready = status is not None and status.ready and not leaving
    if before in ("", CREATING):
        return AVAILABLE if ready and database_set else CREATING
    if before in PAUSES and outage != INACCESSIBLE:
        return AVAILABLE if ready else STARTING
    if before in AUTO_PAUSE and outage != INACCESSIBLE:  # the paused writer is lost, or has resumed
        return AVAILABLE if ready else RESUMING
    return AVAILABLE if ready else outage if epoch else CREATING


def decide_secondary_phase(facts: Facts, outage: str) -> str:
    """Return the phase of a secondary, which is available from its first reader on. A rebuild creates it again."""
    before = facts.cluster.status.phase
    if facts.awaits_seed:
        return CREATING
    if any(pod.serves(Role.READER) and not pod.terminating for pod in facts.instance_pods):
        return AVAILABLE
    if outage == INACCESSIBLE:
        return outage
    return STARTING if before in PAUSES else CREATING if before in ("", CREATING) else AVAILABLE


def begin_failover(a: Assessment) -> Iterator[Action]:
    """Announce a failover once, while the written status still says that the cluster is available."""
    before, succession = a.facts.cluster.status, a.instances.succession
    if before.phase != AVAILABLE or (isinstance(succession, Hold) and not succession.lost):
        return
    lost = f"{before.writer or 'the writer'} of epoch {before.epoch} is gone"
    # The key's condition has an event of its own, and so have an upgrade and a region that becomes the primary
    if (outage := name_outage(a.facts)) not in (INACCESSIBLE, UPGRADING) and not before.is_secondary:
        yield Announce(reason="FailoverStarted", message=f"{lost}; {a.instances.vacancy}", warning=True)
    yield Patch(kind="DBCluster", name=a.facts.cluster.name, body={"status": {"status": outage}}, status=True)


def failover_events(a: Assessment) -> Iterator[Announce]:
    """Announce the first writer, a new writer, or that the old one writes on after all."""
    before, writer = a.facts.cluster.status, a.facts.writer
    status = writer.instance_status if writer else None
    if writer is None or status is None or not status.ready:
        return
    message = f"{writer.name} writes in epoch {status.epoch}"
    if before.epoch == 0:
        yield Announce(reason="WriterElected", message=message)
    elif before.phase in AUTO_PAUSE or (status.epoch > before.epoch and status.promoted and status.promoted.resumed):
        yield Announce(reason="ClusterResumed", message=message)
    elif before.phase in PAUSES and not writer.terminating:
        yield Announce(reason="ClusterStarted", message=message)
    elif status.epoch > before.epoch:
        yield Announce(reason="FailoverCompleted", message=f"{message}, after epoch {before.epoch}")
    elif before.phase in OUTAGES and not writer.terminating:
        yield Announce(reason="FailoverCancelled", message=f"{writer.name} still writes in epoch {status.epoch}")
