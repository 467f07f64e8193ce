"""A global database's status as one region sees it. The fields, in camel case, are the JSON of `global status`.

Replication lag changes too fast to be kept in the DBCluster's status, so it is read from the region's gateway pod if
that is reachable. None means that a value is unknown.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Final

from borealis_engine.contract.dbcluster.conditions import ConditionType
from borealis_engine.contract.dbcluster.phases import SHUTDOWN_PHASES, Phase
from borealis_engine.contract.dbcluster.regions import RegionRole
from borealis_engine.contract.regions import GatewayStatus, RelayState

from borealis_manage.errors import CommandError
from borealis_manage.operations import clusters, pods, problems
from borealis_manage.operations.regions.members import Member

UNREACHABLE: Final = "unreachable"
WITHOUT_GATEWAY: Final = (*SHUTDOWN_PHASES, Phase.DELETING)  # then nothing is known of the peers
NOT_DIVERGED: Final = (RelayState.FOLLOWING, RelayState.DISCONNECTED)  # its log may be a prefix of the primary's
# `Reconciled` names a wrong field, and the last three say why this region could not write
CONDITIONS: Final = (
    ConditionType.GLOBAL_ROLE,
    ConditionType.GLOBAL_REPLICATION,
    ConditionType.RECONCILED,
    ConditionType.READY,
    ConditionType.STORAGE_SPACE,
    ConditionType.TASKS_RUNNING,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class RegionSummary:
    """The role, state and lag of one region, as seen by the queried region."""

    region: str
    role: str  # `primary` or `secondary`
    state: str  # as in status.global.state, or `unreachable`, or one of WITHOUT_GATEWAY
    lag_seconds: float | None = None  # behind the primary. A secondary knows only its own
    lag_bytes: int | None = None
    message: str = ""  # its progress, or why it is unreachable


@dataclass(frozen=True, slots=True, kw_only=True)
class Standing:
    """The status of a global database as seen from one region, which `borealis global status` shows."""

    name: str
    namespace: str
    status: str  # of the DBCluster, as `borealis list` shows it
    region: str
    role: str
    primary: str
    term: int
    switching_to: str
    state: str
    lag_seconds: float | None  # of a secondary; of a primary, that of its nearest secondary
    lag_bytes: int | None
    at_stake_seconds: float | None  # of commits that a failover may lose now: to this secondary, or to the nearest
    max_rpo: str
    fresh: bool  # the figures are the gateway's. Otherwise they are from the status, and up to a minute old
    regions: tuple[RegionSummary, ...]  # this one first
    ahead: tuple[str, ...]  # other secondaries that have more of a lost primary's log than this one, the fullest first
    findings: tuple[str, ...]

    @property
    def hears_primary(self) -> bool:
        """Whether the primary's gateway answers this region."""
        return any(each.region == self.primary and each.state not in ("", UNREACHABLE) for each in self.regions)


def read_gateway(member: Member) -> GatewayStatus | None:
    """Return the present status of a region's gateway; None if it has none, or the user cannot reach it."""
    if not (name := member.known.gateway):
        return None
    pod = {"metadata": {"namespace": member.client.namespace, "name": name}}
    try:
        return GatewayStatus.from_json("".join(pods.read_probe(member.client, pod, "/global")))
    except CommandError, ValueError, TypeError:  # the last two: an answer of another release
        return None


def assess(member: Member, gateway: GatewayStatus | None, now: datetime) -> Standing:
    """Compute a region's replication status from its DBCluster, and from its gateway's status if available."""
    leads = member.primary == member.region
    peers = list(_summarize_peers(member, gateway))
    state = gateway.state.value if gateway else member.known.state
    phase = clusters.phase_of(member.cluster)
    if gateway is None and phase in WITHOUT_GATEWAY and not member.known.gateway:
        state = phase
        peers = [RegionSummary(region=each.region, role=each.role, state="") for each in peers]
    own = RegionSummary(region=member.region, role=_name_role(member, member.region), state=state)
    if leads:
        nearest = min((each for each in peers if each.lag_seconds is not None), key=_lag_of, default=own)
        at_stake = nearest.lag_seconds
    else:
        own, at_stake = _measure_secondary(own, member, gateway, now)
        nearest = own
    return Standing(
        name=member.name,
        namespace=member.client.namespace,
        status=phase,
        region=member.region,
        role=member.known.role or own.role,
        primary=member.primary,
        term=member.term,
        switching_to=member.known.switching_to,
        state=state,
        lag_seconds=nearest.lag_seconds,
        lag_bytes=nearest.lag_bytes,
        at_stake_seconds=at_stake,
        max_rpo=member.asked.get("maxRpo", ""),
        fresh=gateway is not None,
        regions=(own, *peers),
        ahead=_list_ahead(member, gateway) if gateway and not leads else (),
        findings=tuple(each.message for each in problems.list_abnormal(member.cluster) if each.type in CONDITIONS),
    )


def _list_ahead(member: Member, gateway: GatewayStatus) -> tuple[str, ...]:
    """Return the other secondaries that have received more log than this one, the most advanced first.

    The result is empty while the primary is reachable, because the secondaries' order then changes constantly.
    """
    heard = [peer.report for peer in gateway.peers if peer.report and not peer.trouble]
    if any(each.region == member.primary for each in heard):
        return ()
    copies = (each for each in heard if each.mandate.primary == member.primary and each.state in NOT_DIVERGED)
    fullest = sorted(copies, key=lambda each: each.tip.end, reverse=True)
    return tuple(each.region for each in fullest if each.tip.end > gateway.tip.end)


def _lag_of(region: RegionSummary) -> float:
    return region.lag_seconds or 0.0


def _name_role(member: Member, region: str) -> str:
    return RegionRole.PRIMARY if region == member.primary else RegionRole.SECONDARY


def _measure_secondary(
    own: RegionSummary, member: Member, gateway: GatewayStatus | None, now: datetime
) -> tuple[RegionSummary, float | None]:
    """Return a secondary region's summary, `own`, with its replication lag added, and the potential data loss.

    The loss is the number of seconds of commits that a failover to this region could lose, or None if it is unknown.
    """
    own = replace(own, message=gateway.message if gateway else "")
    if gateway and gateway.at_stake_s is not None:
        return replace(own, lag_seconds=gateway.lag_s, lag_bytes=gateway.lag_bytes), gateway.at_stake_s
    last = member.status.replication
    own = replace(own, lag_seconds=last.lag_seconds, lag_bytes=last.lag_bytes)
    if own.lag_seconds is None or not last.last_contact:
        return own, None
    return own, own.lag_seconds + max(0.0, (now - datetime.fromisoformat(last.last_contact)).total_seconds())


def _summarize_peers(member: Member, gateway: GatewayStatus | None) -> Iterator[RegionSummary]:
    status = member.status
    for region in member.peers:
        said = status.regions.find_peer(region)
        lag = status.replication.find_peer(region)
        state = said.state
        message = said.message
        seconds, size = (None, None) if state == UNREACHABLE else (lag.lag_seconds, lag.lag_bytes)
        if peer := gateway and gateway.find_peer(region):
            state = peer.report.state.value if peer.report and not peer.trouble else UNREACHABLE
            message = peer.trouble
            seconds = peer.lag_s
            size = peer.lag_bytes
        summary = RegionSummary(region=region, role=_name_role(member, region), state=state, message=message)
        yield replace(summary, lag_seconds=seconds, lag_bytes=size) if member.primary == member.region else summary
