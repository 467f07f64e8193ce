"""Ask the writer to resynchronize the replicas from its own files, if their replay has stopped or diverged.

This is a repair, so it does not wait for other operations. The exception is a running Backtrack, because both start a
new branch of the log. The writer decides when to start, and ignores replicas on an abandoned branch
(docs/design/instances.md#resynchronization).
"""

from collections.abc import Iterator

from borealis_engine.contract.status import ResyncRequest, Role
from borealis_engine.contract.versions import Level

from borealis_operator.api.backtrack import APPLYING
from borealis_operator.plan.actions import Action, Announce, AskResync, InOrder
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.lifecycle.stranded import find_stranded_position


def find_resync(facts: Facts) -> AskResync | None:
    """Return the resynchronization request for the writer; None if it is not needed or no writer supports it."""
    writer = facts.writer
    reachable = {pod.name for pod in facts.pods if pod.answers}
    replicas = [
        status for name, status in facts.replicas.items() if name in reachable
    ]  # others may be of an old branch
    is_stranded = find_stranded_position(facts) is not None
    positions = [each.replay_lsn for each in replicas if each.differing or (is_stranded and each.stranded)]
    is_branching = any(each.phase == APPLYING for each in facts.open_backtracks)
    if not positions or is_branching or writer is None or not writer.serves(Role.WRITER):
        return None
    is_able = writer.instance_status is not None and writer.instance_status.protocol >= Level.RECOVERY
    return AskResync(pod=writer, request=ResyncRequest(lsn=max(positions))) if is_able else None


def resync_steps(facts: Facts) -> Iterator[Action]:
    """Ask the writer to repair diverged or stuck replicas from its own files, until it acknowledges the request.

    This must run after the readers have been forbidden to start an election, so that none takes over meanwhile.
    """
    ask = find_resync(facts)
    if ask is not None and ask.pod.instance_status is not None and ask.pod.instance_status.resync is None:
        message = f"{ask.pod.name} is asked to resynchronize the replicas from its own files; clients see a failover"
        yield InOrder(parts=(ask, Announce(reason="ResyncRequested", message=message, warning=True)))
