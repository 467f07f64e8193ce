"""The volume's configuration: its members and their addresses.

`generation` numbers the membership. Safety depends on it, so it changes only by compare-and-swap on the Kubernetes API.
`revision` numbers the changes of addresses within a generation; safety does not depend on addresses. Nodes keep the
configuration with the higher (generation, revision).

One member is replaced at a time, in two generations. Generation g+1 is the joint configuration: the old six members and
the one that is `joining`. Generation g+2 has the new member in the old one's place, once the new one has reported at
generation g+1 that it is `current`. If the replacement is given up, g+2 has the old six again.
docs/design/storage-nodes.md#replacing-a-member explains why two generations never make conflicting decisions.

A development volume has one member. It grows to six in the same way, by members that replace nobody
(docs/design/storage-nodes.md#development-volumes).

The storage nodes' weights (their relative shares of the blobs), and the fields of `VolumeConfig` from `page_nodes` on,
say how the volume keeps its pages. A change of them raises the revision, because no election depends on them.
"""

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, fields, replace
from functools import cache, lru_cache
from typing import Any, Final, NewType

import cattrs
from cattrs.gen import make_dict_structure_fn, make_dict_unstructure_fn, override

from borealis_engine.contract.backup import name_backup
from borealis_engine.contract.encryption import WrappedRing
from borealis_engine.contract.formats import REQUIRED, FormatTooNew, find_unknown, parse_value, render_value
from borealis_engine.contract.regions import GlobalConfig
from borealis_engine.contract.versions import Level

Lsn = NewType("Lsn", int)  # byte position in the WAL
Epoch = NewType("Epoch", int)  # number of a leadership; a writer's is its PostgreSQL timeline
MemberId = NewType("MemberId", str)  # 16 hex digits; a new disk is a new member
Generation = NewType("Generation", int)

MEMBERS = 6
WRITE_QUORUM = 4  # of six members; see `VolumeConfig.write_quorum`
PAGE_COPIES = 3
REPLAY_TARGET_S = 5.0
SPILL_LIMIT: Final = 100 << 30  # bytes
# An encrypted volume's JSON has its uid under another key. A release that cannot encrypt ignores fields that it does
# not know, and would write plain text; without the uid it refuses the configuration.
_UID: Final = "clusterUid"
_ENCRYPTED_UID: Final = "encryptedClusterUid"
_BACKUP_OWNER: Final = "backupOwner"


def majority(members: int) -> int:
    """Return the write quorum for a number of members: four of six, or one of one."""
    return members // 2 + 1


@dataclass(frozen=True, slots=True, kw_only=True)
class Member:
    """One storage node of the volume. `address` is the `ip:port` of its log protocol, or empty while unknown.

    `disk_id` is generated at random when the node's disk is formatted. The operator records it when the volume is
    sealed, or when a replacement completes. A disk with a different ID has been reformatted since. Until it is
    recorded, `disk_id` is empty and is not compared.

    `weight` 0 means that a page node is being drained: no blobs are assigned to it, and other nodes fetch the ones that
    it still holds.
    """

    id: MemberId
    name: str
    zone: str
    address: str = ""
    disk_id: str = ""
    weight: int = 1  # its relative share of the blobs in its zone: the size of its PVC in GiB
    inherits: MemberId = MemberId("")  # for a page node: its earliest predecessor, whose share of the blobs it keeps


@dataclass(frozen=True, slots=True, kw_only=True)
class Pin:
    """An LSN that must stay restorable: the volume keeps a page image at or below it, and the log from there on.

    The operator creates a pin for a Snapshot. The pin protects a member's log as soon as that member receives the
    configuration: from then on, the member ignores any retention floor (the LSN below which it may delete log) that was
    computed from an older configuration.
    """

    name: str  # the owner as shown to users, such as `Snapshot/before-the-change`
    lsn: Lsn


@dataclass(frozen=True, slots=True, kw_only=True)
class Joining:
    """A replacement under way: `member`, with a new identity and an empty disk, is to take the place of `replaces`."""

    member: Member
    replaces: MemberId = MemberId("")  # empty: the volume has fewer than six members, and gains one


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class LentImage:
    """A page image that storage nodes keep for a clone or a Snapshot, without the log that follows it."""

    clone: str  # uid of the DBCluster or the Snapshot
    image: str
    lsn: Lsn = Lsn(0)  # of a Snapshot of the present log. It outlasts the uid when Kubernetes objects are restored


@dataclass(frozen=True, slots=True, kw_only=True)
class OriginVolume:
    """The volume of another cluster, from which a clone reads the blobs that it does not have."""

    cluster: str  # name of the DBCluster
    config: VolumeConfig  # without its pins and origins


@dataclass(frozen=True, slots=True, kw_only=True)
class OriginBackup:
    """The backup from which a restored cluster reads the blobs that it does not have."""

    url: str
    cluster: str  # name of the DBCluster that was backed up
    borrower: str  # uid of the restored one
    uid: str = ""  # of the one that was backed up; empty: any cluster that had the name
    secret: str = ""  # name of the Secret with the store's keys
    begun: bool = False  # the volume had its first image before this revision


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeConfig:
    """The members of one volume and their addresses. While a member is `joining`, `members` are still the old six.

    If `pins` is None, a release without support for pins wrote or forwarded the configuration. Pins may exist, so no
    log and no image may be dropped.

    The JSON form has the fields in the order of their declaration and in camel case. It leaves out those that have
    their defaults.
    """

    cluster_uid: str  # the volume's ID: the uid of the DBCluster that created it
    generation: Generation
    revision: int
    sealed: bool
    members: tuple[Member, ...]
    development: bool = False  # it has fewer than six members on purpose, and not because one was dropped by mistake
    joining: Joining | None = None
    page_nodes: tuple[Member, ...] = ()  # storage nodes that keep pages only, and no log
    page_copies: int = PAGE_COPIES
    pins: tuple[Pin, ...] | None = ()
    # The Snapshots that the backup is to keep. They hold nothing on the volume. None: unknown, so none is released
    backup_pins: tuple[Pin, ...] | None = None
    # The same for each history that a rebuild has ended, oldest first. If a history has no entry, its pins are unknown
    earlier_pins: tuple[tuple[Pin, ...], ...] = ()
    replay_target: float = REPLAY_TARGET_S  # seconds that it may take to replay the log since the newest image
    loans: tuple[LentImage, ...] = ()
    origins: tuple[OriginVolume, ...] = ()  # of a clone, until it has all blobs: its source, that one's source, ...
    origin_backup: OriginBackup | None = None  # of a cluster that was restored from one, until it has all blobs
    copy_on_write: bool = False  # the blobs of the origins are not copied
    kms_key_id: str = ""  # set in the first configuration, and immutable; empty: the volume is not encrypted
    kms_secret: str = ""  # name of the Secret that agents mount for that key
    key_ring: WrappedRing | None = None  # its data keys never change; nothing is written before it is here
    regions: GlobalConfig | None = None  # None: the cluster is not part of a global database
    sized_defaults: bool = False  # defaults of parameters follow the instance class; not on a volume of release 0.2.0
    private_statements: bool = False  # spec.publicStatements defaults to false; not on a volume of release 0.3.0
    binlog_retention: float = 0.0  # seconds for which instances offer the binlog to outside consumers
    consumed_from: Lsn = Lsn(0)  # the volume keeps its log from here on for them, without an image; 0: it keeps none
    backup_owner: str = ""  # uid of the DBCluster that last adopted restored disks: their log needs another backup
    spill_limit: int = SPILL_LIMIT  # bytes of spilled pages of one instance, above which its files cannot grow
    level: int = 0  # the `versions.Level` that all pods have: no pod writes a format that needs a higher one
    snapshot_due: Pin | None = None  # the Snapshot of which the materializer is to make an image
    back_pressure: bool = True  # the writer slows down while the materializer is far behind
    paced_by_cost: bool = False  # under load, a costly image may come later than `replay_target` asks
    sized_materializer: bool = False  # its default size follows the instance class; not on a volume of release 0.4.0
    confined_servers: bool = False  # the default of spec.instance.confinement
    undisrupted_writer: bool = False  # Karpenter is asked not to evict the writer
    # Fields of a later release (contract.formats) as JSON text, keyed by the path of their object. A member or a pin
    # thus keeps them for as long as it exists, even though the operator recreates its value.
    unknown: str = field(default="", repr=False)

    @property
    def write_quorum(self) -> int:
        """How many members must store a commit, or promise an epoch."""
        return majority(len(self.members))

    @property
    def read_quorum(self) -> int:
        """The number of members that must answer for at least one to have each acknowledged write: three of six."""
        return len(self.members) - self.write_quorum + 1

    @property
    def next_members(self) -> tuple[Member, ...]:
        """The volume's members as they will be once the joining storage node has become a full member.

        The new member takes the position of the member that it replaces, or is appended if it replaces none.
        """
        if (joins := self.joining) is None:
            return self.members
        if not joins.replaces:
            return (*self.members, joins.member)
        return tuple(joins.member if member.id == joins.replaces else member for member in self.members)

    def admit(self, joined: Member) -> VolumeConfig:
        """Return the configuration in which the joining member is a full member. `joined` includes its disk ID."""
        members = tuple(joined if member.id == joined.id else member for member in self.next_members)
        return replace(self, members=members, joining=None, development=len(members) < MEMBERS)

    @property
    def encrypted(self) -> bool:
        """Whether agents encrypt the volume."""
        return bool(self.kms_key_id)

    @property
    def image_format(self) -> int:
        """The version number of the storage format in which new page images are written."""
        return 2 if self.level >= Level.SAFEGUARDS else 1

    @property
    def is_secondary(self) -> bool:
        """Whether this region must not run a writer, because another region is the primary or is about to be."""
        return self.regions is not None and not self.regions.writes

    @property
    def rebuilds(self) -> int:
        """How often the volume has been recreated from another region."""
        return self.regions.rebuilds if self.regions else 0

    @property
    def failovers(self) -> int:
        """The number of region failovers, in which the new primary did not wait for the old primary's log."""
        return self.regions.mandate.failovers if self.regions else 0

    @property
    def backup_prefix(self) -> str:
        """The uid with which the names of all of this cluster's backup folders begin."""
        return self.backup_owner or self.cluster_uid

    @property
    def backup_uid(self) -> str:
        """The name of the volume's folder in the backup store."""
        return name_backup(self.backup_prefix, self.rebuilds)

    @property
    def borrows(self) -> bool:
        """Whether this cloned or restored volume may still need page blobs from its source volume or backup."""
        return bool(self.origins or self.origin_backup)

    @property
    def backup_read(self) -> OriginBackup | None:
        """The backup from which this volume, or the volume that it was cloned from, still reads blobs."""
        return self.origin_backup or (self.origins[-1].config.origin_backup if self.origins else None)

    @property
    def page_keepers(self) -> tuple[Member, ...]:
        """The storage nodes to which page blobs are assigned.

        These are the members as they will be after any pending replacement, and the page nodes not being drained.
        """
        return (*self.next_members, *(node for node in self.page_nodes if node.weight))

    @property
    def zone_copies(self) -> int:
        """How many storage nodes of each of the three zones keep a blob."""
        return max(1, self.page_copies // 3)

    @property
    def everyone(self) -> tuple[Member, ...]:
        """The volume's members, plus the storage node that is joining as a new member, if there is one."""
        return self.members if self.joining is None else (*self.members, self.joining.member)

    @property
    def storage_nodes(self) -> tuple[Member, ...]:
        """All storage nodes of the volume: the members, the joining member, and the page nodes."""
        return (*self.everyone, *self.page_nodes)

    @property
    def lent(self) -> frozenset[str]:
        """The names of the page images that this volume retains because clones or Snapshots need them."""
        return frozenset(loan.image for loan in self.loans)

    @property
    def version(self) -> tuple[int, int]:
        """The pair (generation, revision). Nodes keep the configuration with the higher version."""
        return (self.generation, self.revision)

    @lru_cache(maxsize=16)  # noqa: B019 - few frozen values; each refusal of a generation renders one
    def to_json(self) -> str:
        """Return the JSON form that the environment, the ConfigMap and the log protocol carry."""
        values = _JSON.unstructure(self)
        raw = {key: values[key] for key in _list_keys(VolumeConfig).values() if values.get(key) is not None}
        kept = json.loads(self.unknown or "{}")
        for place, found, _ in _list_objects(raw):
            found.update(kept.get(place, {}))
        if self.backup_owner:  # a release that ignored it would write into the earlier backup
            raw[REQUIRED] = sorted({*raw.get(REQUIRED, ()), _BACKUP_OWNER})
        if self.encrypted:
            raw[_ENCRYPTED_UID] = raw.pop(_UID)
        return json.dumps(raw, separators=(",", ":"))

    @classmethod
    @lru_cache(maxsize=16)
    def from_json(cls, text: str) -> VolumeConfig:
        """Parse `to_json`; KeyError, TypeError or ValueError on anything else.

        Use `parse` for text that may be damaged.
        """
        raw: dict[str, Any] = json.loads(text)
        if not isinstance(raw, dict):
            raise TypeError("an object is expected")
        if _ENCRYPTED_UID in raw:
            raw[_UID] = raw.pop(_ENCRYPTED_UID)
        if raw.get(REQUIRED) == [_BACKUP_OWNER]:
            del raw[REQUIRED]
        kept = {place: new for place, found, known in _list_objects(raw) if (new := find_unknown(found, known))}
        config = _JSON.structure({"pins": None, **raw}, cls)
        return replace(config, unknown=json.dumps(kept, sort_keys=True)) if kept else config


def parse(text: str) -> VolumeConfig:
    """Parse a configuration that may be damaged or written by hand. ValueError says what is wrong with it."""
    try:
        config = VolumeConfig.from_json(text)
    except FormatTooNew:
        raise
    except (KeyError, TypeError, ValueError) as error:
        raise ValueError(f"not a volume configuration: {error!r}") from error
    if wrong := malformation(config):
        raise ValueError(f"no possible volume configuration: {wrong}")
    return config


def malformation(config: VolumeConfig) -> str:
    """Return why a configuration is invalid, or an empty string if it is valid."""
    known = config.storage_nodes
    ids = [m.id for m in known]
    names = [m.name for m in known]
    joining = config.joining
    sealed = config.generation > 0
    vacant = [""] if config.development else []
    words = [(m.id, 16) for m in known] + [(m.name, 253) for m in known]
    addresses = [(f"-{m.address}", 80) for m in known]
    addresses += [(f"-{word}", 33) for m in known for word in (m.disk_id, m.inherits)]
    has_identity = config.cluster_uid and min(config.generation, config.revision) >= 0
    count = len(config.members)
    allowed_counts = range(1, MEMBERS) if config.development else (MEMBERS,)
    expected_count = "1 to 5" if config.development else MEMBERS
    are_words_valid = all(_is_word(*word) for word in words + addresses)
    are_page_settings_valid = config.page_copies in (3, 6) and config.replay_target > 0
    has_low_weight = any(m.weight < 1 for m in config.everyone) or any(m.weight < 0 for m in config.page_nodes)
    are_zones_valid = {m.zone for m in config.page_nodes} <= {m.zone for m in config.members}
    is_join_valid = joining is None or (sealed and joining.replaces in (*ids[:count], *vacant))
    faults = {
        "clusterUid is missing, or generation or revision is negative": not has_identity,
        f"generation {config.generation} and sealed={config.sealed} do not fit": config.sealed != sealed,
        f"members has {count} entries, not {expected_count}": count not in allowed_counts,
        "two members have the same id or name": len({*ids}) != len(ids) or len({*names}) != len(names),
        "a member's id, name, address, diskId or inherits is invalid": not are_words_valid,
        "pageCopies is neither 3 nor 6, or replayTarget is not above 0": not are_page_settings_valid,
        "a weight is below 1, or that of a page node below 0": has_low_weight,
        "a page node is in no zone of a member": not are_zones_valid,
        "the joining node replaces no member": not is_join_valid,
    }
    return next((fault for fault, found in faults.items() if found), "")


def _is_word(text: str, longest: int) -> bool:
    return 0 < len(text) <= longest and text.isascii() and text.isprintable() and " " not in text


def _list_objects(raw: dict[str, Any]) -> Iterator[tuple[str, dict[str, Any], set[str]]]:
    """Yield the path, content and known field names of each JSON object nested in a volume configuration.

    The entries that describe the sources of a clone or restore are skipped, because they preserve their unknown fields
    themselves.
    """
    yield "", raw, {*_list_keys(VolumeConfig).values(), "cluster"}
    for node in (*raw["members"], *raw.get("pageNodes", ()), *filter(None, [raw.get("joining")])):
        yield f"nodes/{node['id']}", node, {*_list_keys(Member).values(), "replaces"}
    for key in ("pins", "backupPins"):
        for pin in raw.get(key, ()):
            yield f"{key}/{pin['name']}", pin, {*_list_keys(Pin).values()}
    for pins in raw.get("earlierPins", ()):
        for pin in pins:
            yield f"earlierPins/{pin['name']}", pin, {*_list_keys(Pin).values()}
    for loan in raw.get("loans", ()):
        yield f"loans/{loan['clone']}/{loan['image']}", loan, {*_list_keys(LentImage).values()}
    if due := raw.get("snapshotDue"):
        yield f"snapshotDue/{due['name']}", due, {*_list_keys(Pin).values()}
    if "originBackup" in raw:
        yield "originBackup", raw["originBackup"], {*_list_keys(OriginBackup).values()}


@cache
def _list_keys(kind: Any) -> Mapping[str, str]:
    """Return the JSON key of each field of a dataclass."""
    names = (each.name for each in fields(kind) if each.name != "unknown")
    return {name: re.sub("_(.)", lambda found: found[1].upper(), name) for name in names}


def _require_text(value: object, _: type) -> str:
    if not isinstance(value, str):
        raise TypeError(f"text is expected, not {value!r}")
    return value


def _make_converter() -> cattrs.Converter:
    """Return the converter between a configuration and its JSON object, without the unknown fields."""
    made = cattrs.Converter(detailed_validation=False)
    parse = made.register_structure_hook
    render = made.register_unstructure_hook
    parse(str, _require_text)
    # These two are stored as the object of their member or configuration, with one more key
    parse(Joining, lambda raw, _: Joining(member=made.structure(raw, Member), replaces=raw["replaces"]))
    render(Joining, lambda it: {**made.unstructure(it.member), "replaces": it.replaces})
    parse(OriginVolume, lambda raw, kind: kind(cluster=raw["cluster"], config=VolumeConfig.from_json(json.dumps(raw))))
    render(OriginVolume, lambda it: {"cluster": it.cluster, **json.loads(it.config.to_json())})
    for value in (WrappedRing, GlobalConfig):
        parse(value, lambda raw, kind: parse_value(kind, raw))
        render(value, render_value)
    # `always` is written even with its default
    for kind, always in ((Member, "address"), (LentImage, ""), (VolumeConfig, "pins")):
        keys: dict[str, Any] = {"unknown": override(omit=True)}
        keys |= {name: override(rename=key, omit_if_default=name != always) for name, key in _list_keys(kind).items()}
        parse(kind, make_dict_structure_fn(kind, made, **keys))
        render(kind, make_dict_unstructure_fn(kind, made, **keys))
    return made


_JSON: Final = _make_converter()


def format_lsn(lsn: int) -> str:
    """Return PostgreSQL's text form of an LSN: `X/X`, two hexadecimal numbers."""
    return f"{lsn >> 32:X}/{lsn & 0xFFFFFFFF:X}"


def parse_lsn(text: str) -> Lsn:
    """Parse PostgreSQL's text form of an LSN, `X/X`; ValueError on anything else."""
    if not re.fullmatch("[0-9A-Fa-f]{1,8}/[0-9A-Fa-f]{1,8}", text):
        raise ValueError(f"{text!r} is not a valid LSN: use a form such as 0/16B3748")
    high, low = text.split("/")
    return Lsn((int(high, 16) << 32) | int(low, 16))
