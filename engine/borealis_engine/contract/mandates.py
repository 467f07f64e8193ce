"""Decides when the mandate, the authorization to write, moves between regions.

The functions are pure, and each operator calls them for its own cluster.

Invariant: except in a failover, a region receives the mandate only from the current primary, and only once it has the
primary's whole log, whose end an election has fixed. Each request is applied once, so an old manifest changes nothing.

See docs/design/regions.md#regions.
"""

from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final

from borealis_engine.contract.regions import (
    GatewayStatus,
    GlobalConfig,
    Handover,
    Mandate,
    RelayState,
    UnfitReason,
    read_unfit_reason,
)

NEAR_S: Final = 5.0  # maximum lag of the target when a switchover begins, since commits wait until it catches up
HANDOVER_S: Final = 30.0  # after this timeout, the primary abandons a switchover and resumes writing
LEAVING: Final = (UnfitReason.STOPPING, UnfitReason.DELETING, UnfitReason.FINAL_BACKUP)
EMPTY: Final = "this cluster has no copy of the database yet"


@dataclass(frozen=True, slots=True, kw_only=True)
class MoveRequest:
    """The primary region and term requested in `spec.global`."""

    primary: str
    term: int
    allows_loss: bool = False


class MoveKind(StrEnum):
    """The steps of a switchover or failover between regions. Each value is the reason of a Kubernetes event."""

    ADOPTED = "PrimaryRegionChanged"
    BEGUN = "GlobalSwitchoverStarted"
    GRANTED = "GlobalSwitchoverCompleted"
    TAKEN_BACK = "GlobalSwitchoverCancelled"
    ABANDONED = "GlobalSwitchoverAbandoned"
    FAILED_OVER = "GlobalFailover"
    REFUSED = "GlobalFailoverRefused"
    CONFIRMED = "PrimaryRegionConfirmed"


@dataclass(frozen=True, slots=True, kw_only=True)
class Move:
    """One step of a switchover or failover between regions, with the global configuration that results from it."""

    kind: MoveKind
    config: GlobalConfig
    message: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Stay:
    """A decision to take no step towards a switchover or failover between regions for now."""

    waits_for: str = ""  # why a request is not carried out yet; empty if none is pending


def find_highest_mandate(known: GlobalConfig, seen: GatewayStatus | None) -> Mandate:
    """Return the highest-ranking mandate (authorization to write) known to this cluster or reported by a peer."""
    heard = [peer.report.mandate for peer in seen.peers if peer.report] if seen else []
    return max([known.mandate, *heard], key=lambda mandate: mandate.rank)


def decide_move(
    known: GlobalConfig, request: MoveRequest | None, seen: GatewayStatus | None, *, generation: int, now: float
) -> Move | Stay:
    """Return the next step of a switchover or failover between regions.

    `seen` is the status of the cluster's own gateway, and `generation` is that of the current volume configuration.
    """
    highest = find_highest_mandate(known, seen)
    handled_term = max(known.heeded, known.mandate.term)
    if highest.rank > known.mandate.rank:
        # A failover may have a lower term than the mandate that it outranks. Requests up to the outranked term must
        # still count as handled
        config = replace(known, mandate=highest, heeded=handled_term, handover=None)
        message = f"region {highest.primary} is the primary in term {highest.term}"
        return Move(kind=MoveKind.ADOPTED, config=config, message=message)
    is_new = request is not None and request.term > handled_term
    if known.mandate.primary != known.region:
        return _decide_failover(known, request) if request and is_new else Stay()
    if not known.seeded:
        return Stay(waits_for=EMPTY)
    if request and is_new:
        step = _handle_request(known, request, seen, generation=generation, now=now)
        if isinstance(step, Move) or known.handover is None:
            return step
        return _give_up(known, MoveKind.TAKEN_BACK, f"term {request.term} asks for another region")
    return _decide_grant(known, known.handover, seen, now) if known.handover else Stay()


def _decide_failover(known: GlobalConfig, request: MoveRequest) -> Move | Stay:
    is_forced = request.allows_loss and request.primary == known.region
    if not known.seeded:
        if is_forced:  # if the request stayed pending, it would later depose the primary that seeds this cluster
            message = f"{EMPTY}, so it does not take over in term {request.term}: ask again with a higher term"
            return Move(kind=MoveKind.REFUSED, config=replace(known, heeded=request.term), message=message)
        return Stay(waits_for=EMPTY)
    if not is_forced:
        return Stay(waits_for=f"region {known.mandate.primary} has to hand over, which its own spec.global asks for")
    mandate = Mandate(failovers=known.mandate.failovers + 1, term=request.term, primary=known.region)
    message = f"region {known.region} takes over from {known.mandate.primary} in term {request.term}, without waiting"
    return Move(kind=MoveKind.FAILED_OVER, config=replace(known, mandate=mandate, heeded=request.term), message=message)


def _handle_request(
    known: GlobalConfig, request: MoveRequest, seen: GatewayStatus | None, *, generation: int, now: float
) -> Move | Stay:
    """Decide how the current primary region responds to a new choice of primary in `spec.global`.

    If the request names this region, any switchover in progress is abandoned. If it names another region, a switchover
    begins, unless something blocks it.

    `known` is the stored global configuration, `seen` the status of this region's gateway, and `generation` that of the
    current volume configuration.
    """
    heeded = replace(known, heeded=request.term)
    if request.primary == known.region:
        return _give_up(heeded, MoveKind.TAKEN_BACK if known.handover else MoveKind.CONFIRMED, "spec.global says so")
    if blocker := find_blocker(known, request.primary, seen):
        return Stay(waits_for=blocker)
    first = known.handover.generation if known.handover else generation + 1
    config = replace(heeded, handover=Handover(to=request.primary, generation=first, since=now))
    message = f"the writer stops, so that region {request.primary} can take over in term {request.term}"
    return Move(kind=MoveKind.BEGUN, config=config, message=message)


def find_blocker(known: GlobalConfig, target: str, seen: GatewayStatus | None) -> str:
    """Return why a switchover to `target` would block commits for too long; empty if it may begin."""
    if known.find_peer(target) is None:
        return f"spec.global.peers has no region {target}"
    peer = seen.find_peer(target) if seen else None
    if peer is None or peer.report is None or peer.trouble:
        return f"region {target} is unreachable" + (f": {peer.trouble}" if peer and peer.trouble else "")
    if peer.report.state is not RelayState.FOLLOWING or peer.report.mandate.rank != known.mandate.rank:
        return f"region {target} does not follow yet: it is {peer.report.state.value}"
    if seen is not None and peer.report.tip.end > seen.tip.end:  # after a failover, until the new writer has begun
        return f"region {target} has log that this one lacks"
    is_near = peer.lag_s is not None and peer.lag_s < NEAR_S
    return peer.unfit or ("" if is_near else f"region {target} lags {NEAR_S:g} s or more")


def has_whole_log(region: str, handover: Handover | None, seen: GatewayStatus | None) -> bool:
    """Return whether the peer `region` has replicated this region's entire log, so that it can take over losslessly.

    The local gateway must have been elected leader of the volume since this region began to stop its writes
    (`handover`), which proves that no writer can extend the log. The peer must then report the same end of the log.
    `seen` is the local gateway's status.
    """
    if handover is None or seen is None or seen.elected_under < handover.generation:
        return False
    peer = seen.find_peer(region)
    report = peer.report if peer else None
    return report is not None and report.state is RelayState.FOLLOWING and report.tip.matches(seen.tip)


def _decide_grant(known: GlobalConfig, handover: Handover, seen: GatewayStatus | None, now: float) -> Move | Stay:
    """Decide whether a region switchover can complete by making the target region the primary.

    It can once no writer can extend this region's log, and the target has replicated all of that log.
    """
    peer = seen.find_peer(handover.to) if seen else None
    is_fixed = seen is not None and seen.elected_under >= handover.generation
    if peer and peer.unfit and read_unfit_reason(peer.report) in LEAVING:
        return _give_up(known, MoveKind.ABANDONED, peer.unfit)
    # An unreachable region might never write
    if peer and not peer.trouble and not peer.unfit and has_whole_log(handover.to, handover, seen):
        mandate = replace(known.mandate, term=known.heeded, primary=handover.to)
        message = f"region {handover.to} has all of the log, and is the primary in term {mandate.term}"
        return Move(kind=MoveKind.GRANTED, config=replace(known, mandate=mandate, handover=None), message=message)
    if not is_fixed:
        delay_reason = "the gateway has not ended the log"
    elif peer and peer.unfit:
        delay_reason = peer.unfit
    elif peer and peer.trouble:
        delay_reason = f"region {handover.to} is unreachable"
    else:
        delay_reason = f"region {handover.to} lacks the end of the log"
    if now - handover.since > HANDOVER_S:
        why = f"after {HANDOVER_S:g} s {delay_reason}; ask again with a higher term"
        return _give_up(known, MoveKind.ABANDONED, why)
    return Stay(waits_for=delay_reason)


def _give_up(known: GlobalConfig, kind: MoveKind, why: str) -> Move:
    config = replace(known, mandate=replace(known.mandate, term=known.heeded), handover=None)
    return Move(kind=kind, config=config, message=f"region {known.region} is the primary in term {known.heeded}: {why}")
