"""Choose the volume's feature level, which decides the storage formats that its pods may write.

See docs/design/images.md#shards.
"""

from borealis_engine.contract.names import PROTOCOL
from borealis_engine.contract.versions import RELEASE_LEVELS
from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.api.cluster import COMPATIBLE_FIELD
from borealis_operator.plan.compatibility import find_common_level
from borealis_operator.plan.facts import Facts


def choose_level(facts: Facts, config: VolumeConfig) -> int:
    """Return the feature level that decides which storage formats the volume's pods may write.

    It is the highest level that the cluster's pods, its clones' pods and `spec.storage.compatibleWith` all allow. A new
    volume does not wait for its instances to report, because they run the same container image as its storage nodes.
    The level does not rise while `compatibleWith` is invalid.
    """
    pods = (*facts.pods, *(pod for pod, _ in facts.guest_pods))
    common = find_common_level(pods, before=config.level if config.sealed else PROTOCOL)
    if any(COMPATIBLE_FIELD.startswith(field) for field in facts.cluster.wrong_fields):
        return min(common, config.level)
    return int(min(common, RELEASE_LEVELS.get(facts.cluster.spec.storage.compatible_with, common)))
