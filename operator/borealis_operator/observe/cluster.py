"""Collect the `Facts` for one reconcile pass: live objects, agent statuses, and the operator's settings and memory."""

import asyncio
import contextlib
import secrets
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

from borealis_engine.contract.logins import IdentityKind
from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.api.adoption import ANNOTATION_VOLUME_ID, Stage
from borealis_operator.api.backtrack import parse_backtrack
from borealis_operator.api.catalogue import Catalogue
from borealis_operator.api.clone import Clone, read_clones
from borealis_operator.api.cluster import Cluster, ClusterKey
from borealis_operator.api.declared import DATABASE, ROLE, Declaration, parse_declaration
from borealis_operator.api.errors import AgentError, Conflict, KubeDown, KubeError, NameTaken, NotFound
from borealis_operator.api.fields import Manifest, Object, section
from borealis_operator.api.forgiving import Faults
from borealis_operator.api.labels import SELECTING, find_foreign_disks, has_owner, is_owned
from borealis_operator.api.live import read_secret
from borealis_operator.api.names import (
    LABEL_CLUSTER,
    LABEL_MANAGED,
    MANAGER,
    PROXY,
    cluster_selector,
    origin_label,
    tls_name,
    volume_name,
)
from borealis_operator.kube.port import Kube
from borealis_operator.observe.last_known_good import with_last_known_good
from borealis_operator.observe.lost_labels import Objects, find_unlabelled, restore_labels
from borealis_operator.observe.needed_snapshots import find_needed_snapshots
from borealis_operator.observe.objects import (
    read_address,
    read_instances,
    read_pod,
    read_snapshots,
    read_volume,
)
from borealis_operator.observe.orphaned_clones import find_clones
from borealis_operator.observe.port import Agents, Credentials
from borealis_operator.observe.source import find_source_volume
from borealis_operator.observe.surroundings import Surroundings
from borealis_operator.observe.token_issuer import read_token_issuer
from borealis_operator.plan.cluster.removal import keeps_dependents
from borealis_operator.plan.facts import Facts, Memory, Pod
from borealis_operator.plan.retention.notice import with_retention
from borealis_operator.render.autoscaling import AUTOSCALER
from borealis_operator.render.budgets import BUDGET
from borealis_operator.render.policies import POLICY

ORPHANED: Final = (
    "it is part of the volume of an earlier DBCluster, and is left untouched: {}, give this DBCluster another name, or "
    "delete the earlier cluster's objects if you no longer need its data"
)
USERS_KINDS: Final = ("DBInstance", "Snapshot", "Backtrack", "DBCluster")
OWN_KINDS: Final = (
    "Pod",
    "PersistentVolumeClaim",
    "Service",
    "EndpointSlice",
    "Secret",
    "ConfigMap",
    AUTOSCALER,
    POLICY,
)


async def observe_cluster(
    kube: Kube,
    agents: Agents,
    cluster: Cluster,
    faults: Faults,
    *,
    catalogue: Catalogue,
    memory: Memory,
    now: float,
    surroundings: Surroundings,
) -> Facts:
    """Collect all inputs for one pass of `cluster`. `faults` are the validation errors of its spec."""
    token_issuer = await read_token_issuer(kube, cluster.spec.iam)  # first: the agents' statuses must be fresh
    facts = await _observe_live(kube, agents, cluster, faults, now=now)
    return replace(
        with_retention(facts),
        nodes=surroundings.nodes,
        nodes_error=surroundings.error,
        storage_classes=surroundings.storage_classes,
        classes=catalogue.classes,
        images=catalogue.images,
        operator_peer=catalogue.operator_peer,
        memory=memory,
        token_issuer=token_issuer,
    )


async def _observe_live(kube: Kube, agents: Agents, cluster: Cluster, faults: Faults, *, now: float) -> Facts:
    """Read the cluster's Kubernetes objects and its agents' statuses, as input for a reconcile pass."""
    objects = await _list_own(kube, cluster)  # before Snapshots and clones: see `plan.storage.pins`
    lists, (declarations, user_secrets), (budgets, budgets_error) = await asyncio.gather(
        asyncio.gather(*(kube.list(kind, cluster.key.namespace) for kind in USERS_KINDS)),
        _read_declarations(kube, cluster, objects),
        _list_budgets(kube, cluster.key.namespace),
    )
    raw_instances, snapshots, backtracks, clusters = lists
    own_budgets = {(BUDGET, b["metadata"]["name"]): b for b in budgets if is_owned(b, cluster.uid)}
    instances, instance_faults = read_instances(raw_instances, cluster.name)
    found = {**objects, **own_budgets, **await find_unlabelled(kube, cluster, objects, {i.name for i in instances})}
    objects, stripped = restore_labels(found, cluster.name)
    pods = await _observe_pods(agents, cluster, objects)
    volume = read_volume(objects.get(("ConfigMap", volume_name(cluster.name))))
    own_snapshots = read_snapshots(snapshots, cluster.name, cluster.volume_id)
    is_restored = cluster.adoption is not None and cluster.adoption.stage is Stage.COMPARING
    lends = cluster.deleting or (volume and volume.config.loans)
    clones = await find_clones(kube, cluster.key.namespace, clusters) if lends else read_clones(clusters)
    return Facts(
        cluster=with_last_known_good(cluster, faults, objects, pods, instances),
        now=now,
        entropy=secrets.token_hex(16),
        pods=tuple(pod for pod in pods if pod.component != PROXY),
        proxies=tuple(pod for pod in pods if pod.component == PROXY),
        instances=instances,
        volume=volume,
        remembered={} if volume and not is_restored else await _ask_configurations(agents, pods),
        stripped=stripped,
        objects=objects,
        user_secrets=user_secrets,
        snapshots=own_snapshots,
        snapshot_names=frozenset(each["metadata"]["name"] for each in snapshots),
        needed_snapshots=await find_needed_snapshots(kube, cluster, clusters, own_snapshots, volume, now=now),
        backtracks=tuple(each for each in map(parse_backtrack, backtracks) if each.cluster == cluster.name),
        declarations=declarations,
        clones=clones,
        guest_pods=await _find_guest_pods(kube, agents, cluster.key, clones),
        source_volume=await find_source_volume(kube, cluster, volume),
        faults=(*faults, *instance_faults),
        other_budgets=tuple(b for b in budgets if not is_owned(b, cluster.uid)),
        budgets_error=budgets_error,
        taken=frozenset(i["metadata"]["name"] for i in raw_instances),
    )


async def list_objects(kube: Kube, key: ClusterKey) -> Objects:
    """Return all objects that the operator made for a cluster, by (kind, name); DBInstances are not among them."""
    selectors = dict.fromkeys(OWN_KINDS, cluster_selector(key.name)) | {"Service": f"{LABEL_CLUSTER}={key.name}"}
    lists = await asyncio.gather(*(kube.list(k, key.namespace, selector=selectors[k]) for k in OWN_KINDS))
    return {
        (kind, o["metadata"]["name"]): {"kind": kind, **o}
        for kind, found in zip(OWN_KINDS, lists, strict=True)
        for o in found
        if o["metadata"]["labels"].get(LABEL_MANAGED) in (MANAGER, SELECTING)
    }


async def _list_own(kube: Kube, cluster: Cluster) -> Objects:
    """List the cluster's objects. Raise NameTaken if some belong to an earlier cluster of the same name."""
    objects = await list_objects(kube, cluster.key)
    if cluster.deleting or not all(map(has_owner, objects.values())):
        # A write would give an orphaned object its owner back, and the garbage collector would then delete it
        latest = await kube.get("DBCluster", cluster.key.namespace, cluster.name)
        if latest["metadata"].get("deletionTimestamp") and keeps_dependents(latest, objects):
            raise Conflict("the DBCluster is being deleted without its objects")
    for (kind, name), live in objects.items():
        owners = live["metadata"].get("ownerReferences") or ()
        if any(o.get("kind") == "DBCluster" and o.get("uid") != cluster.uid for o in owners):
            raise NameTaken(kind, name)
    stored = objects.get(("ConfigMap", volume_name(cluster.name)))
    volume = read_volume(stored) if stored and not is_owned(stored, cluster.uid) else None
    if volume and volume.config.cluster_uid != cluster.volume_id:
        note = f"{ANNOTATION_VOLUME_ID}={volume.config.cluster_uid}"
        remedy = f"adopt it with `kubectl annotate dbcluster {cluster.name} -n {cluster.key.namespace} {note}`"
        raise NameTaken("ConfigMap", volume_name(cluster.name), ORPHANED.format(remedy))
    if volume is None and (disks := find_foreign_disks(objects, cluster.uid)):
        remedy = f"restore ConfigMap {volume_name(cluster.name)!r} to adopt it"
        raise NameTaken("PersistentVolumeClaim", disks[0], ORPHANED.format(remedy))
    return objects


async def _observe_pods(agents: Agents, cluster: Cluster, objects: Objects) -> tuple[Pod, ...]:
    """Subscribe to the statuses of the cluster's running pods, and return each pod with its agent's latest status."""
    pods = [o for (kind, _), o in objects.items() if kind == "Pod"]
    secret = tls_name(cluster.name, "operator")
    if live := objects.get(("Secret", secret)):
        credentials = Credentials(
            cluster_uid=cluster.volume_id,
            ca=read_secret(live, "ca.crt"),
            certificate=read_secret(live, "tls.crt"),
            key=read_secret(live, "tls.key"),
        )
        addresses = {
            p["metadata"]["uid"]: read_address(p, ip)
            for p in pods
            if (ip := section(p, "status").get("podIP")) and section(p, "status").get("phase") == "Running"
        }
        await agents.listen(cluster.key, credentials, addresses, max_lag_s=cluster.spec.max_lag_s)
    return tuple(read_pod(p, agents.latest(p["metadata"]["uid"])) for p in pods)


async def _read_declarations(
    kube: Kube, cluster: Cluster, objects: Objects
) -> tuple[tuple[Declaration, ...], dict[str, Object]]:
    """Return the cluster's Databases and DatabaseRoles, and the user-provided Secrets that the pass needs."""
    lists = await asyncio.gather(*(kube.list(kind, cluster.key.namespace) for kind in (DATABASE, ROLE)))
    declarations = tuple(
        parse_declaration(kind, raw, cluster.spec.engine)
        for kind, found in zip((DATABASE, ROLE), lists, strict=True)
        for raw in found
        if section(raw, "spec").get("clusterName") == cluster.name
    )
    roles = [each for each in declarations if each.kind == ROLE]
    rivals = (each.secret_name for each in roles if ("Secret", each.secret_name) not in objects)
    return declarations, await _read_user_secrets(kube, cluster, {*rivals, *(each.password_secret for each in roles)})


async def _read_user_secrets(kube: Kube, cluster: Cluster, more: Iterable[str]) -> dict[str, Object]:
    """Read the Secrets named in the spec or in `more`, and return those that exist, by name."""
    backup = cluster.spec.backup
    found = dict[str, Object]()
    access_keys = cluster.spec.iam.list_names(IdentityKind.ACCESS_KEY) if cluster.spec.iam else ()
    named = (cluster.spec.master_secret, cluster.spec.tls.server_secret, backup.secret if backup else "")
    kms = cluster.spec.kms_key.secret if cluster.spec.kms_key else ""
    for name in filter(None, (*named, *access_keys, kms, *more)):
        with contextlib.suppress(NotFound):
            found[name] = await kube.get("Secret", cluster.key.namespace, name)
    return found


async def _list_budgets(kube: Kube, namespace: str) -> tuple[list[Object], str]:
    """Return a namespace's PodDisruptionBudgets and an error text, which is set if an older chart denies access."""
    try:
        return await kube.list(BUDGET, namespace), ""
    except KubeDown:
        raise
    except KubeError as error:
        return [], str(error)


async def _ask_configurations(agents: Agents, pods: Iterable[Pod]) -> dict[str, VolumeConfig]:
    """Fetch the volume configuration that each storage node has on disk, keyed by member."""
    found = dict[str, VolumeConfig]()

    async def ask(pod: Pod, member: str) -> None:
        with contextlib.suppress(AgentError):
            found[member] = await agents.read_volume(pod.uid)

    await asyncio.gather(*(ask(pod, status.member) for pod in pods if (status := pod.storage_status)))
    return found


async def _find_guest_pods(
    kube: Kube, agents: Agents, key: ClusterKey, clones: Sequence[Clone]
) -> tuple[tuple[Pod, Manifest], ...]:
    """Return each pod of a clone that reads the volume of cluster `key`, with its live object.

    `clones` are the namespace's clusters that still depend on a source, including clones of clones. The pod statuses
    come from the connections that the clones' own passes maintain. A CA rollover of the cluster waits for these pods.
    """
    if not any(clone.source == key.name for clone in clones):
        return ()
    names = {clone.name for clone in clones}
    found = await kube.list("Pod", key.namespace, selector=f"{origin_label(key.name)}=true")
    return tuple(
        (read_pod(live, agents.latest(live["metadata"]["uid"])), live)
        for live in found
        if live["metadata"]["labels"].get(LABEL_CLUSTER) in names
    )
