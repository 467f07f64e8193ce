"""Pure functions that list a cluster's problems, without duplicates, together with their remedies.

The operator's conditions are the source. Condition StorageHealthy lists every unhealthy storage node in one sentence,
so it is replaced by one finding for each zone that is down and for each group of nodes with the same problem.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from borealis_engine.contract.dangers import DANGER_CONDITIONS, REMEDY, DangerReason
from borealis_engine.contract.dbcluster.conditions import ConditionType, StatusCondition
from borealis_engine.contract.dbcluster.phases import Phase

from borealis_manage.operations import clusters, problems
from borealis_manage.operations.status.observation import SILENT, Observation
from borealis_manage.operations.status.overview import (
    STOPPED,
    EarlierRelease,
    Finding,
    Health,
    InstanceSummary,
    Quorum,
    StorageNodeSummary,
    Zone,
)
from borealis_manage.operations.status.zones import NOT_READY

# The unmet conditions, and the database health reasons, that make queries fail
OUTAGES: Final = (
    ConditionType.READY,
    ConditionType.WRITER_AVAILABLE,
    ConditionType.PAGES_AVAILABLE,
    DangerReason.WRAPAROUND_STOP,
    DangerReason.CONNECTIONS_EXHAUSTED,
)
BY_NODE: Final = ("Degraded", "NoWriteQuorum")  # reasons of StorageHealthy
# Reasons that are normal while a cluster is being created
ROUTINE: Final = ("Creating", "Making", "Pending", "Waiting", "KeyPending", "NoPodReady")
SAYS_ALL: Final = ("ConfigInvalid", "Deleting")  # reasons whose message is complete, so no log is suggested
WHOSE_LOG: Final[dict[str, str]] = {  # the log to suggest for each condition whose message may have no remedy
    ConditionType.READY: "instances",
    ConditionType.WRITER_AVAILABLE: "instances",
    ConditionType.PAGES_AVAILABLE: "instances",
    ConditionType.TASKS_RUNNING: "all",
    ConditionType.PROXY_READY: "proxy",
    ConditionType.GLOBAL_REPLICATION: "gateway",
    ConditionType.BACKUP_READY: "materializer",
    ConditionType.BACKUP_VERIFIED: "materializer",
    ConditionType.RECONCILED: "operator",
}


def list_findings(seen: Observation, zones: Sequence[Zone], quorum: Quorum) -> tuple[Finding, ...]:
    """Return the problems and ongoing changes that `borealis status` reports for a cluster, failures first."""
    found = list(_check_operator(seen, zones))
    by_node = bool(seen.storage_nodes and seen.status.epoch) and not clusters.is_deleted(seen.cluster)
    if by_node:
        up = [zone for zone in zones if not zone.down or quorum.copies == 1]  # one storage node says nothing of a zone
        found += () if all(each.state == STOPPED for each in seen.storage_nodes) else _check_quorum(quorum)
        found += (_describe_outage(seen, zone, quorum) for zone in zones if zone not in up)
        found += _check_nodes(seen, [node for zone in up for node in (*zone.copies, *zone.page_nodes)])
        found += _check_instances(seen, [instance for zone in up for instance in zone.instances])
    found += _check_conditions(seen, by_node=by_node)
    return tuple(sorted(found, key=lambda each: each.health is not Health.FAILED))


def _check_operator(seen: Observation, zones: Sequence[Zone]) -> Iterator[Finding]:
    """Yield a finding if the status lags behind the spec or the pods, which suggests that the operator is down."""
    states = [each.state for zone in zones for each in zone.instances]
    states += [each.state for zone in zones for each in (*zone.copies, *zone.page_nodes)]
    generation = seen.cluster["metadata"].get("generation", 0)
    if not seen.status.phase and not seen.status.conditions:
        message = "no operator has acted on this DBCluster yet"
    elif NOT_READY in states:
        message = "the status is out of date: it reports pods as healthy that are gone or not ready"
    elif seen.gauges.get(seen.status.writer, {}).get("borealis_instance_epoch", 0) > seen.status.epoch > 0:
        message = "the status is out of date: an election has taken place, and the writer endpoint may refuse clients"
    elif 0 < seen.status.observed_generation < generation:
        message = "the operator has not acted on the last change of the spec yet"
    else:
        return
    remedy = f"if that lasts, see that the operator runs and watches this namespace: {_logs(seen, 'operator')}"
    yield Finding(subject="Operator", health=Health.WARNING, since="", message=message, remedy=remedy)


def _check_quorum(quorum: Quorum) -> Iterator[Finding]:
    if (lacking := quorum.needed - quorum.current) > 0:
        yield Finding(
            subject="Quorum",
            health=Health.FAILED,
            since="",
            message=f"only {quorum.current} of {quorum.copies} copies are current, so no commit is acknowledged",
            remedy=(
                f"bring {lacking} more back, and writes resume automatically; do not delete any claim of a storage node"
            ),
        )


def _describe_outage(seen: Observation, zone: Zone, quorum: Quorum) -> Finding:
    nodes = (*zone.copies, *zone.page_nodes)
    names = _join(seen, [*(each.name for each in nodes), *(each.name for each in zone.instances)])
    effect = "; the other zones have a quorum" if quorum.current >= quorum.needed else ""
    return Finding(
        subject=f"{zone.name} is down",
        health=Health.FAILED,
        since=max(each.since for each in nodes),
        message=f"{names} do not answer{effect}",
        remedy=f"bring its Kubernetes nodes back, and the copies catch up automatically: {_get_nodes(seen, nodes)}",
    )


def _check_nodes(seen: Observation, nodes: Sequence[StorageNodeSummary]) -> Iterator[Finding]:
    """Yield one problem report for each group of storage nodes that have the same problem.

    A node that is joining to replace another is skipped, because the StorageReplacement condition already reports it.
    """
    groups: dict[tuple[str, str], list[StorageNodeSummary]] = {}
    for node in nodes:
        if node.health is not Health.OK and not node.joining and node.state != NOT_READY:
            groups.setdefault((node.state, node.message), []).append(node)
    for (state, message), group in groups.items():
        remedy = ""
        if state in SILENT:
            remedy = f"see whether the Kubernetes node is up: {_get_nodes(seen, group)}"
        elif state in ("failed", "disk-in-use"):
            remedy = f"the log names the cause: {_logs(seen, _shorten(seen, group[0].name))}"
        yield Finding(
            subject=_join(seen, [each.name for each in group]),
            health=group[0].health,
            since="" if state == "current" else min(each.since for each in group),
            message=message or f"is {state}",
            remedy=remedy,
        )


def _check_instances(seen: Observation, instances: Sequence[InstanceSummary]) -> Iterator[Finding]:
    """Yield one finding for each group of instances with the same problem."""
    groups: dict[tuple[Health, str], list[InstanceSummary]] = {}
    for instance in instances:
        if instance.message:
            message = instance.message.removeprefix(instance.pod).lstrip(": ")
            groups.setdefault((instance.health, message), []).append(instance)
    for (health, message), group in groups.items():
        whose = _shorten(seen, group[0].name) if len(group) == 1 else "instances"
        remedy = f"if that lasts: {_logs(seen, whose)}" if group[0].node else ""
        subject = _join(seen, [each.name for each in group])
        yield Finding(subject=subject, health=health, since="", message=message, remedy=remedy)


def _check_conditions(seen: Observation, *, by_node: bool) -> Iterator[Finding]:
    """Yield a problem report for each abnormal DBCluster condition, skipping those that repeat an earlier message.

    `by_node` means that the problems of individual storage nodes are reported separately, and so are skipped here.
    """
    creating = seen.status.phase == Phase.CREATING
    said: set[str] = set()
    for condition in problems.list_abnormal(seen.cluster):
        kind = condition.type
        reason = condition.reason
        message = condition.message or f"is {condition.status} ({reason})"
        routine = (creating and reason in (*ROUTINE, *BY_NODE)) or (
            clusters.is_deleted(seen.cluster) and reason == "NoWriter"
        )
        if routine or message in said or (by_node and kind == ConditionType.STORAGE_HEALTHY and reason in BY_NODE):
            continue
        said.add(message)
        if kind in DANGER_CONDITIONS:
            yield _describe_danger(condition)
            continue
        expected = reason == "Deleting" or (creating and reason in ("NoWriter", "NotReady", "SettingUp", "Copying"))
        yield Finding(
            subject=kind,
            health=Health.FAILED if kind in OUTAGES and not expected else Health.WARNING,
            since=condition.last_transition_time,
            message=message,
            remedy=_choose_remedy(seen, kind, reason),
        )


def _describe_danger(condition: StatusCondition) -> Finding:
    """Convert a database health condition to a problem report, with its message split into problem and advice.

    The message is split at the last occurrence of the separator, because an object name in the problem text may contain
    the separator too.
    """
    message, _, remedy = condition.message.rpartition(REMEDY)
    return Finding(
        subject=condition.reason,
        health=Health.FAILED if condition.reason in OUTAGES else Health.WARNING,
        since=condition.last_transition_time,
        message=message,
        remedy=remedy,
    )


def _choose_remedy(seen: Observation, kind: str, reason: str) -> str:
    if reason == "PromotionFails":
        backtrack = _command(seen, "backtrack", "--to TIME")
        return f"see {_logs(seen, 'instances')}; if a change of the database is the cause, undo it by {backtrack}"
    return f"if that lasts: {_logs(seen, WHOSE_LOG[kind])}" if kind in WHOSE_LOG and reason not in SAYS_ALL else ""


def find_earlier_release(seen: Observation) -> EarlierRelease | None:
    """Return the pods that condition PodsCompatible lists as running an earlier release; None if there are none.

    Terminating pods are left out, because their replacements run the operator's engine image.
    """
    condition = seen.status.condition(ConditionType.PODS_COMPATIBLE)
    if condition.reason != "EarlierRelease":
        return None
    terminating = {pod["metadata"]["name"] for pod in seen.pods or () if pod["metadata"].get("deletionTimestamp")}
    listed = condition.message.rpartition(": ")[2].split(", ")
    pods = tuple(name for name in listed if name not in terminating)
    return EarlierRelease(pods=pods, remedy=_describe_replacement(seen)) if pods else None


def _describe_replacement(seen: Observation) -> str:
    """Say what replaces the pods of an earlier release."""
    command = _command(seen, "maintenance apply")
    upgrade = next((each for each in seen.status.pending_maintenance or () if each.action == "upgrade"), None)
    if upgrade is None and seen.local:  # local mode has one name for the engine image of all releases
        return "`borealis local down` and `borealis local up` replace them"
    if upgrade is None:  # a new pod would get the same image
        return f"set engine.images of the chart to this release, and run {command}"
    if upgrade.state == "applying":
        return "the operator is replacing them"
    window = f"the maintenance window at {upgrade.apply_time} or " if upgrade.apply_time else ""
    return f"{window}{command} replaces them"


def _shorten(seen: Observation, name: str) -> str:
    return name.removeprefix(f"{seen.cluster['metadata']['name']}-")


def _join(seen: Observation, names: Sequence[str]) -> str:
    *first, last = (_shorten(seen, name) for name in names)
    return f"{', '.join(first)} and {last}" if first else last


def _logs(seen: Observation, whose: str) -> str:
    return _command(seen, "logs", whose)


def _command(seen: Observation, verb: str, *arguments: str) -> str:
    own = seen.cluster["metadata"]
    namespace = "" if own["namespace"] == "default" else f" -n {own['namespace']}"
    return f"`borealis {' '.join((verb, own['name'], *arguments))}{namespace}`"


def _get_nodes(seen: Observation, nodes: Iterable[StorageNodeSummary]) -> str:
    if seen.local:
        return "`borealis local get nodes`"
    return f"`{' '.join(['kubectl get nodes', *sorted({each.node for each in nodes if each.node})])}`"
