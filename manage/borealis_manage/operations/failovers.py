"""Manual switchovers. Setting `spec.failover` to the current writer's epoch makes the operator promote a reader."""

from functools import partial
from typing import Final

from borealis_engine.contract.dbcluster.conditions import ConditionType
from borealis_engine.contract.dbcluster.phases import PAUSE_PHASES, Phase
from borealis_engine.contract.dbcluster.status import DBClusterStatus, read_status
from borealis_engine.contract.operations import Operation, WaitReason

from borealis_manage.errors import InvalidState, NotFound, NotInstalled, OperationFailed, Superseded
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters, lifecycle
from borealis_manage.operations.waiting import DONE, FOR_THE_OPERATOR, Pending, Verdict, Wait
from borealis_manage.phrases import Action, Argument, see
from borealis_manage.progress import Progress

# Reasons for which a switchover waits briefly, for example while the previous writer returns as a reader
ROUTINE: Final = ("Waiting", "CatchingUp", "NoSuccessor")


def plan_failover(client: ApiClient, cluster: Object, to: str) -> Object | None:
    """Validate a switchover, and return the `spec.failover` value that requests it.

    `to` optionally names the DBInstance or pod to promote. Return None if it is already the writer. Raise NotFound for
    an unknown instance, and CommandError if the cluster has no writer or no second instance.
    """
    name = cluster["metadata"]["name"]
    status = read_status(cluster)
    clusters.require_undeleted(cluster, "its writer stays")
    clusters.require_running(cluster)
    clusters.require_primary(cluster, "change the writer", instead=(Action("global switchover"), " moves it here"))
    if status.phase in PAUSE_PHASES:  # resuming starts a new epoch, which would consume the request
        remedy = ("resume it by any connection, such as ", Action("sql", name), ", and try again")
        raise InvalidState(f"{name} is {status.phase}", reason="Paused", remedy=remedy)
    if not status.writer or not status.epoch:
        raise InvalidState(f"{name} has no writer that could hand over", reason="NoWriter", remedy=see("status", name))
    listed = client.items(clusters.object_path("dbinstances", cluster["metadata"]["namespace"]))
    own = (each for each in listed if each["spec"]["clusterName"] == name)
    pods = {instance["metadata"]["name"]: (instance.get("status") or {}).get("pod") for instance in own}
    spellings = (to, f"{name}-{to}") if to else ()  # `borealis status` shows the second without the cluster's name
    target = next((instance for each in spellings for instance, pod in pods.items() if each in (instance, pod)), "")
    if to and not target:
        raise NotFound(
            f'{name} has no instance "{to}"', field=Argument("to"), remedy=f"name one of {', '.join(sorted(pods))}"
        )
    if target and pods[target] == status.writer:
        if is_failing_over(cluster):
            raise InvalidState(
                f"{target} is giving up the writer's role",
                reason="FailingOver",
                remedy=f"try again once {name} is available",
            )
        return None
    if len(pods) < 2:
        raise InvalidState(
            f"{name} has no reader that could take over",
            reason="NoReader",
            remedy=("run ", Action("scale", name, Argument("readers", "1"))),
        )
    return {"epoch": status.epoch, **({"to": target} if target else {})}


def is_failing_over(cluster: Object) -> bool:
    """Return whether a failover is in progress. It continues even if spec.failover is removed."""
    return read_status(cluster).phase == Phase.FAILING_OVER


def request_failover(client: ApiClient, cluster: Object, request: Object | None) -> Object:
    """Set spec.failover, or remove it for None, and return the DBCluster. Raise NotInstalled if the CRD is too old."""
    changed = clusters.change_spec(client, cluster, {"failover": request and {"to": None, **request}})
    if request and "failover" not in changed["spec"]:
        raise NotInstalled(
            "the CRD of DBCluster has no spec.failover",
            field="spec.failover",
            remedy="upgrade Borealis, and apply its CRDs first",
        )
    return changed


def await_failover(client: ApiClient, name: str, request: Object, progress: Progress, seconds: float) -> Object:
    """Wait until the cluster has a writer in a newer epoch, and return the DBCluster."""
    path = clusters.cluster_path(client.namespace, name)
    judge = partial(failover_progress, request=request)
    return Wait(progress, seconds, f"{name} has not failed over").for_object(client, path, judge)


def failover_progress(cluster: Object, *, request: Object) -> Verdict:
    """Return the progress of a switchover.

    Raise CommandError if the request is withdrawn, the cluster is stopped, or an instance other than the requested one
    becomes the writer.
    """
    name = cluster["metadata"]["name"]
    status = read_status(cluster)
    if status.epoch > request["epoch"] and status.writer:
        _require_successor(status, request.get("to", ""))
        return DONE
    clusters.require_running(cluster)
    if is_failing_over(cluster):
        return Pending(f"{name}: {status.last_failover.candidate or 'a reader'} takes over")
    if cluster["spec"].get("failover") != request:
        raise Superseded(
            f"{name} has not failed over: somebody has changed or removed spec.failover", field="spec.failover"
        )
    return _describe_wait(cluster)


def _describe_wait(cluster: Object) -> Pending:
    """Return why a switchover has not begun. `status.operation` repeats condition SwitchoverReady as NotReady."""
    name = cluster["metadata"]["name"]
    postponed = read_status(cluster).condition(ConditionType.SWITCHOVER_READY)
    wait = lifecycle.find_wait(cluster, Operation.SWITCHOVER, cancel=Argument("cancel"))
    if not wait and postponed:
        message = (f"{name}: {postponed.message} (", Argument("cancel"), " withdraws the request)")
        wait = Pending(message, reason=postponed.reason)
    if not wait:
        return Pending(FOR_THE_OPERATOR, noticed=clusters.is_observed(cluster))
    if postponed.reason in ROUTINE and wait.reason in (postponed.reason, WaitReason.NOT_READY):
        return wait.name_step(f"{name}: waiting until a reader can take over")
    return wait


def _require_successor(status: DBClusterStatus, to: str) -> None:
    writer = status.writer
    last = status.last_failover
    unwanted = to and writer.rpartition("-")[0] != to  # a pod has the name of its DBInstance, and a suffix
    if unwanted or (last.new_epoch == status.epoch and last.old_writer == writer):
        raise OperationFailed(
            f"{to or 'the reader'} has not taken over, and {writer} writes in epoch {status.epoch}",
            remedy=(*see("logs"), ", and try again"),
        )
