"""Replace fields of the spec that are wrong by what the live objects were made with, so that a mistake changes nothing.

A wrong field that no live object tells of keeps its default.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from borealis_operator.api.backup import read_backup
from borealis_operator.api.claim import CLAIM, read_claim
from borealis_operator.api.cluster import Cluster, StorageSpec
from borealis_operator.api.fields import Manifest
from borealis_operator.api.forgiving import Faults
from borealis_operator.api.instance import Instance
from borealis_operator.api.live import read_secret
from borealis_operator.api.names import MATERIALIZER, master_name
from borealis_operator.api.resources import read_resources
from borealis_operator.api.scratch import FIELD as SCRATCH
from borealis_operator.api.scratch import read_scratch
from borealis_operator.plan.facts import Pod
from borealis_operator.render.secrets import DEFAULT_DATABASE

Objects = Mapping[tuple[str, str], Manifest]
SIZE: Final = "spec.storage.size"
MAX_SIZE: Final = "spec.storage.maxSize"


def with_last_known_good(
    cluster: Cluster, faults: Faults, objects: Objects, pods: Sequence[Pod], instances: Sequence[Instance]
) -> Cluster:
    """Return the cluster with the last known good value in place of each field that `faults` name."""
    wrong = {fault.field for fault in faults}
    if not wrong:
        return cluster
    values = (
        *_spec_values(cluster, objects, instances, wrong),
        *_resource_values(objects, pods, instances),
        *_backup_values(objects, pods),
    )
    changes = {name: value for field, name, value in values if field in wrong and value is not None}
    return replace(cluster, spec=replace(cluster.spec, **changes)) if changes else cluster


def _spec_values(
    cluster: Cluster, objects: Objects, instances: Sequence[Instance], wrong: Collection[str]
) -> Iterator[tuple[str, str, Any]]:
    """Yield (field, its name in ClusterSpec, its value in the live objects); None if they do not tell."""
    generated = sum(1 for i in instances if i.generated and not i.deleting)
    yield "spec.readers", "readers", generated - 1 if generated else None
    yield from _storage_values(cluster.spec.storage, objects, wrong)
    master = objects.get(("Secret", master_name(cluster.name)))
    if master:
        yield "spec.masterUsername", "master_username", read_secret(master, "username") or None
        database = read_secret(master, "dbname")
        yield "spec.databaseName", "database_name", "" if database == DEFAULT_DATABASE else database


def _storage_values(storage: StorageSpec, objects: Objects, wrong: Collection[str]) -> Iterator[tuple[str, str, Any]]:
    """Yield the disks as the claims have them. Without a limit that can be read, no claim grows."""
    sizes = [read_claim(live).size for (kind, _), live in sorted(objects.items()) if kind == CLAIM]
    if sizes:
        storage = replace(storage, size=sizes[0]) if SIZE in wrong else storage
        storage = replace(storage, max_size=storage.size) if MAX_SIZE in wrong else storage
        yield from ((field, "storage", storage) for field in (SIZE, MAX_SIZE))


def _resource_values(
    objects: Objects, pods: Sequence[Pod], instances: Sequence[Instance]
) -> Iterator[tuple[str, str, Any]]:
    """Yield the same for class and resources, as instances without a class of their own have them."""
    plain = [i for i in instances if not i.instance_class]
    classes = [i.status.get("dbInstanceClass") for i in plain if not i.deleting]
    yield "spec.instance.dbInstanceClass", "instance_class", next((str(c) for c in classes if c is not None), None)
    newest = _newest_pod(objects, pods, {i.name for i in plain})
    resources = read_resources(newest) if newest else None
    yield "spec.instance.resources.cpu", "resources", resources
    yield "spec.instance.resources.memory", "resources", resources
    scratch = read_scratch(newest) if newest else None
    yield f"{SCRATCH}.size", "scratch", scratch
    yield f"{SCRATCH}.className", "scratch", scratch


def _backup_values(objects: Objects, pods: Sequence[Pod]) -> Iterator[tuple[str, str, Any]]:
    """Yield the backup as a materializer makes it."""
    made = (read_backup(objects.get(("Pod", pod.name)) or {}) for pod in pods if pod.component == MATERIALIZER)
    backup = next(filter(None, made), None)
    for field in (
        "spec.backup.url",
        "spec.backup.secret.name",
        "spec.backup.verifySchedule",
        "spec.backupRetentionPeriod",
    ):
        yield field, "backup", backup


def _newest_pod(objects: Objects, pods: Sequence[Pod], plain: set[str]) -> Manifest | None:
    """Return the newest live pod of the DBInstances in `plain`; None if they have none."""
    newest = max((p for p in pods if p.instance in plain), key=lambda p: p.created, default=None)
    return objects.get(("Pod", newest.name)) if newest else None
