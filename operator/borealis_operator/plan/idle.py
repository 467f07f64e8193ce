"""Helpers shared by stop, deletion and pause, in which pods are deleted on purpose and the status is reduced."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Any, Final

from borealis_engine.contract.dbcluster.phases import Phase

from borealis_operator.api.fields import Raw
from borealis_operator.plan.actions import Delete
from borealis_operator.plan.conditions import Condition, stamp_conditions
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.backup import EARLIEST, LATEST
from borealis_operator.plan.instances.settings import APPLIED
from borealis_operator.plan.storage.assessment import StorageAssessment
from borealis_operator.plan.storage.member_health import Fate
from borealis_operator.render.objects import rfc3339

OF_THE_VOLUME: Final = ("StorageHealthy", "PodsRunning")  # conditions that stay while storage nodes run
REFUSED: Final = ("ParameterRefused", "ParameterReserved", "ParameterHeld")  # reasons of condition `APPLIED`
LAST_KNOWN: Final = ("durableLsn", "storageUsed", "volume", "backup", EARLIEST, LATEST)  # fields that only pods report


def end_pods(pods: Iterable[Pod]) -> Iterator[Delete]:
    """Delete the pods that are not being deleted yet."""
    return (Delete(kind="Pod", name=pod.name, uid=pod.uid) for pod in pods if not pod.terminating)


def replace_conditions(facts: Facts, status: Raw, fresh: Sequence[Condition], kept: Collection[str]) -> dict[str, Any]:
    """Return the `status` of a paused, stopped or deleted cluster, with its conditions replaced by `fresh`.

    Existing conditions remain only if their type is in `kept`. The rest depend on pods that are gone, and must not stay
    True on stale information.
    """
    cluster = facts.cluster
    stamped = stamp_conditions(
        fresh, cluster.status.raw_conditions, generation=cluster.generation, now=rfc3339(facts.now)
    )
    return {**status, "conditions": [*stamped, *(each for each in status["conditions"] if each["type"] in kept)]}


def list_refusals(facts: Facts) -> list[Raw]:
    """Return the stored ParametersApplied condition if it reports a rejected parameter of the current spec."""
    cluster = facts.cluster
    written = (each for each in cluster.status.raw_conditions if each["type"] == APPLIED and each["reason"] in REFUSED)
    return [each for each in written if each.get("observedGeneration") == cluster.generation]


def render_ended_nodes(a: StorageAssessment, status: Raw) -> dict[str, Any]:
    """Return `status.members` and `status.storageNodes` with every storage node marked as stopped.

    A storage node's entry has a message only if its disk is lost.
    """
    nodes = (*a.members, *a.page_nodes)
    lost = {each.member.name: each.problem for each in nodes if each.fate is Fate.LOST}
    return {
        "members": [{**entry, "state": Phase.STOPPED} for entry in status["members"]],
        "storageNodes": [
            {**entry, "state": Phase.STOPPED, "message": lost.get(entry["name"], "")}
            for entry in status["storageNodes"]
        ],
    }
