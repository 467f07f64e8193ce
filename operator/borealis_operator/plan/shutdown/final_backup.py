"""Finish the backup of a cluster that is stopped or deleted, and report what is missing.

See docs/design/backup.md#deletion.
"""

from collections.abc import Iterator

from borealis_operator.plan.actions import AskFinalBackup
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.instances.backup import READY
from borealis_operator.plan.lifecycle.agenda import Removed
from borealis_operator.plan.lifecycle.deletion import INCOMPLETE, describe_skip
from borealis_operator.plan.lifecycle.only_copy import find_only_copy, wants_backup
from borealis_operator.plan.storage.pages_report import describe_maker


def ask_materializers(a: Assessment) -> Iterator[AskFinalBackup]:
    """Request the final backup from each materializer that has not begun it, or has lost the request in a restart."""
    for pod in a.facts.materializer_pods:
        status = pod.instance_status
        if status and status.backup and not status.backup.finishing and not pod.terminating:
            yield AskFinalBackup(pod=pod)


def judge_final_backup(a: Assessment) -> Condition:
    """Return the BackupIncomplete condition: whether the backup may lack commits, why, and how to delete anyway."""
    cluster = a.facts.cluster
    reached = a.instances.backup
    url = cluster.spec.backup.url if cluster.spec.backup else "the backup"
    if a.facts.awaits_seed:
        return condition(INCOMPLETE, False, "BackupComplete", "this secondary has no database to back up")
    if wants_backup(a.facts) and not find_only_copy(a.facts, Removed.STORAGE, backup=reached):
        return condition(INCOMPLETE, False, "BackupComplete", f"{url} has every commit")
    reason, cause = explain_backup_wait(a)
    message = (
        f"the deletion waits until {url} has every commit: {cause}; if that lasts, see conditions {READY} and "
        f"StorageHealthy. To delete now and lose the commits that the backup lacks: {describe_skip(a.facts)}"
    )
    return condition(INCOMPLETE, True, reason, message)


def explain_backup_wait(a: Assessment) -> tuple[str, str]:
    """Return the condition reason and the message that explain why the final backup is not complete yet."""
    reached = a.instances.backup
    if reached is None:
        return "BackupHeldUp", "spec.backup is wrong, see condition Reconciled"
    if reached.trouble:
        return "BackupHeldUp", reached.trouble[:500]
    return "Copying", describe_maker(a.facts, a.storage.pages)[:500]
