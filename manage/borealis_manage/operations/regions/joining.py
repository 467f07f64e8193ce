"""Adds a secondary region. `plan_join` validates the request without changing anything; `join` is safe to repeat.

The primary is updated last, so it never retains log for a secondary whose creation was interrupted.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from http import HTTPStatus
from itertools import chain, count
from typing import Any, Final

from borealis_engine.contract.dbcluster.conditions import ConditionType
from borealis_engine.contract.dbcluster.regions import GlobalState
from borealis_engine.contract.regions import MAX_SECONDARIES, REGION, GatewayStatus, RelayState, is_address

from borealis_manage.errors import (
    AlreadyExists,
    InvalidArgument,
    InvalidState,
    NotInstalled,
    Refused,
    RequestFailed,
)
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters, creation, inheritance
from borealis_manage.operations.creation import ClusterPlan
from borealis_manage.operations.regions import addresses, members, passwords, standing
from borealis_manage.operations.regions.members import Member
from borealis_manage.operations.waiting import DONE, Verdict, Wait
from borealis_manage.phrases import Action, Argument, list_parts
from borealis_manage.progress import Progress

OF_THE_DATABASE: Final = ("engine", "engineVersion", "masterUsername", "databaseName")  # the same in all regions
OF_THE_REGION: Final = ("availabilityZones", "logStore", "serverLogExport")  # they name its zones and its store
OWN_ADDRESS = Argument("address")
NEW_ADDRESS = Argument("to-address")
OWN_REGION = Argument("region")
NEW_REGION = Argument("to-region")
OF_THE_KEY: Final = ("storageEncrypted", "kmsKeyId", "kmsSecret")


@dataclass(frozen=True, slots=True, kw_only=True)
class Side:
    """The name and gateway address that the user gave for the primary or the new secondary region."""

    region: str = ""
    hints: tuple[str, ...] = ()  # candidates for a default name, such as the kubeconfig context
    address: str | None = None  # the gateway's address. None keeps the recorded one; "" selects the Service's


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinRequest:
    """The options of `borealis global add`."""

    primary: Side = Side()
    secondary: Side = Side()
    service_type: str = ""
    spec: Mapping[str, Any] = field(default_factory=dict)  # fields of the secondary


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinPlan:
    """The validated plan for adding a secondary region. `sides` has the chosen names of the primary and secondary."""

    primary: Member
    client: ApiClient  # of the secondary
    secondary: ClusterPlan  # without the peers and the term, which the primary's status gives later
    sides: tuple[Side, Side]
    others: tuple[Member, ...]  # further secondaries that the user has named
    service_type: str  # asked for; empty if each side keeps its own
    exposed: bool  # whether a gateway without a type needs a load balancer
    replaced: Mapping[str, str]  # by region: the address in use, if its side asks for another one

    @property
    def unnamed(self) -> list[str]:
        """The existing secondaries that were not given with --peer, and so will not learn of the new one."""
        return sorted(self.primary.peers.keys() - {self.sides[1].region, *(each.region for each in self.others)})


def plan_join(primary: Member, client: ApiClient, others: Sequence[Member], request: JoinRequest) -> JoinPlan:
    """Plan a secondary of `primary` in the namespace of `client`. Raise CommandError if it cannot be added."""
    _check_primary(primary, client, request)
    found = creation.find_earlier(client, primary.name)
    earlier = found and Member(client, found)
    if earlier and not earlier.region:
        raise AlreadyExists(
            f"{earlier.place} exists, and is not a secondary",
            remedy=("delete it, or choose another ", Argument("to-namespace")),
        )
    for each in (*others, *([earlier] if earlier else [])):
        members.require_related(primary, each)
    own = _name_region(request.primary, primary.region, OWN_REGION, taken=[request.secondary.region])
    new = _name_region(request.secondary, earlier.region if earlier else "", NEW_REGION, taken=[own.region])
    if not earlier and not request.secondary.region and new.region not in request.secondary.hints:
        new = _name_region(request.secondary, "", NEW_REGION, taken=[own.region, *primary.peers])
    _check_new_region(primary, own.region, new.region, exists=bool(earlier))
    if earlier:
        planned = replace(creation.plan_cluster(client, primary.name, request.spec), spec=earlier.cluster["spec"])
    else:
        planned = _plan_secondary(primary, request.spec, {"region": new.region})
        _try_creation(client, planned)
    return JoinPlan(
        primary=primary,
        client=client,
        secondary=planned,
        sides=(own, new),
        others=tuple(others),
        service_type=request.service_type,
        exposed=client.server != primary.client.server and not (client.local and primary.client.local),
        replaced={
            **_find_replaced(primary, own, [earlier, *others] if earlier else others),
            **(_find_replaced(earlier, new, [primary]) if earlier else {}),
        },
    )


def _find_replaced(member: Member, side: Side, peers: Sequence[Member]) -> dict[str, str]:
    used = [each.peers[side.region]["address"] for each in peers if side.region in each.peers]
    return {side.region: used[0]} if used and side.address not in (None, member.named_address) else {}


def _check_primary(primary: Member, client: ApiClient, request: JoinRequest) -> None:
    if (client.server, client.namespace) == (primary.client.server, primary.client.namespace):
        places = (Argument("to-context"), ", ", Argument("to-kubeconfig"), " or ", Argument("to-namespace"))
        raise InvalidArgument(f"{primary.place} is the primary", remedy=("name the secondary's place with ", *places))
    clusters.require_undeleted(primary.cluster, "gets no secondary")
    clusters.require_running(primary.cluster)
    clusters.require_primary(primary.cluster, "add a region")
    for option, address in ((OWN_ADDRESS, request.primary.address), (NEW_ADDRESS, request.secondary.address)):
        if address and not is_address(address):
            raise InvalidArgument(
                f'"{address}" is not a host with a port', field=option, remedy="use a form such as eu.example.org:7403"
            )


def _name_region(side: Side, present: str, option: Argument, *, taken: Sequence[str]) -> Side:
    """Return a region's options, `side`, with its name filled in.

    The name is the first available of: the region's `present` name, the name that the user requested, an unused
    suggestion from `side.hints`, and `region-N`.
    """
    if present and side.region not in ("", present):
        raise InvalidArgument(
            f"the cluster is region {present}, which cannot change", field=option, remedy="leave the option out"
        )
    if side.region and not REGION.fullmatch(side.region):
        raise InvalidArgument(
            f'"{side.region}" is not a valid name',
            field=option,
            remedy="use lower case letters, digits and '-', such as eu-west",
        )
    names = chain(side.hints, (f"region-{number}" for number in count(1)))
    free = next(name for name in names if REGION.fullmatch(name) and name not in taken)
    return replace(side, region=present or side.region or free)


def _check_new_region(primary: Member, own: str, new: str, *, exists: bool) -> None:
    """Raise CommandError if the region name is taken, or if the primary has the maximum number of secondaries.

    A new cluster may reuse the name of an unreachable region, whose cluster may have been lost.
    """
    if new == own or (not exists and primary.find_state(new) not in ("", standing.UNREACHABLE)):
        raise AlreadyExists(
            f"{primary.name} has a region {new} elsewhere",
            field=NEW_REGION,
            remedy=("choose another name with ", NEW_REGION),
        )
    if new not in primary.peers and len(primary.peers) >= MAX_SECONDARIES:
        raise InvalidState(
            f"{primary.name} has {MAX_SECONDARIES} secondaries, and can have no more",
            field="spec.global.peers",
            remedy=("take one out with ", Action("global remove")),
        )


def _plan_secondary(primary: Member, asked: Mapping[str, Any], place: Object) -> ClusterPlan:
    original = primary.cluster["spec"]
    if not (version := original.get("engineVersion") or primary.status.engine_version):
        raise InvalidState(f"{primary.name} has no status.engineVersion yet", remedy="wait until it serves")
    dropped = (*OF_THE_REGION, *OF_THE_KEY)
    inherited = {key: value for key, value in inheritance.inherit(original).items() if key not in dropped}
    inherited |= {"engineVersion": version, "readers": clusters.wanted_readers(primary.cluster)}
    inherited |= {"masterUserSecret": {"name": passwords.name_copy(primary.name)}}
    spec = creation.merge(creation.merge(inherited, asked), {"global": place})
    for key in (*OF_THE_DATABASE, "source"):
        if spec.get(key) != inherited.get(key):
            raise InvalidArgument(
                "a secondary has the database of its primary",
                field=f"spec.{key}",
                remedy=("leave it out of ", Argument("set")),
            )
    if original.get("kmsKeyId") and not spec.get("kmsKeyId"):
        raise InvalidArgument(
            f"{primary.name} is encrypted, so its secondary must be",
            field="spec.kmsKeyId",
            remedy=("name a key of the secondary's region with ", Argument("kms-key-id")),
        )
    unasked = {key: value for key, value in original.items() if key not in spec and key != "global"}
    left_out = (*inheritance.list_left_out(unasked), *(f"spec.{key}" for key in OF_THE_REGION if key in unasked))
    return ClusterPlan(name=primary.name, spec=spec, left_out=left_out)


def _try_creation(client: ApiClient, plan: ClusterPlan) -> None:
    try:
        client.create(clusters.cluster_path(client.namespace), creation.render_cluster(plan), dry_run=True)
    except RequestFailed as error:
        if (error.status, error.field) == (HTTPStatus.BAD_REQUEST, "spec.global"):  # an unknown field
            raise NotInstalled(
                f"the CRD in {client.place} has no spec.global", field=error.field, remedy="upgrade Borealis there"
            ) from error
        error.add_detail(f"So {client.locate('the secondary cannot be made')}")
        raise


def join(plan: JoinPlan, progress: Progress, seconds: float) -> Member:
    """Create the secondary unless it exists, exchange addresses and certificates among all regions, and return it."""
    own, new = plan.sides
    passwords.read_password(plan.primary)  # check this permission before any gateway is exposed
    primary = _open_gateway(plan, plan.primary, own, Wait(progress, seconds, f"{own.region} has no gateway"))
    passwords.copy_password(primary, plan.client, plan.secondary.spec)
    entries = {**primary.peers, **{each.region: _render_entry(plan, each) for each in (primary, *plan.others)}}
    place = {
        **members.render_request(own.region, max(primary.term, 1)),
        "peers": [entry for region, entry in entries.items() if region != new.region],
    }
    spec = creation.merge(plan.secondary.spec, {"global": place})
    spec = creation.merge(spec, {"global": _choose_service(plan, spec["global"])})
    secondary = Member(plan.client, creation.create_planned(plan.client, replace(plan.secondary, spec=spec)))
    passwords.adopt_copy(secondary)
    secondary = _open_gateway(plan, secondary, new, Wait(progress, seconds, f"{new.region} has no gateway"))
    entries[new.region] = _render_entry(plan, secondary)
    add = partial(_add_peers, entries)
    secondary, *others, primary = [members.amend(each, add) for each in (secondary, *plan.others, primary)]
    followers = [secondary, *others] if plan.secondary.exists else [*others, secondary]
    for member, side, argument, peers in (
        (primary, own, OWN_ADDRESS, followers),
        (secondary, new, NEW_ADDRESS, [primary, *others]),
    ):
        if side.region in plan.replaced:
            addresses.replace_address(member, replace(argument, value=side.address or ""), peers, progress, seconds)
    return members.read_member(plan.client, secondary.name)


def _render_entry(plan: JoinPlan, member: Member) -> Object:
    return {**member.render_entry(), "address": plan.replaced.get(member.region, member.address)}


def _add_peers(entries: Mapping[str, Object], member: Member) -> Object:
    return {"peers": [entry for region, entry in {**member.peers, **entries}.items() if region != member.region]}


def _choose_service(plan: JoinPlan, asked: Object) -> Object:
    """Return the spec.global patch that sets the type of the gateway's Service, or {} if the default applies."""
    gateway = asked.get("gateway") or {}
    kind = plan.service_type or gateway.get("type") or ("LoadBalancer" if plan.exposed else "")
    return {"gateway": {**gateway, "type": kind}} if kind else {}


def _open_gateway(plan: JoinPlan, member: Member, side: Side, wait: Wait) -> Member:
    """Enable a region's gateway, wait until it has a certificate and an address, and return the updated region."""
    if side.address is not None and side.region not in plan.replaced:
        member = addresses.record_address(member, side.address)
    member = members.amend(member, lambda live: {"region": side.region, **_choose_service(plan, live.asked)})
    option = OWN_ADDRESS if side is plan.sides[0] else NEW_ADDRESS
    named = bool(member.named_address if side.address is None else side.address)
    if member.asked.get("gateway", {}).get("type") == "NodePort" and not named:
        raise InvalidArgument(
            f"name a node and the port of Service {member.name}-gateway in {side.region}", field=option
        )
    member, _ = wait.until(
        lambda: (live := member.reread(wait), named or _has_service_address(live)),
        lambda seen: gateway_progress(seen[0], has_address=seen[1], argument=option),
    )
    if former := _find_former_name(member):
        members.amend(member, lambda _: None)
        raise InvalidArgument(
            f"{member.place} was region {former} before, and keeps that name",
            field=OWN_REGION,
            remedy=("give ", replace(OWN_REGION, value=former)),
        )
    return member


def gateway_progress(member: Member, *, has_address: bool, argument: Argument) -> Verdict:
    """Return DONE once a region's gateway has a certificate and an address, and Pending until then.

    The wait also ends early if the status shows that the cluster belonged to an earlier global database under a
    different region name. The caller must check for that case.

    `member` is the region's cluster. `argument` is the command option with which the user can supply the address.
    """
    observed = clusters.is_observed(member.cluster)
    certificate = member.known.certificate
    if observed:
        if _find_former_name(member):
            return DONE
        if member.status.condition(ConditionType.GLOBAL_ROLE).reason == "Refused":
            raise Refused(f"{member.place}: {member.explain(ConditionType.GLOBAL_ROLE)}")
        if certificate and has_address:
            return DONE
        if argument == NEW_ADDRESS:
            creation.raise_if_blocked(member.cluster)
    address = (f"waiting for an address of Service {member.name}-gateway (", argument, " names one)")
    lack = address if certificate else "waiting for its gateway"
    why = list_parts(member.explain(ConditionType.RECONCILED) or member.explain(ConditionType.GLOBAL_ROLE) or lack)
    return replace(member.report_wait(*why), noticed=member.known != GlobalState() or observed)


def _find_former_name(member: Member) -> str:
    """Return the cluster's region name from an earlier global database, if it differs from the requested one.

    Otherwise return "". The status reports the earlier name only after spec.global has been set again.
    """
    former = member.known.region
    return former if not member.peers and former != member.region else ""


def _has_service_address(member: Member) -> bool:
    """Return whether the gateway's Service has an address that other regions can use.

    For a new LoadBalancer Service, the status briefly still shows the cluster IP, which does not count.
    """
    address = member.known.address
    if member.asked.get("gateway", {}).get("type") != "LoadBalancer":
        return bool(address)
    service = member.client.find(f"/api/v1/namespaces/{member.client.namespace}/services/{member.name}-gateway") or {}
    return address.rpartition(":")[0].strip("[]") not in ("", service.get("spec", {}).get("clusterIP"))


def await_secondary(member: Member, progress: Progress, seconds: float) -> Member:
    """Wait until a secondary replicates from the primary and is ready, and return it."""
    wait = Wait(progress, seconds, f"region {member.region} does not serve")

    def read() -> tuple[Member, GatewayStatus | None]:
        live = member.reread(wait)
        return live, None if live.known.state == RelayState.FOLLOWING else standing.read_gateway(live)

    return wait.until(read, lambda seen: secondary_progress(*seen))[0]


def secondary_progress(member: Member, gateway: GatewayStatus | None) -> Verdict:
    """Return the progress of a new secondary. Raise Refused if it cannot become ready without user action."""
    if clusters.is_observed(member.cluster):
        if member.known.state == RelayState.FOLLOWING and clusters.is_ready(member.cluster):
            return DONE
        creation.raise_if_blocked(member.cluster)
    why = (gateway and gateway.message) or member.explain(ConditionType.GLOBAL_REPLICATION)
    return member.report_wait(why or creation.describe_wait(member.cluster))


def await_contact(plan: JoinPlan, secondary: Member, progress: Progress, seconds: float) -> None:
    """Wait until both regions can reach each other. Replication needs only one direction, but switchover needs both."""
    own, new = (side.region for side in plan.sides)
    for member, other, option in ((secondary, own, OWN_ADDRESS), (plan.primary, new, NEW_ADDRESS)):
        wait = Wait(progress, seconds, f"region {other} is unreachable")
        members.await_member(member, wait, partial(addresses.contact_progress, region=other, argument=option))
