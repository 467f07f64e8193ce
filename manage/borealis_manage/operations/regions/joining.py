"""Adds a secondary to a primary. `plan_join` refuses before anything has changed, and `join` may be repeated.

The primary learns of the secondary last. So it keeps no log for one that an interruption has left half made.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain, count
from typing import Any, Final

from borealis_engine.contract.regions import MAX_SECONDARIES, REGION, RelayState, is_address

from borealis_manage.errors import CommandError, NotInstalled, RequestFailed
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters, creation, inheritance
from borealis_manage.operations.creation import ClusterPlan
from borealis_manage.operations.regions import members, passwords, standing
from borealis_manage.operations.regions.members import ADDRESS, Member
from borealis_manage.operations.waiting import Wait, conditions_of
from borealis_manage.progress import Progress

OF_THE_DATABASE: Final = ("engine", "engineVersion", "masterUsername", "databaseName")  # the same in all regions
OF_THE_REGION: Final = ("availabilityZones", "logStore", "serverLogExport")  # they name its zones and its store
OF_THE_KEY: Final = ("storageEncrypted", "kmsKeyId", "kmsSecret")


@dataclass(frozen=True, slots=True, kw_only=True)
class Side:
    """What the user has said of one of the two regions."""

    region: str = ""
    hints: tuple[str, ...] = ()  # words that may serve as its name, such as that of its context
    address: str | None = None  # of its gateway. None keeps what an earlier request said; empty means the Service's


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinRequest:
    """What the user asks of `borealis global add`."""

    primary: Side = Side()
    secondary: Side = Side()
    service_type: str = ""
    spec: Mapping[str, Any] = field(default_factory=dict)  # fields of the secondary


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinPlan:
    """Two regions to join. The `sides` have their final names."""

    primary: Member
    client: ApiClient  # of the secondary
    secondary: ClusterPlan  # without the peers and the term, which the primary's status gives later
    sides: tuple[Side, Side]
    others: tuple[Member, ...]  # further secondaries that the user has named
    service_type: str  # asked for; empty if each side keeps its own
    exposed: bool  # whether a gateway without a type needs a load balancer

    @property
    def unnamed(self) -> list[str]:
        """The further secondaries that will not learn of the new one."""
        return sorted(self.primary.peers.keys() - {self.sides[1].region, *(each.region for each in self.others)})


def plan_join(primary: Member, client: ApiClient, others: Sequence[Member], request: JoinRequest) -> JoinPlan:
    """Plan the secondary of `primary` in the namespace of `client`; CommandError says why there can be none."""
    _check_primary(primary, client, request)
    found = creation.find_earlier(client, primary.name)
    earlier = found and Member(client, found)
    if earlier and not earlier.region:
        raise CommandError(f"{earlier.place} exists, and is no secondary: delete it, or choose another --to-namespace")
    for each in (*others, *([earlier] if earlier else [])):
        members.require_related(primary, each)
    own = _name_region(request.primary, primary.region, "--region", taken=[request.secondary.region])
    new = _name_region(request.secondary, earlier.region if earlier else "", "--to-region", taken=[own.region])
    if not earlier and not request.secondary.region and new.region not in request.secondary.hints:
        new = _name_region(request.secondary, "", "--to-region", taken=[own.region, *primary.peers])
    _check_room(primary, own.region, new.region, exists=bool(earlier))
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
    )


def _check_primary(primary: Member, client: ApiClient, request: JoinRequest) -> None:
    if (client.server, client.namespace) == (primary.client.server, primary.client.namespace):
        raise CommandError(
            f"{primary.place} is the primary: name the secondary's place with --to-context, --to-kubeconfig or "
            "--to-namespace"
        )
    if clusters.is_deleted(primary.cluster):
        raise CommandError(f"{primary.name} is being deleted, and gets no secondary")
    clusters.require_running(primary.cluster)
    clusters.require_primary(primary.cluster, "add a region")
    for option, address in (("--address", request.primary.address), ("--to-address", request.secondary.address)):
        if address and not is_address(address):
            raise CommandError(f'{option}: "{address}" is no host with a port: use a form such as eu.example.org:7403')


def _name_region(side: Side, present: str, option: str, *, taken: Sequence[str]) -> Side:
    """Return a side with its name: the present one, the one asked for, a hint, or else a number."""
    if present and side.region not in ("", present):
        raise CommandError(f"{option}: the cluster is region {present}, which cannot change: leave the option out")
    if side.region and not REGION.fullmatch(side.region):
        raise CommandError(f"{option}: use lower case letters, digits and '-', such as eu-west")
    names = chain(side.hints, (f"region-{number}" for number in count(1)))
    free = next(name for name in names if REGION.fullmatch(name) and name not in taken)
    return replace(side, region=present or side.region or free)


def _check_room(primary: Member, own: str, new: str, *, exists: bool) -> None:
    """A new cluster may take the name of a region that is not heard, whose cluster may have been lost."""
    if new == own or (not exists and primary.find_state(new) not in ("", standing.UNREACHABLE)):
        raise CommandError(f"{primary.name} has a region {new} elsewhere: choose another name with --to-region")
    if new not in primary.peers and len(primary.peers) >= MAX_SECONDARIES:
        raise CommandError(
            f"spec.global.peers: {primary.name} has {MAX_SECONDARIES} secondaries, and can have no more: "
            "take one out with `borealis global remove`"
        )


def _plan_secondary(primary: Member, asked: Mapping[str, Any], place: Object) -> ClusterPlan:
    original = primary.cluster["spec"]
    if not (version := original.get("engineVersion") or primary.cluster.get("status", {}).get("engineVersion")):
        raise CommandError(f"{primary.name} has no status.engineVersion yet: wait until it serves")
    dropped = (*OF_THE_REGION, *OF_THE_KEY)
    inherited = {key: value for key, value in inheritance.inherit(original).items() if key not in dropped}
    inherited |= {"engineVersion": version, "readers": clusters.wanted_readers(primary.cluster)}
    inherited |= {"masterUserSecret": {"name": passwords.name_copy(primary.name)}}
    spec = creation.merge(creation.merge(inherited, asked), {"global": place})
    for key in (*OF_THE_DATABASE, "source"):
        if spec.get(key) != inherited.get(key):
            raise CommandError(f"spec.{key}: a secondary has the database of its primary: leave it out of --set")
    if original.get("kmsKeyId") and not spec.get("kmsKeyId"):
        raise CommandError(
            f"spec.kmsKeyId: {primary.name} is encrypted, so its secondary must be: "
            "name a key of the secondary's region with --kms-key-id"
        )
    unasked = {key: value for key, value in original.items() if key not in spec and key != "global"}
    left_out = (*inheritance.list_left_out(unasked), *(f"spec.{key}" for key in OF_THE_REGION if key in unasked))
    return ClusterPlan(name=primary.name, spec=spec, left_out=left_out)


def _try_creation(client: ApiClient, plan: ClusterPlan) -> None:
    try:
        client.create(clusters.cluster_path(client.namespace), creation.render_cluster(plan), dry_run=True)
    except RequestFailed as error:
        if 'unknown field "spec.global"' in str(error):
            raise NotInstalled(f"the CRD in {client.place} has no spec.global: upgrade Borealis there") from error
        raise CommandError(f"{client.locate('the secondary cannot be made')}: {error}") from error


def join(plan: JoinPlan, progress: Progress, seconds: float) -> Member:
    """Make the secondary unless it exists, give each region the others' addresses and certificates, and return it."""
    own, new = plan.sides
    passwords.read_password(plan.primary)  # who may not read it gets no secondary, so no gateway is exposed in vain
    primary = _open_gateway(plan, plan.primary, own, Wait(progress, seconds, f"{own.region} has no gateway"))
    passwords.copy_password(primary, plan.client, plan.secondary.spec)
    entries = {**primary.peers, **{each.region: each.render_entry() for each in (primary, *plan.others)}}
    place = {
        **members.render_request(own.region, max(primary.term, 1)),
        "peers": [entry for region, entry in entries.items() if region != new.region],
    }
    spec = creation.merge(plan.secondary.spec, {"global": place})
    spec = creation.merge(spec, {"global": _choose_service(plan, spec["global"])})
    secondary = Member(plan.client, creation.create_planned(plan.client, replace(plan.secondary, spec=spec)))
    passwords.adopt_copy(secondary)
    secondary = _open_gateway(plan, secondary, new, Wait(progress, seconds, f"{new.region} has no gateway"))
    entries[new.region] = secondary.render_entry()
    secondary, *_ = [members.amend(each, partial(_add_peers, entries)) for each in (secondary, *plan.others, primary)]
    return secondary


def _add_peers(entries: Mapping[str, Object], member: Member) -> Object:
    return {"peers": [entry for region, entry in {**member.peers, **entries}.items() if region != member.region]}


def _choose_service(plan: JoinPlan, asked: Object) -> Object:
    """Return the change of spec.global.gateway; empty if there is none."""
    gateway = asked.get("gateway") or {}
    kind = plan.service_type or gateway.get("type") or ("LoadBalancer" if plan.exposed else "")
    return {"gateway": {**gateway, "type": kind}} if kind else {}


def _open_gateway(plan: JoinPlan, member: Member, side: Side, wait: Wait) -> Member:
    """Return a region once its gateway has a certificate and an address."""
    if side.address is not None:
        annotations = {"annotations": {ADDRESS: side.address or None}}
        member = replace(member, cluster=clusters.change_cluster(member.client, member.cluster, metadata=annotations))
    member = members.amend(member, lambda live: {"region": side.region, **_choose_service(plan, live.asked)})
    option = "--address" if side is plan.sides[0] else "--to-address"
    if member.asked.get("gateway", {}).get("type") == "NodePort" and not member.named_address:
        raise CommandError(f"{option}: name a node and the port of Service {member.name}-gateway in {side.region}")
    while True:
        member = member.reread(wait)
        observed, certificate = clusters.is_observed(member.cluster), member.known.get("certificate")
        if observed:
            _require_admission(member)
        if observed and certificate and _has_address(member):
            return member
        if observed and side is plan.sides[1]:
            creation.require_hope(member.cluster)
        lack = f"an address of Service {member.name}-gateway ({option} names one)" if certificate else "its gateway"
        why = member.explain("Reconciled") or member.explain("GlobalRole") or f"waiting for {lack}"
        wait.pause(f"{side.region}: {why}", noticed=bool(member.known) or observed)


def _require_admission(member: Member) -> None:
    """A volume keeps the name of its region after it has left, which shows only once it has spec.global again."""
    if not member.peers and (former := member.known.get("region", member.region)) != member.region:
        members.amend(member, lambda _: None)
        raise CommandError(f"{member.place} was region {former} before, and keeps that name: give --region {former}")
    if conditions_of(member.cluster).get("GlobalRole", {}).get("reason") == "Refused":
        raise CommandError(f"{member.place}: {member.explain('GlobalRole')}")


def _has_address(member: Member) -> bool:
    """For a moment, the status of a Service that becomes a load balancer still has its cluster IP."""
    if member.named_address or member.asked.get("gateway", {}).get("type") != "LoadBalancer":
        return bool(member.address)
    service = member.client.find(f"/api/v1/namespaces/{member.client.namespace}/services/{member.name}-gateway") or {}
    return member.address.rpartition(":")[0].strip("[]") not in ("", service.get("spec", {}).get("clusterIP"))


def await_secondary(member: Member, progress: Progress, seconds: float) -> Member:
    """Return a secondary once it follows the primary and serves; CommandError if its operator refuses."""
    wait = Wait(progress, seconds, f"region {member.region} does not serve")
    while True:
        member = member.reread(wait)
        observed, follows = clusters.is_observed(member.cluster), member.known.get("state") == RelayState.FOLLOWING
        if observed and follows and conditions_of(member.cluster).get("Ready", {}).get("status") == "True":
            return member
        if observed:
            creation.require_hope(member.cluster)
        gateway = None if follows else standing.read_gateway(member)
        why = (gateway and gateway.message) or member.explain("GlobalReplication")
        wait.pause(f"{member.region}: {why or creation.describe_wait(member.cluster)}", noticed=observed)


def await_contact(plan: JoinPlan, secondary: Member, progress: Progress, seconds: float) -> None:
    """Wait until each of the two regions hears the other. A secondary follows without that, but gets no switchover."""
    own, new = (side.region for side in plan.sides)
    for member, other, option in ((secondary, own, "--address"), (plan.primary, new, "--to-address")):
        wait = Wait(progress, seconds, f"region {other} is not heard")
        while True:
            live = member.reread(wait)
            observed = clusters.is_observed(live.cluster)
            if observed and live.find_state(other) not in ("", standing.UNREACHABLE):
                break
            why = live.explain("GlobalReplication") or f"waiting for an answer of {other}"
            wait.pause(f"{live.region}: {why} ({option} names another address)", noticed=observed)
