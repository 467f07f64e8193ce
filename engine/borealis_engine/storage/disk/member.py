"""The whole disk of one member: its identity, journal, initial page image, blobs, and instances' spilled pages.

Formatting writes the identity file last, so a disk with an identity is complete. A lost or damaged identity is written
again if the configuration on the disk names the cluster and the journal names the member. A disk with neither is empty.
It becomes this member's only if formatting is allowed: a member that lost its disk has forgotten its promises and must
not count towards a quorum.
"""

import json
import secrets
from dataclasses import dataclass, replace

from borealis_engine.contract.volume import MemberId, parse
from borealis_engine.storage.disk import images, journal_file
from borealis_engine.storage.disk.blobs import Blobs
from borealis_engine.storage.disk.disk import Disk
from borealis_engine.storage.disk.errors import DiskCorrupt, DiskForeign, DiskLost, check_fields, disk_errors
from borealis_engine.storage.disk.images import Images
from borealis_engine.storage.disk.insights import ChunkFiles
from borealis_engine.storage.disk.journal import Journal, Sizes
from borealis_engine.storage.disk.notes import read_note, write_note
from borealis_engine.storage.disk.recovery import DEFAULT_SIZES, create_journal, open_journal
from borealis_engine.storage.disk.spill import PrivateBlobs
from borealis_engine.volume.core.journal import EMPTY

FORMAT = 2
UNCHECKED = 1  # format without checksums in the small files; opening such a disk writes them again in FORMAT
IDENTITY = "identity.json"
VOLUME = "volume.json"
HOT_PAGES = "hot-pages"
HOT_PAGES_LIMIT = 1_000_000  # characters of the list; release 0.3.0 reads few more


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberIdentity:
    """The owner of a disk, and the disk's format.

    `disk_id` is drawn at random when the disk is formatted. It distinguishes a disk that was emptied and formatted
    again from the original one.
    """

    format: int
    member: str
    cluster_uid: str
    disk_id: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Store:
    """A storage node's open data directory, which gives access to its journal, page images and blobs."""

    disk: Disk
    journal: Journal
    images: Images
    blobs: Blobs
    spill: PrivateBlobs
    chunks: ChunkFiles  # of the performance history
    disk_id: str  # see `MemberIdentity`
    repaired: str = ""  # why the identity file was written again when the disk was opened; empty if it was sound

    @property
    def bytes_used(self) -> int:
        """Return the bytes that this member takes on its disk."""
        pages = self.images.bytes_used + self.blobs.bytes_used + self.spill.bytes_used
        return self.journal.bytes_used + pages + self.chunks.bytes_used

    def recall_volume(self) -> str:
        """Return the volume's configuration as last stored, or an empty string if there is none.

        Raise DiskCorrupt if it is damaged.
        """
        with disk_errors("reading the volume's configuration"):
            return read_volume(self.disk)

    def remember_volume(self, text: str) -> None:
        """Store the volume's configuration durably, so that a restarted node does not use an older one."""
        with disk_errors("keeping the volume's configuration"):
            write_note(self.disk, VOLUME, text)

    def recall_hot_pages(self) -> str:
        """Return the stored list of pages that a new instance prewarms; empty if it is missing or damaged."""
        try:
            return read_note(self.disk, HOT_PAGES)
        except DiskCorrupt:
            return ""

    def remember_hot_pages(self, pages: str) -> None:
        """Store the list of pages that a new instance prewarms. Only one thread at a time may call this."""
        with disk_errors("keeping the list of hot pages"):
            write_note(self.disk, HOT_PAGES, pages)


def open_store(disk: Disk, *, member: str, cluster_uid: str, allow_format: bool, sizes: Sizes = DEFAULT_SIZES) -> Store:
    """Open the disk of a member, and format an empty one if that is allowed.

    Raise DiskLost if the disk is empty and must not be formatted, DiskForeign if it belongs to another member or
    cluster, and DiskCorrupt or DiskFailed if it cannot be trusted.
    """
    with disk_errors("opening the disk"):
        damage = _admit(disk, member=member, cluster_uid=cluster_uid, allow_format=allow_format)
    # Each journal file names its member, so this also proves whose disk it is
    journal = open_journal(disk, member=member, sizes=sizes)
    if damage:
        with disk_errors("rewriting the identity"):
            _sign(disk, member=member, cluster_uid=cluster_uid, disk_id=_known_disk_id(disk, member))
    with disk_errors("reading the identity"):
        disk_id = read_identity(disk).disk_id
    return Store(
        disk=disk,
        journal=journal,
        images=Images(disk),
        blobs=Blobs(disk),
        spill=PrivateBlobs(disk),
        chunks=ChunkFiles(disk),
        disk_id=disk_id,
        repaired=damage,
    )


def _admit(disk: Disk, *, member: str, cluster_uid: str, allow_format: bool) -> str:
    """Check that the disk belongs to `member`, or format it if it has no identity file and `allow_format` is set.

    Normally return an empty string. If the identity file is damaged, but the stored volume configuration shows that the
    disk belongs to this cluster, return a description of the damage instead of raising DiskCorrupt.
    """
    try:
        if IDENTITY in disk.list(""):
            _check_identity(disk, member=member, cluster_uid=cluster_uid)
        elif allow_format:
            _format(disk, member=member, cluster_uid=cluster_uid)
        elif disk.list(journal_file.FOLDER):
            raise DiskCorrupt(f"{IDENTITY} is missing, but there is a journal")
        else:
            raise DiskLost("the disk is empty although this member was formatted before")
    except DiskCorrupt as error:
        if not _is_of(disk, cluster_uid):
            raise
        return str(error)
    return ""


def _is_of(disk: Disk, cluster_uid: str) -> bool:
    """Return whether the disk holds an intact configuration of this cluster."""
    try:
        return parse(read_volume(disk)).cluster_uid == cluster_uid
    except DiskCorrupt, ValueError:
        return False


def _known_disk_id(disk: Disk, member: str) -> str:
    """Return the disk ID that the stored volume configuration has for `member`, or a new one if it has none yet."""
    known = {each.id: each.disk_id for each in parse(read_volume(disk)).storage_nodes}
    return known.get(MemberId(member), "") or _draw_disk_id()


def _draw_disk_id() -> str:
    return secrets.token_hex(8)


def _format(disk: Disk, *, member: str, cluster_uid: str) -> None:
    """Format an empty disk. After an interrupted formatting it starts again."""
    disk.make_folder(journal_file.FOLDER)
    disk.make_folder(images.FOLDER)
    left = [name for name in disk.list(journal_file.FOLDER) if name.endswith(journal_file.SUFFIX)]
    if left:
        journal = open_journal(disk, member=member)
        pristine = journal.state.agrees(EMPTY)
        journal.close()
        if not pristine:
            raise DiskCorrupt(f"{IDENTITY} is missing, but the journal holds records")
    else:
        create_journal(disk, member=member)
    _sign(disk, member=member, cluster_uid=cluster_uid, disk_id=_draw_disk_id())


def _sign(disk: Disk, *, member: str, cluster_uid: str, disk_id: str) -> None:
    text = json.dumps({"format": FORMAT, "member": member, "clusterUid": cluster_uid, "diskId": disk_id})
    write_note(disk, IDENTITY, text)


def _check_identity(disk: Disk, *, member: str, cluster_uid: str) -> None:
    found = read_identity(disk)
    expected = MemberIdentity(format=FORMAT, member=member, cluster_uid=cluster_uid, disk_id=found.disk_id)
    if found == replace(expected, format=UNCHECKED):
        if text := read_volume(disk, unchecked=True):
            write_note(disk, VOLUME, text)
        _sign(disk, member=member, cluster_uid=cluster_uid, disk_id=found.disk_id)
    elif found != expected:
        raise DiskForeign(
            f"the disk belongs to member {found.member} of cluster {found.cluster_uid} (format {found.format}),"
            f" not to member {member} of cluster {cluster_uid} (format {FORMAT})"
        )


def read_identity(disk: Disk) -> MemberIdentity:
    """Read the identity file. Raise DiskCorrupt if it is missing or damaged."""
    try:
        raw = json.loads(read_note(disk, IDENTITY, unchecked=True))
        check_fields(IDENTITY, raw, ("format", "member", "clusterUid", "diskId"))
        found = MemberIdentity(
            format=raw["format"],
            member=raw["member"],
            cluster_uid=raw["clusterUid"],
            disk_id=str(raw.get("diskId", "")),
        )
    except (KeyError, TypeError, ValueError) as error:
        raise DiskCorrupt(f"{IDENTITY} is unreadable: {error!r}") from error
    if found.format == FORMAT:
        read_note(disk, IDENTITY)  # checks the checksum, which this format has
    return found


def read_volume(disk: Disk, *, unchecked: bool = False) -> str:
    """Return the volume's configuration as last stored, or an empty string if there is none.

    Raise DiskCorrupt if it is damaged. With `unchecked`, accept a file without a checksum, as in disk format 1.
    """
    return read_note(disk, VOLUME, unchecked=unchecked).strip() if VOLUME in disk.list("") else ""
