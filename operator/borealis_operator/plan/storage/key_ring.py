"""Choose the key ring to store in an encrypted volume's configuration.

A key ring is the volume's set of data keys, encrypted under the KMS key. Agents propose rings to the operator in their
statuses.

Invariant: a volume has one set of data keys in its life. The first ring enters the configuration by compare-and-swap,
before any agent uses it, and a later one must have the same data keys. The operator never sees the keys in plaintext.

See docs/design/security.md#the-key-ring.
"""

from collections.abc import Iterable
from dataclasses import replace

from borealis_engine.contract.encryption import KeyState, KeyStatus, WrappedRing, may_replace
from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.plan.facts import Facts, Pod


def list_key_statuses(pods: Iterable[Pod]) -> dict[str, KeyStatus]:
    """Return the KMS key status of each reachable agent, by pod name."""
    found = {pod.name: status.key for pod in pods if (status := pod.instance_status) and status.key}
    return dict(sorted(found.items()))


def choose_key_ring(facts: Facts, config: VolumeConfig) -> WrappedRing | None:
    """Choose the key ring (the data keys, encrypted by the KMS key) to store in the volume configuration.

    After a rotation of the KMS key, the re-encrypted ring is chosen only once every agent that can use the key has
    proposed it. Kubelets update a Secret at different times, and an agent that lacks the new key version would conclude
    that the key was disabled. If the ConfigMap was restored from a backup and the storage nodes have a newer ring,
    their ring is used.
    """
    stored = config.key_ring
    held = (status.key_ring for pod in facts.storage_pods if (status := pod.storage_status) and status.key_ring)
    latest = max(held, key=lambda ring: ring.rotations, default=None)
    if not may_replace(stored, latest) and may_replace(latest, stored):
        return latest
    if stored is None:  # only instances know the source whose data keys a first ring may inherit
        makers = facts.gateway_pods if facts.awaits_seed else facts.instance_pods
        firsts = (key.offer for key in list_key_statuses(makers).values() if key.offer)
        return None if is_ring_lost(facts, config) else next(firsts, None)
    offers = [key.offer for key in list_key_statuses(facts.pods).values() if key.state is KeyState.AVAILABLE]
    kinds = {offer and (offer.version, offer.key_ids) for offer in offers}
    offer = offers[0] if len(kinds) == 1 else None
    if offer and offer.key_ids == stored.key_ids and offer.version != stored.version:
        return replace(offer, rotations=stored.rotations + 1)
    return stored


def is_ring_lost(facts: Facts, config: VolumeConfig) -> bool:
    """Return whether the configuration has lost a key ring that is in use, as after a restore from an old backup."""
    written = facts.cluster.status.epoch or any(s.has_image for p in facts.storage_pods if (s := p.storage_status))
    used = written or any(key.unwrapped for key in list_key_statuses(facts.pods).values())
    return config.encrypted and config.key_ring is None and bool(used)


def find_key_faults(facts: Facts) -> tuple[ConfigInvalid, ...]:
    """Return a validation error if the spec's KMS key differs from the volume's. Pods keep using the volume's key."""
    asked = facts.cluster.spec.kms_key
    has = facts.volume.config.kms_key_id if facts.volume else None
    asked_id = asked.id if asked else ""
    if has is None or has == asked_id:
        return ()
    problem = f"the volume is encrypted under {has}" if has else "the volume was created without encryption"
    remedy = "set it back; for another key, restore a Snapshot into a new DBCluster"
    return (ConfigInvalid("spec.kmsKeyId", f"{problem}, and that cannot change", remedy),)
