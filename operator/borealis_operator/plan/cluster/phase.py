"""Decide a cluster's phase (`status.status`, named as in RDS), and post the failover Events."""

from collections.abc import Iterator

from borealis_engine.contract.dbcluster.phases import OUTAGE_PHASES, PAUSE_PHASES, STOP_PHASES, Phase
from borealis_engine.contract.status import Role

from borealis_operator.api.backtrack import APPLYING
from borealis_operator.plan.actions import Action, Announce, Patch
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.cluster.encryption import is_locked_out
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.failover import Hold
from borealis_operator.plan.major_upgrade.request import is_switching


def name_outage(facts: Facts) -> str:
    """Return the phase to report while the cluster has no writer, depending on the cause."""
    if is_locked_out(facts, already=facts.cluster.status.phase == Phase.INACCESSIBLE):
        return Phase.INACCESSIBLE
    if any(each.is_open and each.phase == APPLYING for each in facts.backtracks):
        return Phase.BACKTRACKING
    return Phase.UPGRADING if is_switching(facts) else Phase.FAILING_OVER


def decide_phase(
    before: str, epoch: int, writer: Pod | None, *, database_set: bool, outage: str = Phase.FAILING_OVER
) -> str:
    """Return the phase (`status.status`) of a cluster that is not being deleted.

    `before` is the stored phase, and `epoch` is the last known writer's epoch, or 0 if there never was a writer. During
    an outage or a start, a writer whose pod is terminating does not make the cluster available, since it is about to
    stop.

    `database_set` means that the writer has applied the desired roles, databases and extensions, which a new cluster
    needs to become available. `outage` is the phase to report if the cluster has lost its writer.
    """
    status = writer.instance_status if writer else None
    leaving = writer is not None and writer.terminating and before in (*OUTAGE_PHASES, *STOP_PHASES)
    ready = status is not None and status.ready and not leaving
    if before in ("", Phase.CREATING):
        return Phase.AVAILABLE if ready and database_set else Phase.CREATING
    if before in STOP_PHASES and outage != Phase.INACCESSIBLE:
        return Phase.AVAILABLE if ready else Phase.STARTING
    if before in PAUSE_PHASES and outage != Phase.INACCESSIBLE:  # the paused writer is lost, or has resumed
        return Phase.AVAILABLE if ready else Phase.RESUMING
    if ready:
        return Phase.AVAILABLE
    return outage if epoch else Phase.CREATING


def decide_secondary_phase(facts: Facts, outage: str) -> str:
    """Return the phase of a secondary: available once it has a reader, and creating again during a rebuild."""
    before = facts.cluster.status.phase
    if facts.awaits_seed:
        return Phase.CREATING
    if any(pod.serves(Role.READER) and not pod.terminating for pod in facts.instance_pods):
        return Phase.AVAILABLE
    if outage == Phase.INACCESSIBLE:
        return outage
    if before in STOP_PHASES:
        return Phase.STARTING
    return Phase.CREATING if before in ("", Phase.CREATING) else Phase.AVAILABLE


def begin_failover(a: Assessment) -> Iterator[Action]:
    """Post FailoverStarted and change the phase. This happens once, while the stored phase is still available."""
    before = a.facts.cluster.status
    succession = a.instances.succession
    if before.phase != Phase.AVAILABLE or (isinstance(succession, Hold) and not succession.lost):
        return
    lost = f"{before.writer or 'the writer'} of epoch {before.epoch} is gone"
    # The key's condition has an event of its own, and so have an upgrade and a region that becomes the primary
    if (outage := name_outage(a.facts)) not in (Phase.INACCESSIBLE, Phase.UPGRADING) and not before.is_secondary:
        yield Announce(reason="FailoverStarted", message=f"{lost}; {a.instances.vacancy}", warning=True)
    yield Patch(kind="DBCluster", name=a.facts.cluster.name, body={"status": {"status": outage}}, status=True)


def failover_events(a: Assessment) -> Iterator[Announce]:
    """Post an Event for the first writer, for a new writer, or for a failover that was cancelled."""
    before = a.facts.cluster.status
    writer = a.facts.writer
    status = writer.instance_status if writer else None
    if writer is None or status is None or not status.ready:
        return
    message = f"{writer.name} writes in epoch {status.epoch}"
    if before.epoch == 0:
        yield Announce(reason="WriterElected", message=message)
    elif before.phase in PAUSE_PHASES or (status.epoch > before.epoch and status.promoted and status.promoted.resumed):
        yield Announce(reason="ClusterResumed", message=message)
    elif before.phase in STOP_PHASES and not writer.terminating:
        yield Announce(reason="ClusterStarted", message=message)
    elif status.epoch > before.epoch:
        yield Announce(reason="FailoverCompleted", message=f"{message}, after epoch {before.epoch}")
    elif before.phase in OUTAGE_PHASES and not writer.terminating:
        yield Announce(reason="FailoverCancelled", message=f"{writer.name} still writes in epoch {status.epoch}")
