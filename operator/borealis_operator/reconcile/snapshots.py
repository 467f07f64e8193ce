"""Take Snapshots at the end of a pass, with statuses that are asked for then and there.

What the streams reported before a Snapshot appeared may be older than the last acknowledged commit. Only an answer to a
question that was asked afterwards is not.
"""

import asyncio
import logging
from typing import Final

from borealis_engine.contract.status import InstanceStatus, StorageStatus

from borealis_operator.api.errors import AgentError
from borealis_operator.execute.executor import Executor
from borealis_operator.observe.port import Agents
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.snapshots.taking import due_snapshots, lacks_pins, snapshot_steps

log = logging.getLogger(__name__)

WAITING_S: Final = 1.0
GOING_ON_S: Final = 0.1


async def take_snapshots(executor: Executor, facts: Facts) -> float | None:
    """Go on with the Snapshots that wait to be taken; return when to look at them again, None if none waits.

    A Snapshot takes a few passes, which follow each other at once.
    """
    due = due_snapshots(facts.snapshots)
    if not due:
        return None
    steps = [*snapshot_steps(facts, *await _ask_statuses(executor.agents, facts))]
    await executor.execute(facts.cluster.reference, steps, now=facts.now)
    return GOING_ON_S if steps or lacks_pins(facts) else WAITING_S


async def _ask_statuses(agents: Agents, facts: Facts) -> tuple[InstanceStatus | None, list[StorageStatus]]:
    """Ask the writer and the members at once, now."""
    config = facts.volume.config if facts.volume else None
    replaces = config.joining.replaces if config and config.joining else None
    # The member that is being replaced may be none any more by the time that it answers.
    replaced = {m.name for m in config.members if m.id == replaces} if config else set()
    pods = [*([facts.leader] if facts.leader else []), *(p for p in facts.member_pods if p.name not in replaced)]
    answers = await asyncio.gather(*(_ask_status(agents, pod.uid) for pod in pods))
    writer = next((a for a in answers if isinstance(a, InstanceStatus)), None)
    return writer, [a for a in answers if isinstance(a, StorageStatus)]


async def _ask_status(agents: Agents, uid: str) -> InstanceStatus | StorageStatus | None:
    try:
        return await agents.read_status(uid)
    except AgentError as error:
        log.info("status of pod %s: %s", uid, error)
        return None
