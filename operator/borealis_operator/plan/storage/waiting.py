"""Track how long the operator has waited for each unhealthy storage node to recover.

A member is replaced when its wait time reaches `spec.storage.replacementDelay`. The times are kept in memory, and
coarsely in `status.storageNodes`, from which a restarted operator continues.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from borealis_engine.contract.status import StorageState
from borealis_engine.contract.volume import MemberId, majority

from borealis_operator.api.adoption import Stage
from borealis_operator.plan.facts import Facts, Memory, Waited
from borealis_operator.plan.storage.member_health import Fate, MemberHealth, shared_cause

PAYBACK: Final = 10  # seconds subtracted from a member's slow time for each second in which it is on time


def count_waits(
    members: Sequence[MemberHealth],
    others: Sequence[MemberHealth],
    memory: Memory,
    *,
    heard: int,
    delay: float,
    writer_heard: bool,
) -> dict[MemberId, Waited]:
    """Return how long each storage node has been unavailable or slow, by advancing the times in `memory`.

    `others` are the joining node and the page nodes. `heard` is the number of reachable members, `writer_heard` says
    whether the writer is reachable, and `delay` is the replacement delay in seconds. Time accumulates only while four
    other members are reachable, so that an isolated or starved operator does not conclude that nodes are lost. The time
    is frozen for a node that is starting or catching up, and for a slow node while the writer, which alone detects
    slowness, is unreachable.
    """
    waits = {}
    six = {health.member.id for health in members}
    for health in (*members, *others):
        heard_beside = heard - (1 if health.status and health.member.id in six else 0)
        counts = (
            health.fate is Fate.UNHEALTHY
            and heard_beside >= majority(len(members))
            and not shared_cause(health, members)
        )
        before = memory.waited.get(health.member.id, Waited())
        elapsed = memory.elapsed if counts else 0.0
        slow = before.slow_s
        if health.good and health.fate is Fate.UNHEALTHY:
            slow += elapsed
        elif health.good and health.fate is Fate.GOOD and writer_heard:
            slow = max(slow - PAYBACK * memory.elapsed, 0.0)
        waits[health.member.id] = Waited(
            away_s=0.0 if health.good else before.away_s + elapsed,
            slow_s=min(slow, 2 * delay),  # capped, so that a recovered member gets back to zero soon
        )
    return waits


def recall_waits(facts: Facts) -> Memory:
    """Return how long each storage node has been unhealthy, which decides when it is replaced.

    After the storage nodes' PVCs were restored from copies, such as disk snapshots, the times stay at zero until a
    writer is elected, so that no node is replaced. The exception is when so many nodes with outdated disks are kept
    down that only replacements can restore the write quorum.
    """
    adoption = facts.cluster.adoption
    is_restoring = adoption is not None and adoption.stage is not Stage.DONE
    if is_restoring and facts.member_count - len(facts.cluster.held_members) >= facts.write_quorum:
        return Memory()
    return facts.memory


def read_waits(status: Mapping[str, Any]) -> dict[MemberId, Waited]:
    """Read how long each storage node has been unhealthy from `status.storageNodes`, after an operator restart."""
    found = {}
    for entry in status.get("storageNodes") or ():
        if entry.get("id") and entry.get("waitedSeconds"):
            good = entry.get("state") in (StorageState.CURRENT.value, StorageState.EMPTY.value)
            seconds = float(entry["waitedSeconds"])
            found[MemberId(str(entry["id"]))] = Waited(slow_s=seconds) if good else Waited(away_s=seconds)
    return found
