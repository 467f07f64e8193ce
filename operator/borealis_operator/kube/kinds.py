"""The Kubernetes kinds that the operator uses, with their verbs. A test checks the chart's RBAC against this table."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from borealis_operator.api.names import GROUP, VERSION

# The non-resource URLs that the operator reads: the ServiceAccount token issuer, and its public keys
ISSUER_PATHS: Final = ("/.well-known/openid-configuration", "/openid/v1/jwks")


@dataclass(frozen=True, slots=True, kw_only=True)
class Kind:
    """A Kubernetes resource kind: its path in the API, and the RBAC verbs that the operator needs for it."""

    kind: str
    plural: str
    group: str = ""
    version: str = "v1"
    namespaced: bool = True
    verbs: tuple[str, ...] = ()
    status_verbs: tuple[str, ...] = ()
    resize_verbs: tuple[str, ...] = ()

    @property
    def api_version(self) -> str:
        """The `apiVersion` of Kubernetes objects of this kind."""
        return f"{self.group}/{self.version}" if self.group else self.version

    def path(self, namespace: str, name: str = "", subresource: str = "") -> str:
        """Return the path of the collection, of one object or of its subresource; an empty namespace means all."""
        parts = ["", "apis", self.group, self.version] if self.group else ["", "api", self.version]
        parts += ["namespaces", namespace] if self.namespaced and namespace else []
        return "/".join(parts + [p for p in (self.plural, name, subresource) if p])


def _own(kind: str, plural: str, *verbs: str) -> Kind:
    return Kind(kind=kind, plural=plural, group=GROUP, version=VERSION, verbs=verbs, status_verbs=("patch",))


_KINDS = (
    _own("DBCluster", "dbclusters", "delete", "get", "list", "patch", "watch"),
    _own("DBInstance", "dbinstances", "create", "delete", "list", "patch", "watch"),
    _own("Snapshot", "snapshots", "create", "delete", "get", "list", "watch"),
    _own("Backtrack", "backtracks", "list", "watch"),
    _own("Database", "databases", "list", "patch", "watch"),
    _own("DatabaseRole", "databaseroles", "list", "patch", "watch"),
    Kind(kind="Pod", plural="pods", verbs=("create", "delete", "list", "patch", "watch"), resize_verbs=("patch",)),
    Kind(kind="PersistentVolumeClaim", plural="persistentvolumeclaims", verbs=("create", "delete", "list", "patch")),
    Kind(kind="Service", plural="services", verbs=("create", "delete", "list", "patch", "watch")),
    Kind(kind="Secret", plural="secrets", verbs=("create", "delete", "get", "list", "patch", "update")),
    Kind(kind="ConfigMap", plural="configmaps", verbs=("create", "get", "list", "patch", "update")),
    Kind(kind="Event", plural="events", verbs=("create",)),
    Kind(kind="Node", plural="nodes", namespaced=False, verbs=("list",)),
    Kind(kind="StorageClass", plural="storageclasses", group="storage.k8s.io", namespaced=False, verbs=("list",)),
    Kind(
        kind="EndpointSlice",
        plural="endpointslices",
        group="discovery.k8s.io",
        verbs=("create", "delete", "list", "patch", "update", "watch"),
    ),
    Kind(
        kind="HorizontalPodAutoscaler",
        plural="horizontalpodautoscalers",
        group="autoscaling",
        version="v2",
        verbs=("create", "delete", "list", "patch"),
    ),
    Kind(
        kind="NetworkPolicy",
        plural="networkpolicies",
        group="networking.k8s.io",
        verbs=("create", "delete", "list", "patch"),
    ),
    Kind(
        kind="PodDisruptionBudget",
        plural="poddisruptionbudgets",
        group="policy",
        verbs=("create", "delete", "list", "patch"),
    ),
    Kind(kind="Lease", plural="leases", group="coordination.k8s.io", verbs=("create", "get", "update")),
)

KINDS: Final[Mapping[str, Kind]] = {k.kind: k for k in _KINDS}
