"""Replace invalid spec fields with the values from the live objects, so that a mistake changes nothing.

An invalid field that cannot be derived from a live object keeps its default.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from borealis_engine.contract.dbcluster.phases import SHUTDOWN_PHASES

from borealis_operator.api.autoscaling import FIELD as AUTOSCALING
from borealis_operator.api.backup import read_backup
from borealis_operator.api.claim import CLAIM, read_claim
from borealis_operator.api.cluster import NODES_PER_ZONE, Cluster, ClusterSpec, StorageSpec
from borealis_operator.api.fields import Manifest, section
from borealis_operator.api.forgiving import Faults
from borealis_operator.api.instance import Instance
from borealis_operator.api.live import read_secret
from borealis_operator.api.log_export import FIELDS as LOG_FIELDS
from borealis_operator.api.log_export import read_log_export
from borealis_operator.api.names import INSTANCE, MATERIALIZER, PROXY, STORAGE, master_name, proxy_settings_name
from borealis_operator.api.pods.confinement import FIELD as CONFINEMENT
from borealis_operator.api.pods.confinement import read_confinement
from borealis_operator.api.pods.huge_pages import FIELD as HUGE_PAGES
from borealis_operator.api.pods.huge_pages import read_huge_pages
from borealis_operator.api.pods.placement import read_placement
from borealis_operator.api.pods.proxy import FIELD as PROXY_FIELD
from borealis_operator.api.pods.proxy import read_proxy
from borealis_operator.api.pods.resources import ANNOTATION_RESOURCES, Resources, read_resources
from borealis_operator.api.pods.scratch import FIELD as SCRATCH
from borealis_operator.api.pods.scratch import read_scratch
from borealis_operator.api.services import CUSTOM, read_custom_endpoints
from borealis_operator.plan.facts import Pod

Objects = Mapping[tuple[str, str], Manifest]
Value = tuple[str, str, Any]  # a field, its name in the parsed spec, its value in the live objects or None


def with_last_known_good(
    cluster: Cluster, faults: Faults, objects: Objects, pods: Sequence[Pod], instances: Sequence[Instance]
) -> Cluster:
    """Return the cluster with each invalid spec field replaced by the value that its existing objects use.

    `faults` are the validation errors, which name the invalid fields.
    """
    if not faults:
        return cluster

    def restore[T: (ClusterSpec, StorageSpec)](part: T, values: Iterable[Value]) -> T:
        wrong = ((name, value) for field, name, value in values if any(_overlap(field, f.field) for f in faults))
        return replace(part, **{name: value for name, value in wrong if value is not None})

    storage_pod = _newest(objects, (pod for pod in pods if pod.component == STORAGE))
    plain = {instance.name for instance in instances if not instance.instance_class}
    values = (
        *_spec_values(cluster, objects, instances),
        *_resource_values(_newest(objects, (pod for pod in pods if pod.instance in plain)), instances),
        *_placement_values(STORAGE, storage_pod),
        *_placement_values(INSTANCE, _newest(objects, (pod for pod in pods if pod.component == INSTANCE))),
        *_backup_values(objects, pods),
        *_proxy_values(cluster, objects, pods),
        *_log_values(_newest(objects, (pod for pod in pods if pod.component == INSTANCE))),
    )
    storage = restore(cluster.spec.storage, _storage_values(cluster.spec.storage, objects, storage_pod))
    return replace(cluster, spec=replace(restore(cluster.spec, values), storage=storage))


def _overlap(one: str, other: str) -> bool:
    """Whether two fields are the same, or one contains the other."""
    return f"{one}.".startswith(f"{other}.") or f"{other}.".startswith(f"{one}.")


def _spec_values(cluster: Cluster, objects: Objects, instances: Sequence[Instance]) -> Iterator[Value]:
    generated = sum(1 for i in instances if i.generated and not i.deleting)
    for field in ("spec.readers", AUTOSCALING):
        yield field, "readers", generated - 1 if generated else None
    yield "spec.stopped", "stopped", cluster.status.phase in SHUTDOWN_PHASES
    yield CUSTOM, "custom_endpoints", read_custom_endpoints(cluster.status.raw.get("customEndpoints") or ())
    master = objects.get(("Secret", master_name(cluster.name)))
    if master:
        yield "spec.masterUsername", "master_username", read_secret(master, "username") or None
        database = read_secret(master, "dbname")
        yield "spec.databaseName", "database_name", "" if database == cluster.spec.engine.default_database else database


def _storage_values(storage: StorageSpec, objects: Objects, pod: Manifest | None) -> Iterator[Value]:
    """Yield fallback values for invalid `spec.storage` fields, taken from the live PVCs and a storage pod.

    The fallbacks for `maxSize` and `maxNodesPerZone` allow no change, so no PVC is expanded, added or removed while
    those fields are invalid.
    """
    claims = [read_claim(live) for (kind, _), live in sorted(objects.items()) if kind == CLAIM]
    page_nodes = Counter(claim.page_zone for claim in claims if claim.page_zone)
    if claims:
        yield "spec.storage.size", "size", claims[0].size
        yield "spec.storage.maxSize", "max_size", storage.size
        yield "spec.storage.className", "class_name", claims[0].class_name
    yield "spec.storage.maxNodesPerZone", "max_nodes", NODES_PER_ZONE + max(page_nodes.values(), default=0)
    noted = pod and ANNOTATION_RESOURCES in section(pod, "metadata", "annotations")
    yield "spec.storage.resources", "resources", read_resources(pod) if pod and noted else Resources()


def _resource_values(pod: Manifest | None, instances: Sequence[Instance]) -> Iterator[Value]:
    """Yield fallback values for an invalid instance class or invalid resources in the DBCluster's spec.

    They are taken from the live instances that have no instance class of their own.
    """
    classes = [i.status.get("dbInstanceClass") for i in instances if not i.instance_class and not i.deleting]
    yield "spec.instance.dbInstanceClass", "instance_class", next((str(c) for c in classes if c is not None), None)
    if pod:
        yield "spec.instance.resources", "resources", read_resources(pod)
        yield SCRATCH, "scratch", read_scratch(pod)
        yield HUGE_PAGES, "huge_pages", read_huge_pages(pod)
        yield CONFINEMENT, "confinement", read_confinement(pod)


def _placement_values(component: str, pod: Manifest | None) -> Iterator[Value]:
    """Yield fallback values for invalid scheduling fields, such as tolerations, taken from a live pod.

    If any field that the pod uses is invalid, all of the pod's scheduling settings are kept together, so that a
    replacement pod can still be scheduled.
    """
    placement = read_placement(pod) if pod else None
    for field in placement.to_spec() if placement else ():
        yield f"spec.{component}.{field}", f"{component}_placement", placement


def _backup_values(objects: Objects, pods: Sequence[Pod]) -> Iterator[Value]:
    """Yield the running materializer's backup settings, as fallbacks for invalid backup fields in the spec."""
    made = (read_backup(objects.get(("Pod", pod.name)) or {}) for pod in pods if pod.component == MATERIALIZER)
    backup = next(filter(None, made), None)
    for field in (
        "spec.backup.url",
        "spec.backup.secret.name",
        "spec.backup.verifySchedule",
        "spec.backupRetentionPeriod",
    ):
        yield field, "backup", backup


def _proxy_values(cluster: Cluster, objects: Objects, pods: Sequence[Pod]) -> Iterator[Value]:
    """Yield the running proxy's settings as fallbacks, so that an invalid `spec.proxy` leaves the proxy unchanged."""
    secret = objects.get(("Secret", proxy_settings_name(cluster.name)))
    pod = _newest(objects, (pod for pod in pods if pod.component == PROXY and not pod.terminating))
    yield PROXY_FIELD, "proxy", read_proxy(secret or {}, pod or {})


def _log_values(pod: Manifest | None) -> Iterator[Value]:
    """Yield a live instance's log export settings as fallbacks, so that an invalid spec does not reduce auditing."""
    for field in LOG_FIELDS:
        yield field, "log_export", read_log_export(pod or {})


def _newest(objects: Objects, pods: Iterable[Pod]) -> Manifest | None:
    """Return the Kubernetes manifest of the most recently created of `pods`; None if there is no pod."""
    newest = max(pods, key=lambda pod: pod.created, default=None)
    return objects.get(("Pod", newest.name)) if newest else None
