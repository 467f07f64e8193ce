"""Check pods of different releases for incompatible protocol versions and missing features.

An incompatible pod looks slow or unready to the others, and a replacement could not communicate with it either. While
there is such a pod, the operator therefore replaces no member and restarts no instance.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from borealis_engine.contract.names import PROTOCOL
from borealis_engine.contract.versions import LOG_VERSIONS, find_log_versions

from borealis_operator.api.names import LABEL_CLUSTER
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts, Pod

COMPATIBLE: Final = "PodsCompatible"
INCOMPATIBLE: Final = f"some pods cannot communicate with those of this release (condition {COMPATIBLE})"


def find_older(pods: Iterable[Pod], level: int) -> list[str]:
    """Return the names of the pods that last reported a feature level below `level` (see `contract.versions`)."""
    return sorted(pod.name for pod in pods if pod.agent.status and pod.agent.status.protocol < level)


def find_common_level(pods: Iterable[Pod], *, before: int) -> int:
    """Return the highest feature level (see `contract.versions`) that all pods and this operator support.

    A pod that has never reported is assumed to have the level `before`.
    """
    levels = (pod.agent.status.protocol if pod.agent.status else before for pod in pods if not pod.over)
    return int(min(PROTOCOL, min(levels, default=before)))


def find_incompatible(facts: Facts) -> Mapping[str, tuple[int, ...]]:
    """Return the pods that cannot talk with the others, by name, with the log protocol versions that they support.

    The reference is the protocol version that most pods support, among the versions of the operator's own release. A
    pod that lacks it is incompatible. A terminating pod is included only while it responds, because on a dead
    Kubernetes node it never disappears.
    """
    spoken = {
        pod.name: find_log_versions(status.protocol, status.log_versions)
        for pod in facts.pods
        if (status := pod.agent.status) and not pod.over and (pod.answers or not pod.terminating)
    }
    common = max(LOG_VERSIONS, key=lambda version: (sum(version in each for each in spoken.values()), version))
    return {name: versions for name, versions in sorted(spoken.items()) if common not in versions}


def compatibility_condition(facts: Facts) -> Condition:
    """Return the PodsCompatible condition, which names any pods with an incompatible protocol and the remedy."""
    found = find_incompatible(facts)
    if not found:
        if older := find_older(facts.pods, PROTOCOL):
            message = f"all pods can communicate with each other; these run an earlier release: {', '.join(older)}"
            return condition(COMPATIBLE, True, "EarlierRelease", message)
        return condition(COMPATIBLE, True, "Compatible", "all pods can communicate with each other")
    theirs = {version for versions in found.values() for version in versions}
    problem = (
        f"these pods speak version {_join(theirs)} of the log protocol, and this release {_join(LOG_VERSIONS)}: "
        f"{', '.join(found)}; no storage node is replaced meanwhile"
    )
    if min(theirs) > max(LOG_VERSIONS):
        return condition(COMPATIBLE, False, "OperatorOutdated", f"{problem}; upgrade the chart to their release")
    key = facts.cluster.key
    remedy = (
        "restart all pods at once, which interrupts the service and loses no commit: "
        f"kubectl delete pods --namespace {key.namespace} --selector {LABEL_CLUSTER}={key.name}"
    )
    return condition(COMPATIBLE, False, "RestartNeeded", f"{problem}; {remedy}")


def _join(versions: Iterable[int]) -> str:
    return " and ".join(map(str, sorted(versions)))
