"""Decide whether other regions still need a cluster that is being deleted.

A deleted primary keeps running until each secondary has its whole log. Every region announces its own deletion to its
peers, so that a later deletion of the primary does not wait for that region.

Invariant: a secondary with a backup makes that announcement only once it has replicated the commits from before its
deletion, or all commits if the primary is being deleted too. Its backup may be the database's only backup.

See docs/design/operator.md#concurrent-operations.
"""

from collections.abc import Iterator
from typing import Final

from borealis_engine.contract.operations import Operation
from borealis_engine.contract.regions import GlobalConfig, RegionReport, RelayState, UnfitReason, read_unfit_reason

from borealis_operator.api.fields import timestamp
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.lifecycle.agenda import Agenda, Removed
from borealis_operator.plan.lifecycle.deletion import NOT_CAUGHT_UP, UNREPLICATED, describe_skip
from borealis_operator.plan.lifecycle.only_copy import find_only_copy, wants_backup

NOTICE_S: Final = 2.0  # for a gateway to send its report; the time of a condition is rounded down to a second
GATEWAY_TIMEOUT_S: Final = 10.0  # timeout for a gateway that does not apply the configuration
STARTING_S: Final = 60.0  # for a stopped secondary, whose storage nodes and gateway have to start first
SILENCE_S: Final = 90.0  # for the gateway of a secondary to reach its primary
CATCH_UP_S: Final = 900.0  # for a secondary to receive the commits from before its deletion


def choose_announcement(facts: Facts, known: GlobalConfig, agenda: Agenda) -> UnfitReason | None:
    """Return the reason that a stopping or deleted cluster gives other regions for being unable to become the primary.

    Return None if the cluster is neither being stopped nor deleted. The reason `DELETING` tells the primary region that
    its own deletion need not wait for this region to replicate its log.
    """
    if not agenda.is_requested(Operation.DELETE):
        stopping = UnfitReason.STOPPING if known.seeded else UnfitReason.NOT_SEEDED
        return stopping if agenda.is_requested(Operation.STOP) else None
    if not known.seeded:
        has_left_backup = known.rebuilds and wants_backup(facts)  # which lacks all commits since the rebuild
        is_needed = has_left_backup or not agenda.find_running(Operation.DELETE)
        return UnfitReason.NOT_SEEDED if is_needed else UnfitReason.DELETING
    if known.announced or not wants_backup(facts) or known.find_peer(known.mandate.primary) is None:
        return UnfitReason.DELETING
    return UnfitReason.DELETING if _has_caught_up(facts, known) else UnfitReason.FINAL_BACKUP


def _has_caught_up(facts: Facts, known: GlobalConfig) -> bool:
    if (seen := facts.gateway_status) is None:
        return False
    if primary := _find_deleted_primary(facts, known):
        return primary.drains and primary.tip.matches(seen.tip)
    return seen.at_stake_s is not None and seen.at_stake_s + NOTICE_S <= _measure_wait(facts)


def _find_deleted_primary(facts: Facts, known: GlobalConfig) -> RegionReport | None:
    """Return the primary region's last report if it says that its cluster is being deleted; otherwise None."""
    peer = facts.gateway_status.find_peer(known.mandate.primary) if facts.gateway_status else None
    return peer.report if peer and read_unfit_reason(peer.report) == UnfitReason.DELETING else None


def _measure_wait(facts: Facts) -> float:
    """Return the seconds that a cluster's deletion has waited for other regions since its instances stopped, or 0."""
    since = timestamp(facts.cluster.status.condition(UNREPLICATED).last_transition_time)
    return facts.now - (since or facts.now)


def departure_conditions(facts: Facts, agenda: Agenda) -> Iterator[Condition]:
    """Yield the ReplicationIncomplete condition, which holds up a deletion until other regions have the log.

    Once the condition is False it stays False, because the gateway that could check it again is then deleted.
    """
    before = facts.cluster.status.condition(UNREPLICATED)
    if not before and not facts.cluster.status.regions.peers:
        return
    wait = None if before.is_false else _judge(facts, agenda)
    if wait:
        yield wait
    elif facts.regions and read_unfit_reason(facts.regions) == UnfitReason.FINAL_BACKUP:
        message = (
            f"this region did not catch up with region {facts.regions.mandate.primary}, so its backup may lack that "
            "region's last commits. A deletion of that region waits until this one is removed from spec.global.peers; "
            "give it a spec.backup first to keep them"
        )
        yield condition(UNREPLICATED, False, NOT_CAUGHT_UP, message)
    else:
        yield condition(UNREPLICATED, False, "ReplicationComplete", "no other region needs this cluster")


def _judge(facts: Facts, agenda: Agenda) -> Condition | None:
    remedy = (
        "Start or repair that region. If it no longer exists, remove it from spec.global.peers; the commits that it "
        "lacked are then lost unless this region has a spec.backup, which you can still add. "
        f"To delete now and lose the commits that it lacks: {describe_skip(facts)}"
    )
    if lack := find_only_copy(facts, Removed.GATEWAY):
        return condition(UNREPLICATED, True, "SecondaryBehind", f"the deletion waits because {lack.message}. {remedy}")
    if agenda.find_running(Operation.REGION_SWITCHOVER) or (facts.regions and facts.regions.granting):
        message = f"the deletion waits for the other region of a switchover. {remedy}"
        return condition(UNREPLICATED, True, "SwitchingOver", message)
    if facts.regions and read_unfit_reason(facts.regions) == UnfitReason.FINAL_BACKUP:
        return _judge_catch_up(facts, facts.regions)
    return _judge_notice(facts)


def _judge_catch_up(facts: Facts, known: GlobalConfig) -> Condition | None:
    """Return ReplicationIncomplete=True while a secondary's deletion waits for the primary region's last commits.

    Return None once the wait is abandoned, which is safe because the primary's disks keep those commits. The wait has a
    time limit unless the primary is being deleted too.
    """
    primary = known.mandate.primary
    waited_s = _measure_wait(facts)
    is_leaving = primary in known.deleted_peers or _find_deleted_primary(facts, known)
    if (waited_s >= SILENCE_S and _cannot_catch_up(facts, primary)) or (waited_s >= CATCH_UP_S and not is_leaving):
        return None
    message = (
        f"the deletion waits for the last commits of region {primary}, which the backup of this region needs. "
        f"If that region no longer exists, remove it from spec.global.peers. To delete now without a final backup: "
        f"{describe_skip(facts)}"
    )
    return condition(UNREPLICATED, True, "CatchingUp", message)


def _cannot_catch_up(facts: Facts, primary: str) -> bool:
    """Return whether this secondary can get no more log from the primary region. False while its gateway starts.

    The secondary has diverged or is too far behind, or the primary has been unreachable for SILENCE_S seconds.
    """
    seen = facts.gateway_status
    if facts.gateway is None or seen is None or seen.asking or (peer := seen.find_peer(primary)) is None:
        return False
    silent_s = facts.now - facts.gateway.started if peer.silent_s is None else peer.silent_s
    return seen.state in (RelayState.DIVERGED, RelayState.OUTDATED) or (bool(peer.trouble) and silent_s >= SILENCE_S)


def _judge_notice(facts: Facts) -> Condition | None:
    known = facts.regions
    waited_s = _measure_wait(facts)
    is_sent = facts.is_gateway_current and known is not None and known.operation == Operation.DELETE
    starts = facts.follows and facts.cluster.spec.stopped
    noticed_s = min(waited_s, facts.now - known.announced) if known else waited_s
    is_due = noticed_s < (NOTICE_S if is_sent else GATEWAY_TIMEOUT_S) or (starts and waited_s < STARTING_S)
    if (facts.gateway or starts) and facts.sealed and is_due:
        return condition(UNREPLICATED, True, "NotifyingPeers", "the gateway announces the deletion to other regions")
    return None
