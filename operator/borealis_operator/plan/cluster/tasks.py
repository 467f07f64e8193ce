"""Condition `TasksRunning`: background work that has ended, hangs or keeps failing, and missing native libraries."""

from typing import Final

from borealis_engine.contract.text import abridge_clauses

from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts

TASKS_RUNNING: Final = "TasksRunning"
SHOWN: Final = 5  # faults in the message
NEW_POD: Final = "see the pod's log; deleting the pod restarts the task"
REINSTALL: Final = (
    "commits may be slower, and a cancelled commit may become visible before it is durable: use this release's engine "
    "image, or in local mode install Borealis with a C compiler, in a directory that the server's user can read"
)


def tasks_condition(facts: Facts) -> Condition:
    """Return the TasksRunning condition, listing each failed task. Other conditions cover unreachable pods."""
    faults = sorted(
        f"{pod.name}: {work} {why[:400]}"
        for pod in facts.pods
        if (status := pod.instance_status or pod.storage_status) and not pod.terminating
        for work, why in status.faults.items()
    )
    missing = sorted(
        f"{pod.name} runs without {', '.join(pod.instance_status.missing_libraries)}"
        for pod in facts.pods
        if pod.instance_status and pod.instance_status.missing_libraries and not pod.terminating
    )
    message = "; ".join([*_list_with_remedy(faults, NEW_POD), *_list_with_remedy(missing, REINSTALL)])
    if suspension := _describe_suspension(facts):
        return condition(TASKS_RUNNING, False, "Suspended", "; ".join(filter(None, [suspension, message])))
    if faults:
        return condition(TASKS_RUNNING, False, "TaskFailed", message)
    if missing:
        return condition(TASKS_RUNNING, False, "LibrariesMissing", message)
    return condition(TASKS_RUNNING, True, "Running", "no pod reports a background task that has failed or hangs")


def _describe_suspension(facts: Facts) -> str:
    """Return a message if the writer is delaying its nonessential tasks after repeated failures; otherwise empty.

    Those tasks apply Database and DatabaseRole resources, create extensions, collect statistics and run checks.
    """
    status = facts.writer.instance_status if facts.writer else None
    if facts.writer is None or status is None or not status.suspended:
        return ""
    cause = f"it has failed repeatedly ({status.failure.error})" if status.failure else "it was killed repeatedly"
    return (
        f"{facts.writer.name} has suspended its optional tasks, because {cause}: declared databases, roles and "
        "extensions, statistics and checks wait, and resume automatically within an hour"
    )


def _list_with_remedy(problems: list[str], remedy: str) -> list[str]:
    return [*abridge_clauses(problems, SHOWN), remedy] if problems else []
