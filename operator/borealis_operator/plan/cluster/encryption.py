"""Report on an encrypted cluster's KMS key and instance disks, and propagate changes of the key's Secret quickly."""

from collections.abc import Iterator
from typing import Final

from borealis_engine.contract.encryption import KeyState, KeyStatus, WrappedRing
from borealis_engine.contract.status import InstanceStatus
from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.api.encryption import ENCRYPTED
from borealis_operator.api.fields import section
from borealis_operator.api.names import volume_name
from borealis_operator.api.pods.scratch import read_scratch
from borealis_operator.plan.actions import Patch
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.storage.key_ring import is_ring_lost, list_key_statuses

KEY_AVAILABLE: Final = "KeyAvailable"
KEY_CREDENTIALS: Final = "KeyCredentialsCurrent"
DISKS_ENCRYPTED: Final = "InstanceDisksEncrypted"
KEY_PENDING: Final = "KeyPending"
ANNOTATION_KEY_SECRET: Final = "borealis.dev/key-secret-version"


def key_secret_steps(facts: Facts) -> Iterator[Patch]:
    """Annotate the pods that mount the key's Secret with its resourceVersion.

    A kubelet refreshes mounted Secrets immediately when the pod changes. Otherwise it takes up to 90 seconds.
    """
    name = facts.volume.config.kms_secret if facts.volume else ""
    version = str(section(facts.user_secrets.get(name, {}), "metadata").get("resourceVersion", "missing"))
    for pod in _list_agent_pods(facts) if name else ():
        if section(facts.live("Pod", pod.name) or {}, "metadata", "annotations").get(ANNOTATION_KEY_SECRET) != version:
            yield Patch(kind="Pod", name=pod.name, body={"metadata": {"annotations": {ANNOTATION_KEY_SECRET: version}}})


def render_encryption_status(facts: Facts) -> dict[str, str] | None:
    """Return `status.encryption`; None for a cluster that is not encrypted."""
    if facts.volume is None or not (config := facts.volume.config).encrypted:
        return None
    return {"kmsKeyId": config.kms_key_id, "keyVersion": config.key_ring.version if config.key_ring else ""}


def encryption_conditions(facts: Facts) -> Iterator[Condition]:
    """Yield the conditions on KMS key availability and instance disk encryption, if the cluster is encrypted."""
    if facts.volume is not None and facts.volume.config.encrypted:
        yield _key_condition(facts, facts.volume.config)
        if warnings := sorted(key.warning for key in _list_last_statuses(facts).values() if key.warning):
            yield condition(KEY_CREDENTIALS, False, "TokenExpiring", warnings[0])
        if pods := [pod for pod in _list_agent_pods(facts) if pod.node]:
            yield _disks_condition(facts, pods)


def is_locked_out(facts: Facts, *, already: bool) -> bool:
    """Return whether the cluster has no writer because the KMS key is unavailable.

    `already` is True if the key was found unavailable earlier. The result then stays True until an agent has used the
    key, even if the agents have restarted and report no error yet.
    """
    keys = _list_last_statuses(facts).values()
    if any(key.state is KeyState.REFUSED for key in keys):
        return True
    return not any(key.unwrapped for key in keys) and (already or any(key.message for key in keys))


def _list_agent_pods(facts: Facts) -> list[Pod]:
    agents = (*facts.instance_pods, *facts.materializer_pods, *facts.gateway_pods)
    return [pod for pod in agents if not pod.terminating and not pod.over]


def _list_last_statuses(facts: Facts) -> dict[str, KeyStatus]:
    """Return the KMS key status that each agent last reported, by pod name.

    Unreachable agents are included, because an agent restarts when the KMS refuses its key. A restarted agent first
    tries the encrypted data keys that its pod was created with, which may need a KMS key version that has since been
    retired. Its errors are therefore ignored until it has received the current volume configuration.
    """
    revision = facts.volume.config.revision if facts.volume else 0
    return {
        pod.name: status.key
        for pod in _list_agent_pods(facts)
        if isinstance(status := pod.agent.status, InstanceStatus) and status.key
        if status.key.unwrapped or status.revision >= revision
    }


def _key_condition(facts: Facts, config: VolumeConfig) -> Condition:
    if is_ring_lost(facts, config):
        name = volume_name(facts.cluster.name)
        message = f"ConfigMap {name!r} lacks the key ring, and no storage node that has it answers: have their pods run"
        return condition(KEY_AVAILABLE, False, "KeyRingLost", message)
    last = sorted(_list_last_statuses(facts).items())
    for state, reason, effect in (
        (KeyState.REFUSED, "KeyRefused", "does not work until the key is back"),
        (
            KeyState.UNREACHABLE,
            "KmsUnreachable",
            "cannot be checked with the KMS; running pods continue, and new ones wait",
        ),
        (KeyState.AVAILABLE, "RotationFails", "works, but cannot rewrap the key ring"),
        (KeyState.PENDING, "SourceUnreadable", "cannot make a key ring"),
    ):
        for name, key in last:
            if key.state is state and key.in_grace:
                message = f"{key.message} ({name} still runs, and stops when the grace period ends)"
                return condition(KEY_AVAILABLE, False, "GracePeriod", message)
            if key.state is state and key.message:
                # Without a writer the message is that of condition Ready, and the command shows it once
                message = f"{key.message} ({name} {effect})" if facts.writer else key.message
                return condition(KEY_AVAILABLE, False, reason, message)
    if config.key_ring and any(key.unwrapped for key in list_key_statuses(facts.pods).values()):
        return _available_condition(facts, config, config.key_ring)
    before = facts.cluster.status.condition(KEY_AVAILABLE)
    if before.is_false and before.reason != KEY_PENDING:
        return condition(KEY_AVAILABLE, False, before.reason, before.message)
    message = "no instance has unwrapped the key ring yet"
    if facts.cluster.status.condition("PodsRunning").reason == "CrashLooping":
        message += "; pods of an engine image without encryption exit immediately: upgrade engine.images of the chart"
    return condition(KEY_AVAILABLE, False, KEY_PENDING, message)


def _available_condition(facts: Facts, config: VolumeConfig, ring: WrappedRing) -> Condition:
    """Return the condition KeyAvailable=True for the cluster's KMS key.

    After a key rotation, its reason shows whether a pod, the backup or the logs may still need an earlier version.
    """
    if any(key.offer for key in list_key_statuses(facts.pods).values()):
        message = f"the key has a new version, which not all pods have yet: keep version {ring.version}"
        return condition(KEY_AVAILABLE, True, "Rotating", message)
    backups = (status.backup for pod in facts.materializer_pods if (status := pod.instance_status))
    versions = {backup.key_version for backup in backups if backup and (backup.keeps_earlier or not config.rebuilds)}
    if facts.cluster.spec.backup and ring.version not in versions:
        message = f"the backup is not known to have the key ring under version {ring.version}: keep earlier versions"
        return condition(KEY_AVAILABLE, True, "BackupBehind", message)
    if _are_logs_behind(facts, ring):
        message = f"the exported logs are not known to have the key ring under version {ring.version}"
        return condition(KEY_AVAILABLE, True, "LogsBehind", f"{message}: keep earlier versions")
    return condition(KEY_AVAILABLE, True, "Available", f"encrypted under {ring.kms_key_id}, version {ring.version}")


def _are_logs_behind(facts: Facts, ring: WrappedRing) -> bool:
    """Return whether the cluster exports logs, and no instance has stored the rotated key ring beside them."""
    export = facts.cluster.spec.log_export
    if not ring.rotations or export is None or not export.url or export.owner:
        return False
    reports = (status.logs for pod in facts.instance_pods if (status := pod.instance_status))
    return not any(logs.key_version == ring.version for logs in reports if logs)


def _disks_condition(facts: Facts, pods: list[Pod]) -> Condition:
    """Return the InstanceDisksEncrypted condition. The instances' data directories hold unencrypted pages."""
    unverified = sorted(filter(None, {_find_unverified_disk(facts, pod) for pod in pods}))
    if not unverified:
        return condition(DISKS_ENCRYPTED, True, "Encrypted", "the instances' data directories are on encrypted disks")
    message = (
        f"instances keep unencrypted pages on disks that are not known to be encrypted ({', '.join(unverified)}): set "
        "spec.instance.scratch to a size and a className that encrypts; or, if they are encrypted, label the Node "
        f"or StorageClass {ENCRYPTED}=true"
    )
    return condition(DISKS_ENCRYPTED, False, "NotKnown", message)


def _find_unverified_disk(facts: Facts, pod: Pod) -> str:
    """Return the Node or StorageClass that backs a pod's data directory, or "" if it is known to be encrypted."""
    scratch = read_scratch(facts.live("Pod", pod.name) or {})
    if not scratch.size:
        labelled = any(node.name == pod.node and node.labels.get(ENCRYPTED) == "true" for node in facts.nodes)
        return "" if labelled else f"Node {pod.node}"
    name = scratch.class_name
    found = next((each for each in facts.storage_classes or () if (each.name == name if name else each.default)), None)
    if found is None:
        return f"StorageClass {name or '(default)'}"
    return "" if found.encrypted else f"StorageClass {found.name}"
