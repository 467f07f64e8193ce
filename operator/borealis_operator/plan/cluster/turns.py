"""Assign each instance its turn: whether, and in what order, it may start an election by itself.

Invariant: turns are assigned only while a writer is serving. They are revoked before the operator deliberately leaves a
cluster without a writer.

A turn also confirms to a former writer that the writer endpoint has moved, so that it may admit clients as a reader.

See docs/design/commit-and-failover.md#without-the-operator.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from borealis_engine.contract.dbcluster.phases import Phase
from borealis_engine.contract.status import Role, Turn

from borealis_operator.plan.access.endpoints import is_in_writer_endpoint
from borealis_operator.plan.actions import SetTurns
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.cluster.phase import name_outage
from borealis_operator.plan.cluster.resync import find_resync
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.writer_losses import list_losses
from borealis_operator.plan.lifecycle.readers import is_sound_candidate


def turn_steps(a: Assessment) -> Iterator[SetTurns]:
    """Tell each instance whether, and in what order, it may start a failover election without the operator.

    The order stays during a failover. These steps must run before a backtrack or resynchronization, which stop the
    writer on purpose, so that no reader takes over then.
    """
    facts = a.facts
    if name_outage(facts) != Phase.FAILING_OVER or facts.open_backtracks or facts.is_secondary or find_resync(facts):
        yield from revoke_turns(facts)
    elif facts.writer is not None and facts.writer.serves(Role.WRITER):
        yield from _send(facts, _order(a))
    else:
        kept = {pod.name: it.turn for pod in facts.instance_pods if (it := pod.instance_status) and it.turn}
        yield from _send(facts, kept)


def revoke_turns(facts: Facts) -> Iterator[SetTurns]:
    """Forbid every instance to start an election without the operator."""
    return _send(facts, {})


def _order(a: Assessment) -> dict[str, Turn]:
    """Return each pod's position in the order in which instances start a failover election without the operator.

    A recently lost writer comes first, because the next loss would be the second one. The writer comes last. It needs a
    position too, because it returns as a reader if its server or container exits.
    """
    facts = a.facts
    tiers = {instance.name: instance.tier for instance in facts.instances if not instance.deleting}
    lost = {loss.pod for loss in list_losses(facts)}

    def rank_pod(p: Pod) -> tuple[int, ...]:
        is_due = p.name in a.instances.due
        return p is facts.writer, not is_sound_candidate(p), p.name not in lost, is_due, tiers[p.instance]

    ranked = sorted(
        (rank_pod(p), p.instance, p.name)
        for p in facts.instance_pods
        if p.instance_status and p.instance_status.turn and not p.terminating and p.instance in tiers
    )
    last = {rank: place for place, (rank, _, _) in enumerate(ranked)}
    return {
        name: Turn(allowed=True, tier=tiers[instance], place=place, last_of_tier=last[rank], places=len(ranked))
        for place, (rank, instance, name) in enumerate(ranked)
    }


def _send(facts: Facts, turns: Mapping[str, Turn]) -> Iterator[SetTurns]:
    """Send each instance its position in the order of failover candidates, if that has changed.

    Agents of the previous release are skipped, because they do not support the request.
    """
    wanted = ((pod, _confirm_move(facts, pod, turns.get(pod.name, Turn()))) for pod in facts.instance_pods)
    late = tuple((pod, turn) for pod, turn in wanted if (it := pod.instance_status) and it.turn not in (None, turn))
    if late:
        yield SetTurns(turns=late)


def _confirm_move(facts: Facts, pod: Pod, turn: Turn) -> Turn:
    """Return the turn with a former writer's confirmation. A write of this pass does not count, since it may fail."""
    former = pod.instance_status.former_epoch if pod.instance_status else 0
    return replace(turn, endpoint_moved=0 if is_in_writer_endpoint(facts, pod) else former)
