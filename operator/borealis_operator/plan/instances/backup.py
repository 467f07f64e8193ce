"""Report a cluster's backup: the restorable time range in the status, and the `BackupReady` condition.

The materializer writes the backup. While its pod is being replaced, the times already in the status are kept.
Invariant: no condition here stays True, or pending, on stale information.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

from borealis_engine.contract.backup import allow_for_verification
from borealis_engine.contract.progress import Work
from borealis_engine.contract.schedule import last_due
from borealis_engine.contract.status import BackupStatus

from borealis_operator.api.backup import Backup, read_backup
from borealis_operator.api.fields import section, timestamp
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.progress import is_advancing
from borealis_operator.plan.storage.pages import KeptPages
from borealis_operator.plan.storage.pages_report import describe_maker
from borealis_operator.render.objects import rfc3339

READY: Final = "BackupReady"
PENDING: Final = "BackupPending"
VERIFIED: Final = "BackupVerified"
UNVERIFIED: Final = "VerificationPending"
# Fields of the status
EARLIEST = "earliestRestorableTime"
LATEST = "latestRestorableTime"

MINUTE_S: Final = 60
LATE_S: Final = 300.0
STALLED_S: Final = 900.0  # seconds without progress of the first backup


def judge_backup(facts: Facts) -> BackupStatus | None:
    """Return the backup's restorable range, size and last verification; None if no backup is configured."""
    asked = facts.cluster.spec.backup
    if asked is None:
        return None
    if facts.awaits_seed:
        return BackupStatus()  # the stored status describes the backup from before a rebuild
    made = [(read_backup(facts.live("Pod", pod.name) or {}), pod.instance_status) for pod in facts.materializer_pods]
    reports = [status.backup for backup, status in made if _is_at(backup, asked) and status and status.backup]
    reached = max(reports, key=lambda each: each.latest, default=BackupStatus())
    if any(backup and not _is_at(backup, asked) for backup, _ in made):
        return reached  # the stored status describes a different backup location
    before = facts.cluster.status
    verified = before.backup.last_verification
    reached = replace(reached, size=reached.size or before.backup.size)
    if not reached.verified_at:
        reached = replace(reached, verified_at=timestamp(verified.time), fault=verified.fault)
    if reached.latest:
        return reached
    return replace(
        reached, earliest=timestamp(before.earliest_restorable_time), latest=timestamp(before.latest_restorable_time)
    )


def _is_at(backup: Backup | None, asked: Backup) -> bool:
    return backup is not None and backup.url == asked.url


def render_restorable_times(reached: BackupStatus | None) -> Mapping[str, str | None]:
    """Return the restorable window for the status, rounded inward to whole minutes. Unknown times are None."""
    earliest = -(-reached.earliest // MINUTE_S) * MINUTE_S if reached else 0.0
    latest = reached.latest // MINUTE_S * MINUTE_S if reached else 0.0
    known = 0 < earliest <= latest
    return {EARLIEST: rfc3339(earliest) if known else None, LATEST: rfc3339(latest) if known else None}


def last_scheduled(facts: Facts) -> float:
    """Return the time of the last scheduled Snapshot that reached the object store, even if deleted since; or 0."""
    recorded = timestamp(facts.cluster.status.backup.last_scheduled_snapshot_time)
    times = [recorded, *(snapshot.scheduled for snapshot in facts.snapshots if snapshot.backup)]
    return max((time for time in times if has_passed(facts, time)), default=0.0)


def has_passed(facts: Facts, time: float) -> bool:
    """Return whether a recorded Snapshot time is in the past, allowing for some clock skew.

    A time in the future was written by a wrong clock, and must not delay the next scheduled Snapshot.
    """
    return time <= facts.now + LATE_S


def render_backup_status(facts: Facts, reached: BackupStatus | None) -> Mapping[str, object] | None:
    """Return `status.backup` as a merge patch; None if nothing is known of a backup."""
    if reached is None:
        return None
    scheduled = last_scheduled(facts)
    before = section(facts.cluster.status.raw, "backup")
    verification = {"time": rfc3339(reached.verified_at), "passed": not reached.fault, "fault": reached.fault[:700]}
    status = {
        LATEST: rfc3339(reached.latest) if reached.latest else None,
        "lagSeconds": max(round(facts.now - reached.latest), 0) if reached.latest else None,
        "bytes": reached.size or None,
        "lastVerification": verification if reached.verified_at else None,
        "lastScheduledSnapshotTime": rfc3339(scheduled) if scheduled else None,
    }
    if all(value is None for value in status.values()):
        return None
    return {key: value for key, value in status.items() if value is not None or key in before}


def verification_conditions(facts: Facts, reached: BackupStatus | None) -> Iterator[Condition]:
    """Yield the BackupVerified condition, if a verification schedule is configured."""
    asked = facts.cluster.spec.backup
    if asked is None or reached is None or not asked.verify_schedule:
        return
    at = rfc3339(reached.verified_at)
    if not reached.fault and _is_overdue(facts, reached, asked.verify_schedule):
        last = f"the last one ended at {at}" if reached.verified_at else "none has ever ended"
        remedy = "see conditions BackupReady and TasksRunning, and the log of the materializer"
        yield condition(VERIFIED, False, "VerificationOverdue", f"a verification is overdue, and {last}; {remedy}")
    elif not reached.verified_at:
        yield condition(VERIFIED, False, UNVERIFIED, f"the first verification of {asked.url} has not ended yet")
    elif reached.fault:
        remedy = "if the backup is corrupt, start a new full backup with another folder in spec.backup.url"
        yield condition(VERIFIED, False, "VerificationFailed", f"at {at}: {reached.fault[:700]}; {remedy}")
    else:
        yield condition(VERIFIED, True, "Verified", f"{asked.url} was restored at {at}, and its check found no damage")


def _is_overdue(facts: Facts, reached: BackupStatus, schedule: str) -> bool:
    """Return whether a backup verification is overdue. The first one is due as soon as the backup is ready."""
    if is_advancing(facts, Work.VERIFICATION):
        return False
    begun = facts.now - allow_for_verification(reached.size)
    if reached.verified_at:
        return last_due(schedule, begun) > reached.verified_at
    return max(_find_since(facts, READY, "True"), _find_since(facts, VERIFIED, "False")) < begun


def _is_stalled(facts: Facts, reached: BackupStatus) -> bool:
    """Return whether the first backup has made no progress for long, although there is a database to back up."""
    since = max(_find_since(facts, READY, "False"), _find_since(facts, "Ready"), reached.progressed_at)
    return facts.cluster.status.epoch > 0 and facts.now - since > STALLED_S


def _find_since(facts: Facts, kind: str, status: str = "") -> float:
    """Return a stored condition's transition time; now if it is missing or differs from the given `status`."""
    written = facts.cluster.status.condition(kind)
    return timestamp(written.last_transition_time) if written and status in ("", written.status) else facts.now


def backup_conditions(facts: Facts, reached: BackupStatus | None, pages: KeptPages) -> Iterator[Condition]:
    """Yield the BackupReady condition, which says whether commits are copied to the backup promptly.

    Yield nothing if no backup is configured. `reached` is the backup's last known status, and `pages` describes the
    page images and log on the storage nodes.
    """
    asked = facts.cluster.spec.backup
    if asked is None or reached is None:
        return
    if asked.secret and asked.secret not in facts.user_secrets:
        cause = f"there is no Secret {asked.secret!r} in this namespace"
        message = f"spec.backup.secret.name: {cause}; create it, or name another"
        yield condition(READY, False, "BackupSecretMissing", message)
    elif reached.trouble:
        remedy = "correct spec.backup or its Secret, or bring the store back: the backup resumes automatically"
        where = "" if reached.trouble.startswith(asked.url) else f"{asked.url}: "
        yield condition(READY, False, "BackupFailed", f"{where}{reached.trouble[:700]}; {remedy}")
    elif not reached.latest and _is_stalled(facts, reached):
        stalled = f"the first backup to {asked.url} has made no progress for {STALLED_S / MINUTE_S:.0f} minutes"
        remedy = "see conditions TasksRunning and PodsRunning, and the log of the materializer"
        yield condition(READY, False, "BackupStalled", f"{stalled}: {describe_maker(facts, pages)}; {remedy}")
    elif not reached.latest:
        message = f"the first backup to {asked.url} is being made: {describe_maker(facts, pages)}"
        yield condition(READY, False, PENDING, message)
    elif reached.latest - facts.now > LATE_S:
        message = (
            "the materializer's clock is minutes ahead of the operator's, so status.latestRestorableTime may be wrong; "
            "set the clocks of the Kubernetes nodes"
        )
        yield condition(READY, False, "BackupClockWrong", message)
    elif facts.now - reached.latest > LATE_S:
        since = rfc3339(reached.latest // MINUTE_S * MINUTE_S)
        maker = describe_maker(facts, pages)
        remedy = "if that lasts, read the log of its pod, and check the clock of its Kubernetes node"
        message = f"{asked.url} lacks what was committed after {since}: {maker}; {remedy}"
        yield condition(READY, False, "BackupLate", message)
    else:
        yield condition(READY, True, "BackedUp", f"commits are copied to {asked.url} as they come")
