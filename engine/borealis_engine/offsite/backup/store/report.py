"""The lines that `backup ls` and `backup verify` print, in `borealis` and in `borealis-storage` alike."""

from collections.abc import Iterator, Sequence
from typing import Final

from borealis_engine.contract.tables import align, describe_size, describe_time
from borealis_engine.contract.volume import format_lsn
from borealis_engine.offsite.backup.store.contents import ABOUT
from borealis_engine.offsite.backup.store.survey import BackupSummary, Checked
from borealis_engine.volume.proto.engine_tag import UNTAGGED, describe_engine

HEADS: Final = ("CLUSTER", "RESTORABLE FROM", "TO", "STORED", "NAMESPACE", "ENGINE", "MASTER USER", "UID")


def render_summaries(url: str, summaries: Sequence[BackupSummary]) -> list[str]:
    """Return a table of restorable periods, then tables of any KMS keys, Snapshots and dependent restored clusters."""
    if not summaries:
        return [f"{url} has no backup"]
    lines = [*align(HEADS, (row for each in summaries for row in _render_periods(each)))]
    snapshots = list[tuple[str, ...]]()
    loans = list[tuple[str, ...]]()
    for each in summaries:
        snapshots += [(name, each.cluster, format_lsn(lsn), each.about.uid) for name, lsn in each.snapshots]
        loans += [(uid, describe_time(at), each.cluster, each.about.uid) for uid, at in each.borrowers.items()]
    if keys := [_render_key(each) for each in summaries if each.about.encrypted]:
        lines += ["", *align(("ENCRYPTED UNDER", "KEY VERSION", "CLUSTER", "UID"), keys)]
    if snapshots:
        lines += ["", *align(("SNAPSHOT", "CLUSTER", "LSN", "UID"), snapshots)]
    if loans:
        lines += ["", *align(("STILL READ BY UID", "LAST SEEN", "CLUSTER", "UID"), loans)]
    if faults := [
        f"{each.cluster} with uid {each.about.uid} is damaged: {each.fault}" for each in summaries if each.fault
    ]:
        lines += ["", *faults]
    return lines


def _render_key(summary: BackupSummary) -> tuple[str, ...]:
    ring = summary.key_ring
    key = (ring.kms_key_id, ring.version or "-") if ring else ("unknown: see `backup verify`", "-")
    return (*key, summary.cluster, summary.about.uid)


def _render_periods(summary: BackupSummary) -> Iterator[tuple[str, ...]]:
    """Yield a table row for each restorable period of a backup, newest first; one row without times if it has none."""
    about = summary.about
    engine = about.major if about.engine == UNTAGGED else describe_engine(about.engine, about.major)
    rest = (describe_size(summary.size), summary.namespace or "-", engine, about.master_username, about.uid)
    times = [(describe_time(each.since), describe_time(each.until)) for each in reversed(summary.periods)]
    return ((summary.cluster, *period, *rest) for period in times or [("-", "-")])


def render_progress(count: int, size: int) -> str:
    """Return the progress message of `backup verify`, with the number of objects and bytes read so far."""
    return f"{count} objects read, {describe_size(size)}"


def render_checked(checked: Checked) -> list[str]:
    """Return the output of `backup verify`: a line for each fault and each skipped check, then a summary."""
    keys = sorted({f"version {ring.version} of {ring.kms_key_id}" for ring in checked.unopened.values()})
    notes = [f"not checked: a restore needs {key}" for key in keys]
    notes += [
        f"not checked: the folder of uid {uid} lacks the object `{ABOUT}`, and cannot be restored. "
        "Verify again if it is being created or deleted, and otherwise restore that object"
        for uid in checked.unread
    ]
    if checked.faults:
        verdict = f"damaged or missing: {len(checked.faults)}"
    else:
        verdict = "no damage found" if notes else "all good"
    return [*checked.faults, *notes, f"{verdict}; objects: {checked.count}, {describe_size(checked.size)}"]
