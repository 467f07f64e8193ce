"""How members and instances learn a newer configuration from each other, and which members a configuration excludes.

This works without the Kubernetes API. A node refuses a message that was sent under a different configuration
generation, and attaches its whole configuration to the refusal. The outdated side adopts a well-formed newer
configuration if that is a valid direct successor of its own, or if two peers have reported it
(docs/design/storage-nodes.md#configuration-checks). A member that the configuration no longer names is retired: it
refuses all requests.
"""

from typing import Final

from borealis_engine.contract.encryption import may_replace
from borealis_engine.contract.volume import Member, MemberId, VolumeConfig, malformation
from borealis_engine.volume.core.journal import NOBODY
from borealis_engine.volume.core.messages import Reason, Refused

WITNESSES: Final = 2  # peers that must agree on a configuration that is not a direct successor
type Identities = tuple[tuple[str, str, str], ...]


def is_retired(config: VolumeConfig, member: MemberId) -> bool:
    """Return whether a storage node has left the configuration: it was replaced or removed, or its join was aborted."""
    return all(known.id != member for known in config.storage_nodes)


def is_reformatted(config: VolumeConfig, member: MemberId, disk_id: str | None) -> bool:
    """Return whether the member's disk was reformatted since the configuration recorded its ID.

    `disk_id` is None for a disk that could not be opened: it may be damaged or full, and is not known to be lost.
    A reformatted disk has lost its promises and its log, so like an empty disk it does not count towards a quorum.
    """
    if disk_id is None:
        return False
    return any(known.id == member and known.disk_id not in ("", disk_id) for known in config.storage_nodes)


def exclusion(config: VolumeConfig, member: MemberId, disk_id: str | None) -> str:
    """Return why the configuration excludes a member; empty if it does not."""
    if is_retired(config, member):
        return f"not a member of generation {config.generation} any more"
    if is_reformatted(config, member, disk_id):
        return "the disk was formatted again after it had become this member's: what it held is lost"
    return ""


def unfitness(
    before: VolumeConfig, after: VolumeConfig, member: MemberId, disk_id: str | None, *, holds_log: bool
) -> str:
    """Return why a configuration change takes a member out of service, or an empty string if it does not.

    A joining member may become a full member only if it holds the log. Otherwise it is treated as having lost its log.
    """
    joined = before.joining is not None and before.joining.member.id == member and after.joining is None
    gone = exclusion(after, member, disk_id)
    if not gone and joined and not holds_log:
        return f"a member of generation {after.generation} before it had caught up"
    return gone


def config_of(refused: Refused) -> VolumeConfig | None:
    """Return the configuration that a refusal carries, or None if there is none."""
    if refused.reason is not Reason.CONFIG:
        return None
    try:
        return VolumeConfig.from_json(refused.config)
    except KeyError, TypeError, ValueError:
        return None


def is_newer(offered: VolumeConfig, known: VolumeConfig) -> bool:
    """Return whether `offered` is a well-formed, newer configuration of the same volume, with no older key ring.

    The key ring is checked because the configuration holds its only copies, which a ConfigMap restored from an old
    backup must not overwrite. A volume that was rebuilt from another region counts as a different volume. Its pods are
    replaced instead of reconfigured, so that no process keeps the old log in memory.
    """
    same = (offered.cluster_uid, offered.rebuilds) == (known.cluster_uid, known.rebuilds)
    newer = same and offered.version > known.version and len(offered.members) >= len(known.members)
    return newer and may_replace(offered.key_ring, known.key_ring) and not malformation(offered)


def _identities(members: tuple[Member, ...]) -> Identities:
    return tuple((member.id, member.name, member.zone) for member in members)


def is_successor(offered: VolumeConfig, known: VolumeConfig) -> bool:
    """Return whether `offered` may follow `known` directly.

    That is the case if only addresses have changed, or if it is the next step of a member replacement.
    """
    before = _identities(known.members)
    after = _identities(offered.members)
    joins = known.joining
    joined = offered.joining
    if offered.generation == known.generation:
        return (after, joined and _identities((joined.member,))) == (before, joins and _identities((joins.member,)))
    if offered.generation != known.generation + 1 or not offered.sealed:
        return False
    if joins is None:
        return after == before and (joined is not None) == known.sealed
    return joined is None and after in (before, _identities(known.next_members))


class ConfigGossip:
    """Decides whether to trust a newer volume configuration that a peer has reported.

    A single peer may be wrong. Its report is therefore accepted only if it is a valid direct successor of the known
    configuration, or if a second peer reports the same.
    """

    def __init__(self) -> None:
        self._reports: dict[str, VolumeConfig] = {}  # by peer: the last newer configuration that it reported

    def accepts(self, offered: VolumeConfig, known: VolumeConfig, source: str) -> bool:
        """Return whether to adopt `offered`, which the peer `source` reports now.

        It must be newer, and either follow `known` directly or have been reported by another peer as well.
        """
        if not is_newer(offered, known):
            return False
        self._reports[source] = offered
        membership = (offered.generation, _identities(offered.everyone))
        same = [each for each in self._reports.values() if (each.generation, _identities(each.everyone)) == membership]
        return is_successor(offered, known) or len(same) >= min(WITNESSES, len(known.members))


def notice(config: VolumeConfig) -> Refused:
    """Return the message that notifies a peer of a newer configuration: a `Refused` with reason CONFIG."""
    generation = config.generation
    text = config.to_json()
    message = f"generation {generation} is in force"
    return Refused(reason=Reason.CONFIG, promised=NOBODY, generation=generation, config=text, message=message)
