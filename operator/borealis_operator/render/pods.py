"""Render the pods of storage nodes, instances and materializers, and the claims of storage nodes.

All pods are restricted in the sense of the Pod Security Standards, and get every path from their environment.
"""

from collections.abc import Collection, Mapping
from typing import Final

from borealis_engine.contract import names
from borealis_engine.contract.backup import BackupPlace
from borealis_engine.contract.volume import Member, VolumeConfig

from borealis_operator.api.backup import STORE
from borealis_operator.api.cluster import Cluster
from borealis_operator.api.fields import Object
from borealis_operator.api.names import (
    ANNOTATION_INHERITS,
    ANNOTATION_MEMBER,
    ANNOTATION_PAGES,
    ANNOTATION_ZONE,
    INSTANCE,
    LABEL_CLUSTER,
    LABEL_COMPONENT,
    LABEL_HOSTNAME,
    LABEL_INSTANCE,
    LABEL_ZONE,
    MATERIALIZER,
    STORAGE,
    origin_label,
    tls_name,
)
from borealis_operator.api.resources import ANNOTATION_RESOURCES, DEFAULT_CPU, Resources, describe_resources
from borealis_operator.api.scratch import DATA, Scratch
from borealis_operator.api.source import Origin
from borealis_operator.render.metadata import render_metadata

USER: Final = 10001
GUEST_TLS_PATH: Final = "/etc/borealis/guest-{}-tls"
BACKUP_PATH: Final = "/etc/borealis/backup"  # the Secret with settings of the object store
SOURCE_PATH: Final = "/etc/borealis/source"  # the same for the backup that the volume began with
TLS_PATH: Final = "/etc/borealis/tls"
DATA_PATH: Final = "/var/lib/borealis"
RUN_PATH: Final = "/run/borealis"
TMP_PATH: Final = "/tmp"
SCRAPED: Final = {"prometheus.io/scrape": "true", "prometheus.io/port": str(names.PROBE_PORT)}
SHM_PATH: Final = "/dev/shm"  # PostgreSQL's dynamic shared memory; a container's own is 64 MiB


def render_pvc(cluster: Cluster, member: Member, *, size: str = "", pages: bool = False) -> Object:
    """Return the claim of one storage node. It has the pod's name, and notes the member that may format its disk.

    That of a page node (`pages`) notes all that the configuration needs to know of it.
    """
    storage = cluster.spec.storage
    spec: Object = {
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": size or storage.size}},
    }
    if storage.class_name:
        spec["storageClassName"] = storage.class_name
    labels = {LABEL_COMPONENT: STORAGE}
    annotations = {ANNOTATION_MEMBER: str(member.id)}
    if pages:
        annotations |= {ANNOTATION_PAGES: member.zone, ANNOTATION_INHERITS: str(member.inherits)}
    metadata = render_metadata(cluster, member.name, labels=labels, annotations=annotations)
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec}


def render_storage_pod(
    cluster: Cluster,
    member: Member,
    config: VolumeConfig,
    *,
    pinned: bool,
    apart: Collection[str],
    avoid: Collection[str],
) -> Object:
    """Return the pod of one storage node.

    `pinned` binds it to its zone. It keeps off the host names in `apart` if it can, and never goes to those in `avoid`.
    It may format an empty disk only before the configuration is sealed, or while it joins. A page node may until the
    configuration has the number of its disk.
    """
    joins = config.joining is not None and config.joining.member.id == member.id
    joins = joins or (member in config.page_nodes and not member.disk_id)
    env = {
        **_common_env(cluster, member.zone, config),
        names.ENV_MEMBER_ID: str(member.id),
        names.ENV_FORMAT: "false" if config.sealed and not joins else "true",
    }
    volumes: list[Object] = [
        {"name": "data", "persistentVolumeClaim": {"claimName": member.name}},
        _secret_volume(cluster, names.ROLE_STORAGE),
        {"name": "tmp", "emptyDir": {}},
    ]
    container = _container(cluster, STORAGE, "borealis-storage", env)
    container["ports"].append({"name": "log", "containerPort": names.LOG_PORT})
    pod = _pod(
        cluster, member.name, STORAGE, container, volumes, zone=member.zone, pinned=pinned, grace=15, avoid=avoid
    )
    if apart:
        pod["spec"]["affinity"].setdefault("nodeAffinity", {}).update(_prefer_elsewhere(apart))
    return pod


def _prefer_elsewhere(apart: Collection[str]) -> Object:
    others = {"key": LABEL_HOSTNAME, "operator": "NotIn", "values": sorted(apart)}
    term = {"weight": 100, "preference": {"matchExpressions": [others]}}
    return {"preferredDuringSchedulingIgnoredDuringExecution": [term]}


def render_instance_pod(
    cluster: Cluster,
    instance: str,
    name: str,
    config: VolumeConfig,
    *,
    zone: str,
    pinned: bool,
    avoid: Collection[str],
    resources: Resources,
) -> Object:
    """Return a pod of one DBInstance. It holds nothing durable, and never goes to the host names in `avoid`."""
    container, volumes = _database_container(cluster, INSTANCE, "borealis-agent", config, zone, resources)
    container["ports"].append({"name": "postgresql", "containerPort": names.POSTGRES_PORT})
    pod = _pod(cluster, name, INSTANCE, container, volumes, zone=zone, pinned=pinned, grace=30, avoid=avoid)
    pod["metadata"]["labels"][LABEL_INSTANCE] = instance
    pod["metadata"]["annotations"][ANNOTATION_RESOURCES] = describe_resources(resources)
    if (origin := cluster.spec.origin) is not None:
        container["env"] += _describe_origin(cluster, origin)
    _let_read(pod, config)
    return pod


def _describe_origin(cluster: Cluster, origin: Origin) -> list[Object]:
    """Return the variables that say with which content the volume is to begin."""
    env = [{"name": names.ENV_SOURCE_POINT, "value": origin.point}]
    if (backup := origin.backup) is not None:
        master = cluster.spec.master_username
        place = BackupPlace(url=backup.url, cluster=origin.cluster, uid=backup.uid, master_username=master)
        env.append({"name": names.ENV_SOURCE_BACKUP, "value": place.to_json()})
    return env


def _mount_secret(pod: Object, secret: str, *, name: str, path: str, variable: str) -> None:
    """Add a Secret to a pod, if one is named. One that is missing holds up no pod; its files come once it is there."""
    (container,) = pod["spec"]["containers"]
    if secret:
        container["env"].append({"name": variable, "value": path})
        container["volumeMounts"].append({"name": name, "mountPath": path, "readOnly": True})
        source = {"secretName": secret, "defaultMode": 0o440, "optional": True}
        pod["spec"]["volumes"].append({"name": name, "secret": source})


def _let_read(pod: Object, config: VolumeConfig) -> None:
    """Let a pod read the origins of its volume. It may outlive them, and must still start then."""
    if (backup := config.backup_read) is not None:
        _mount_secret(pod, backup.secret, name="source", path=SOURCE_PATH, variable=names.ENV_SOURCE_SECRET_DIR)
    for number, origin in enumerate(config.origins):
        secret, variable = tls_name(origin.cluster, names.ROLE_GUEST), names.ENV_GUEST_TLS_DIR.format(number)
        _mount_secret(pod, secret, name=f"guest-{number}", path=GUEST_TLS_PATH.format(number), variable=variable)
        pod["metadata"]["labels"][origin_label(origin.cluster)] = "true"


def render_materializer_pod(
    cluster: Cluster,
    name: str,
    config: VolumeConfig,
    *,
    zone: str,
    pinned: bool,
    avoid: Collection[str],
    resources: Resources,
) -> Object:
    """Return a pod that makes images of the volume, and its backup. Like an instance's, it holds nothing durable.

    It keeps off the Kubernetes nodes of instances if it can.
    """
    container, volumes = _database_container(cluster, MATERIALIZER, "borealis-materializer", config, zone, resources)
    pod = _pod(cluster, name, MATERIALIZER, container, volumes, zone=zone, pinned=pinned, grace=10)
    pod["spec"]["affinity"] = render_affinity(cluster, INSTANCE, zone=zone, pinned=pinned, avoid=avoid)
    _let_read(pod, config)
    if (backup := cluster.spec.backup) is not None:
        place = BackupPlace(
            url=backup.url,
            cluster=cluster.name,
            master_username=cluster.spec.master_username,
            retention_days=backup.retention_days,
            verify_schedule=backup.verify_schedule,
        )
        container["env"].append({"name": names.ENV_BACKUP, "value": place.to_json()})
        _mount_secret(pod, backup.secret, name=STORE, path=BACKUP_PATH, variable=names.ENV_BACKUP_SECRET_DIR)
    return pod


def _database_container(
    cluster: Cluster, name: str, command: str, config: VolumeConfig, zone: str, resources: Resources
) -> tuple[Object, list[Object]]:
    """Return a container with a PostgreSQL that is attached to the volume, and the pod's volumes."""
    env = {
        **_common_env(cluster, zone, config),
        names.ENV_RUN_DIR: RUN_PATH,
        names.ENV_ENGINE_VERSION: cluster.spec.engine_version,
    }
    container = _container(cluster, name, command, env)
    container["volumeMounts"] += [
        {"name": "run", "mountPath": RUN_PATH},
        {"name": "shm", "mountPath": SHM_PATH},
    ]
    container["resources"] = render_resources(resources)
    return container, [
        _scratch_volume(cluster.spec.scratch),
        _secret_volume(cluster, names.ROLE_INSTANCE),
        {"name": "run", "emptyDir": {"medium": "Memory"}},
        {"name": "shm", "emptyDir": {"medium": "Memory"}},
        {"name": "tmp", "emptyDir": {}},
    ]


def render_resources(asked: Resources) -> Object:
    """Return requests and limits of a container: memory is reserved and limited alike, a processor only reserved."""
    memory = {"memory": asked.memory} if asked.memory else {}
    limits = {"limits": memory} if memory else {}
    return {"requests": {"cpu": asked.cpu or DEFAULT_CPU, **memory}, **limits}


def _scratch_volume(scratch: Scratch) -> Object:
    """Return the volume of an instance's data directory.

    Kubernetes makes and deletes the claim of an ephemeral volume with the pod. It has no label of the cluster, so the
    operator never takes it for the claim of a storage node.
    """
    if not scratch.size:
        return {"name": DATA, "emptyDir": {}}
    claim: Object = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": scratch.size}}}
    if scratch.class_name:
        claim["storageClassName"] = scratch.class_name
    return {"name": DATA, "ephemeral": {"volumeClaimTemplate": {"spec": claim}}}


def _common_env(cluster: Cluster, zone: str, config: VolumeConfig) -> dict[str, str]:
    return {
        names.ENV_CLUSTER: cluster.name,
        names.ENV_CLUSTER_UID: cluster.uid,
        names.ENV_ZONE: zone,
        names.ENV_TLS_DIR: TLS_PATH,
        names.ENV_VOLUME: config.to_json(),
        names.ENV_DATA_DIR: DATA_PATH,
        names.ENV_LEASE_SECONDS: f"{names.DEFAULT_LEASE_S:g}",
    }


def _container(cluster: Cluster, name: str, command: str, env: Mapping[str, str]) -> Object:
    variables: list[Object] = [{"name": key, "value": value} for key, value in env.items()]
    for key, path in (
        (names.ENV_POD_NAME, "metadata.name"),
        (names.ENV_POD_UID, "metadata.uid"),
        (names.ENV_POD_IP, "status.podIP"),
    ):
        variables.append({"name": key, "valueFrom": {"fieldRef": {"fieldPath": path}}})
    return {
        "name": name,
        "image": cluster.spec.image,
        "command": [command],
        "env": variables,
        "ports": [
            {"name": "control", "containerPort": names.CONTROL_PORT},
            {"name": "probe", "containerPort": names.PROBE_PORT},
        ],
        "volumeMounts": [
            {"name": "data", "mountPath": DATA_PATH},
            {"name": "tls", "mountPath": TLS_PATH, "readOnly": True},
            {"name": "tmp", "mountPath": TMP_PATH},
        ],
        "livenessProbe": _probe("/healthz", period=5, failures=6),
        "readinessProbe": _probe("/readyz", period=1, failures=4),  # a new reader serves once it is seen
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"]},
        },
    }


def _probe(path: str, *, period: int, failures: int) -> Object:
    return {
        "httpGet": {"path": path, "port": names.PROBE_PORT},
        "periodSeconds": period,
        "timeoutSeconds": 3,
        "failureThreshold": failures,
    }


def _secret_volume(cluster: Cluster, role: str) -> Object:
    return {"name": "tls", "secret": {"secretName": tls_name(cluster.name, role), "defaultMode": 0o440}}


def _pod(
    cluster: Cluster,
    name: str,
    component: str,
    container: Object,
    volumes: list[Object],
    *,
    zone: str,
    pinned: bool,
    grace: int,
    avoid: Collection[str] = (),
) -> Object:
    annotations = {ANNOTATION_ZONE: zone, **SCRAPED}
    metadata = render_metadata(cluster, name, labels={LABEL_COMPONENT: component}, annotations=annotations)
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": metadata,
        "spec": {
            "restartPolicy": "Always",
            "terminationGracePeriodSeconds": grace,
            "automountServiceAccountToken": False,
            "enableServiceLinks": False,
            "securityContext": {
                "runAsNonRoot": True,
                "runAsUser": USER,
                "runAsGroup": USER,
                "fsGroup": USER,
                "fsGroupChangePolicy": "OnRootMismatch",
                "seccompProfile": {"type": "RuntimeDefault"},
            },
            "affinity": render_affinity(cluster, component, zone=zone, pinned=pinned, avoid=avoid),
            "containers": [container],
            "volumes": volumes,
        },
    }


def render_affinity(cluster: Cluster, component: str, *, zone: str, pinned: bool, avoid: Collection[str]) -> Object:
    """Return the affinity of a pod: bound to its zone if `pinned`, and apart from pods of its component if possible."""
    terms: list[Object] = []
    if pinned:
        terms.append({"key": LABEL_ZONE, "operator": "In", "values": [zone]})
    if avoid:
        terms.append({"key": LABEL_HOSTNAME, "operator": "NotIn", "values": sorted(avoid)})
    affinity: Object = {
        "podAntiAffinity": {
            "preferredDuringSchedulingIgnoredDuringExecution": [
                {
                    "weight": 100,
                    "podAffinityTerm": {
                        "topologyKey": LABEL_HOSTNAME,
                        "labelSelector": {"matchLabels": {LABEL_CLUSTER: cluster.name, LABEL_COMPONENT: component}},
                    },
                }
            ]
        }
    }
    if terms:
        required = {"nodeSelectorTerms": [{"matchExpressions": terms}]}
        affinity["nodeAffinity"] = {"requiredDuringSchedulingIgnoredDuringExecution": required}
    return affinity
