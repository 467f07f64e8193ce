"""Renders the version of each stored format and of the log protocol, from the constants of their codecs."""

from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.versions import LOG_VERSIONS, Level
from borealis_engine.storage.disk import frames as journal
from borealis_engine.storage.disk import member
from borealis_engine.volume.proto import backup, backup_index, frames, image, manifest, shards

from tools.markdown_blocks import render_table
from tools.release.version import read_version


@dataclass(frozen=True, slots=True, kw_only=True)
class Release:
    """What the pods of a release report."""

    name: str
    log_versions: tuple[int, ...]
    level: Level


# tests/test_releases.py compares these with the code of each release
EARLIER_RELEASES: Final = (
    Release(name="0.1.0 without Backtracks", log_versions=(3,), level=Level.FIRST),
    Release(name="0.1.0", log_versions=(6,), level=Level.TIME_TRAVEL),
    Release(name="0.2.0", log_versions=(6, 7), level=Level.REGIONS),
    Release(name="0.3.0", log_versions=(6, 7), level=Level.MAJOR_UPGRADE),
    Release(name="0.4.0", log_versions=(6, 7, 8), level=Level.SAFEGUARDS),
)
FEATURES: Final = {
    Level.FIRST: "one volume of PostgreSQL",
    Level.TIME_TRAVEL: "backtracks, and page images that are lent to clones",
    Level.EXTENSIBLE: "unknown fields are kept, and a pod reports its versions of the log protocol",
    Level.SECURITY: "encryption, logins by identity, and the audit log",
    Level.REGIONS: "global databases",
    Level.REASON_CODES: "reason codes, and a region that takes over keeps the master password",
    Level.RECOVERY: "resynchronization, and backtracks without a writer",
    Level.MAJOR_UPGRADE: "major version upgrades",
    Level.SAFEGUARDS: "a rehearsal of the drain of slots before a major upgrade, spilled pages, and image format 2",
    Level.ASSURANCES: "storage nodes keep the spilled pages that only a writer has",
}


def render_releases() -> str:
    """Return the table of all releases, each with the feature levels that it has introduced."""
    present = Release(name=read_version(), log_versions=LOG_VERSIONS, level=max(Level))
    rows = []
    previous = -1
    for release in (*EARLIER_RELEASES, present):
        added = [f"{level.value}: {FEATURES[level]}" for level in Level if previous < level <= release.level]
        versions = ", ".join(map(str, release.log_versions))
        rows.append((release.name, versions, str(release.level.value), ". ".join(added)))
        previous = release.level
    return render_table(("release", "log protocol", "level", "what the new levels add"), rows)


def render_versions() -> str:
    """Return the table of what this release writes. A format without a number has its version in its first bytes."""
    formats = (
        (f"a storage node's disk (`{member.IDENTITY}`)", member.FORMAT, b"", member),
        ("journal file", "", journal.MAGIC, journal),
        ("image 0", "", image.MAGIC, image),
        ("manifest of an image", manifest.FORMAT, manifest.MAGIC, manifest),
        ("shard of a manifest", "", shards.MAGIC, shards),
        ("objects of a backup; its parts of the log", backup.FORMAT, backup.MAGIC, backup),
        ("index of a backup", "", backup_index.MAGIC, backup_index),
        ("frames of the log protocol", ", ".join(map(str, LOG_VERSIONS)), frames.MAGIC, frames),
    )
    rows = [
        (what, str(version), f"`{magic.decode().strip()}`" if magic else "", f"`{codec.__name__}`")
        for what, version, magic, codec in formats
    ]
    rows.append(("level of features in a pod's status", str(max(Level).value), "", f"`{Level.__module__}`"))
    return render_table(("format", "version", "begins with", "defined in"), rows)
