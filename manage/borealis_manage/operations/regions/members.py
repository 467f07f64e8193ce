"""Reads the DBCluster of one region of a global database, and updates its `spec.global`."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from http import HTTPStatus
from typing import Any, Final

from borealis_engine.contract.dbcluster.conditions import ConditionType
from borealis_engine.contract.dbcluster.regions import GlobalState
from borealis_engine.contract.dbcluster.status import DBClusterStatus, read_status

from borealis_manage.errors import InvalidArgument, InvalidState, NotInstalled, RequestFailed, Superseded
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters
from borealis_manage.operations.waiting import DONE, Pending, Verdict, Wait
from borealis_manage.phrases import Action, Reference, see
from borealis_manage.progress import Progress

ADDRESS: Final = "borealis.dev/gateway-address"  # the annotation with the user-supplied gateway address
ATTEMPTS: Final = 20  # for a patch, which may conflict with concurrent status updates


@dataclass(frozen=True, slots=True)
class Member:
    """One region of a global database: its DBCluster as last read, and the API client for it."""

    client: ApiClient
    cluster: Object

    @property
    def name(self) -> str:
        """The name of the DBCluster."""
        return str(self.cluster["metadata"]["name"])

    @property
    def place(self) -> str:
        """A description of this DBCluster for messages, including its namespace and Kubernetes cluster."""
        return self.client.locate(f"DBCluster {self.name}")

    @property
    def asked(self) -> Object:
        """The DBCluster's spec.global; empty if it has none."""
        return self.cluster["spec"].get("global") or {}

    @property
    def status(self) -> DBClusterStatus:
        """The status of the DBCluster."""
        return read_status(self.cluster)

    @property
    def known(self) -> GlobalState:
        """The DBCluster's status.global; empty if it has none."""
        return self.status.regions

    @property
    def region(self) -> str:
        """The region's name; empty if the cluster is not part of a global database."""
        return str(self.asked.get("region") or (self.known.role and self.known.region))

    @property
    def primary(self) -> str:
        """The name of the primary region according to this region, or "" if it is unknown.

        The result is also "" if a secondary's status names its own region as the primary. This happens when the
        primary's DBCluster is recreated from its manifest, so that it has the same region name but none of the data.
        """
        if not self.known.role:
            return str(self.asked.get("primary") or self.region)
        heard = self.known.primary
        is_empty = self.status.is_secondary and not self.known.switching_to
        return "" if heard == self.region and is_empty else heard

    @property
    def term(self) -> int:
        """The highest term known to this region. Terms number the switchover and failover requests in order."""
        return self.known.term

    @property
    def next_term(self) -> int:
        """The `spec.global.term` for a new switchover or failover: one above every term that this region knows."""
        return max(self.term, int(self.asked.get("term", 1))) + 1

    @property
    def moving_to(self) -> str:
        """The target region of this primary's requested or running switchover; empty if there is none."""
        if self.primary != self.region:
            return ""
        is_open = self.asked.get("term", 1) > self.term
        wanted = self.asked.get("primary") if is_open else self.known.switching_to
        return str(wanted or "") if wanted != self.region else ""

    @property
    def peers(self) -> dict[str, Object]:
        """The entries of spec.global.peers, by region."""
        return {each["region"]: each for each in self.asked.get("peers") or ()}

    @property
    def address(self) -> str:
        """The address at which other regions reach this region's gateway; empty until it is known."""
        return self.named_address or self.known.address

    @property
    def named_address(self) -> str:
        """The gateway address that the user specified to override the Service's address; "" if there is none."""
        return str((self.cluster["metadata"].get("annotations") or {}).get(ADDRESS) or "")

    def render_entry(self) -> Object:
        """Return this region's entry for the spec.global.peers of the other regions."""
        return {"region": self.region, "address": self.address, "certificate": self.known.certificate}

    def find_state(self, region: str) -> str:
        """Return the state of a peer region according to this region's status; empty if it is not listed."""
        return self.known.find_peer(region).state

    def explain(self, kind: ConditionType) -> str:
        """Return the message of the DBCluster's condition `kind` if that condition is False, and otherwise ""."""
        condition = self.status.condition(kind)
        return condition.message if condition.is_false else ""

    def report_wait(self, *why: str | Reference) -> Pending:
        """Return a `Pending` result with the message `why`, prefixed with this region's name."""
        return Pending((f"{self.region}: ", *why), noticed=clusters.is_observed(self.cluster))

    def reread(self, wait: Wait) -> Member:
        """Read the DBCluster again. Raise CommandError if it is stopped, or was deleted since the last read."""
        path = clusters.cluster_path(self.client.namespace, self.name)
        cluster = wait.read(self.client, path, deleting=clusters.is_deleted(self.cluster))
        clusters.require_running(cluster)
        return replace(self, cluster=cluster)


def read_member(client: ApiClient, name: str) -> Member:
    """Read a region's DBCluster: the one called `name`, or the only one in the namespace if `name` is empty."""
    return Member(client, clusters.select_cluster(client, client.namespace, name))


def await_member(member: Member, wait: Wait, judge: Callable[[Member], Verdict]) -> Member:
    """Poll a region until `judge` returns DONE, and return its latest state."""
    return wait.until(partial(member.reread, wait), judge)


def require_global(member: Member) -> None:
    """Raise CommandError unless the DBCluster is in a global database, and the operator has assigned its role."""
    if not member.region:
        raise InvalidState(
            f"{member.place} has no spec.global",
            field="spec.global",
            remedy=(Action("global add", member.name), " adds a region"),
        )
    if not member.known.role:
        raise InvalidState(f"{member.place} has no status.global yet", remedy=see("status", member.name))


def require_mandate_known(member: Member) -> None:
    """Raise CommandError unless a region is the primary, or knows which one is."""
    require_global(member)
    if not member.primary:
        raise InvalidState(
            f"region {member.region} has no database, and follows no primary",
            reason="NoCopy",
            remedy=("if that is lost, aim ", Action("global failover"), " at a region with a copy"),
        ).add_detail((Action("global add"), " from the primary then fills this one"))


def require_related(one: Member, other: Member) -> None:
    """Raise CommandError unless two DBClusters are different regions of one global database."""
    if one.region == other.region or not (_knows(one, other) or _knows(other, one)):
        raise InvalidArgument(
            f"{other.place} is not a peer region of {one.place}, because neither has the other's certificate or "
            "address in spec.global.peers",
            field="spec.global.peers",
            remedy="name another context or namespace",
        )


def _knows(one: Member, other: Member) -> bool:
    """Return whether region `one` lists region `other` in spec.global.peers.

    Either the certificate or the address must match. The address still matches after a certificate renewal.
    """
    entry = one.peers.get(other.region)
    certificate = other.known.certificate.strip()
    return bool(entry and (entry["address"] == other.address or (certificate and certificate in entry["certificate"])))


def amend(member: Member, decide: Callable[[Member], Mapping[str, Any] | None]) -> Member:
    """Merge the fields that `decide` returns into spec.global, or remove it for None. Return the updated region.

    The patch is conditional on the resourceVersion that `decide` saw. After a conflict, `decide` is called again.
    """
    for _ in range(ATTEMPTS):
        fields = decide(member)
        own = member.cluster["metadata"]
        if fields is not None and all(member.asked.get(key) == value for key, value in fields.items()):
            return member
        try:
            version = {"resourceVersion": own["resourceVersion"]}
            changed = clusters.change_cluster(member.client, member.cluster, spec={"global": fields}, metadata=version)
        except RequestFailed as error:
            if error.status != HTTPStatus.CONFLICT:
                raise
            member = read_member(member.client, member.name)
            if member.cluster["metadata"]["uid"] != own["uid"]:
                raise Superseded(f"somebody has deleted {member.place}, and made another", reason="Deleted") from error
            continue
        if fields and "global" not in changed["spec"]:
            raise NotInstalled(
                f"the CRD in {member.client.place} has no spec.global",
                field="spec.global",
                remedy="upgrade Borealis and its CRDs",
            )
        return replace(member, cluster=changed)
    raise InvalidState(f"{member.place} keeps being modified", reason="Conflict", remedy="try again")


def render_request(primary: str, term: int, *, allows_loss: bool = False) -> Object:
    """Return the spec.global fields that ask for `primary` to become the primary region. `term` numbers the request."""
    return {"primary": primary, "term": term, "allowDataLossInTerm": term if allows_loss else None}


def writer_progress(member: Member) -> Verdict:
    """Return DONE once a region is the primary and its writer is ready."""
    writes = member.status.writer and not member.status.is_secondary
    if writes and clusters.is_ready(member.cluster):
        return DONE
    why = member.explain(ConditionType.GLOBAL_ROLE) or member.explain(ConditionType.READY) or "waiting for its writer"
    return member.report_wait(why)


def await_writer(member: Member, progress: Progress, seconds: float) -> Member:
    """Wait until a region is the primary and its writer is ready, and return it."""
    return await_member(member, Wait(progress, seconds, f"region {member.region} has no writer"), writer_progress)
