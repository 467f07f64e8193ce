"""Major version upgrades: rehearsing one, requesting it, waiting for it, and undoing it."""

import secrets
from functools import partial
from typing import Final

from borealis_engine.contract.dbcluster.annotations import ANNOTATION_APPLY, ANNOTATION_CHECK, ANNOTATION_RETRY
from borealis_engine.contract.dbcluster.status import read_status
from borealis_engine.contract.dbcluster.upgrade import CHECK, UpgradeState, UpgradeStep, VersionChange
from borealis_engine.contract.operations import Operation

from borealis_manage.errors import InvalidArgument, InvalidState, OperationFailed, Superseded
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import backtracks, clusters, lifecycle
from borealis_manage.operations.waiting import DONE, FOR_THE_OPERATOR, Pending, Verdict, Wait
from borealis_manage.phrases import Action, Argument, see
from borealis_manage.progress import Progress

# The upgrade steps at which the command stops waiting
ENDS: Final = (UpgradeStep.PASSED, UpgradeStep.SCHEDULED, UpgradeStep.COMPLETED)


def find_running(cluster: Object) -> str:
    """Return the major version that a cluster runs. Raise InvalidState if its database is not initialized yet."""
    if not (running := read_status(cluster).engine_version):
        raise InvalidState(f"{cluster['metadata']['name']} has no database yet", remedy="wait until it serves")
    return running


def read_upgrade(cluster: Object, field: str) -> UpgradeState:
    """Return `status.upgrade`, or the rehearsal's `status.upgradeCheck`, as `field` names; empty if it is absent."""
    return read_status(cluster).find_upgrade(field) or UpgradeState()


def plan_upgrade(cluster: Object, to: str) -> bool:
    """Check that a cluster can be upgraded to the major version `to`, and raise CommandError if it cannot.

    Return False if the cluster already runs that version, and True otherwise.
    """
    engine = clusters.engine_of(cluster)
    running = find_running(cluster)
    name = cluster["metadata"]["name"]
    if to not in engine.versions:
        remedy = ("give one of ", ", ".join(engine.versions), " to ", Argument("to"))
        raise InvalidArgument(f"{to!r} is not a supported major version of {engine.title}", remedy=remedy)
    if engine.versions.index(to) < engine.versions.index(running):
        back = (Argument("undo"), " goes back to before the last upgrade")
        raise InvalidArgument(f"{name} runs {running}, and cannot be upgraded to {to}", remedy=back)
    if to == running:
        return False
    clusters.require_running(cluster)
    clusters.require_primary(cluster, "upgrade the database")
    return True


def request_check(client: ApiClient, cluster: Object, to: str) -> str:
    """Ask the operator to rehearse an upgrade to version `to`. Return the ID of the request."""
    request = f"{to}/{secrets.token_hex(4)}"
    clusters.change_cluster(client, cluster, metadata={"annotations": {ANNOTATION_CHECK: request}})
    return request


def request_upgrade(client: ApiClient, cluster: Object, to: str, *, now: bool) -> str:
    """Request an upgrade to version `to`, unless it is already in progress. Return the ID of the request.

    With `now`, neither the upgrade nor any other pending restart waits for the maintenance window.
    """
    known = read_status(cluster).upgrade
    is_open = known and known.to == to == cluster["spec"].get("engineVersion") and not known.step.is_unsuccessful
    annotations: dict[str, str] = {}
    if not is_open:
        annotations[ANNOTATION_RETRY] = secrets.token_hex(4)
    if now and cluster["spec"].get("preferredMaintenanceWindow"):
        annotations[ANNOTATION_APPLY] = "true"
    changed = clusters.change_cluster(
        client, cluster, metadata={"annotations": annotations}, spec={"engineVersion": to}
    )
    return f"{to}/{(changed['metadata'].get('annotations') or {}).get(ANNOTATION_RETRY, '')}"


def await_upgrade(client: ApiClient, name: str, field: str, request: str, progress: Progress, seconds: float) -> Object:
    """Wait until an upgrade or rehearsal ends, or is scheduled for the maintenance window. Return the DBCluster.

    `field` is the status field to read, `upgrade` or `upgradeCheck`. `request` is the ID of the user's request.
    """
    wait = Wait(progress, seconds, f"the {'check' if field == CHECK else 'upgrade'} of {name} is not done")
    return wait.for_object(
        client, clusters.cluster_path(client.namespace, name), partial(upgrade_progress, field, request)
    )


def upgrade_progress(field: str, request: str, cluster: Object) -> Verdict:
    """Return the progress of an upgrade or its rehearsal. If it failed, raise OperationFailed listing the blockers.

    `field` is the status field to read, `upgrade` or `upgradeCheck`. `request` is the ID of the user's request.
    """
    name = cluster["metadata"]["name"]
    to = request.partition("/")[0]
    annotations = cluster["metadata"].get("annotations") or {}
    state = read_upgrade(cluster, field)
    asked = (
        annotations.get(ANNOTATION_CHECK)
        if field == CHECK
        else f"{cluster['spec'].get('engineVersion')}/{annotations.get(ANNOTATION_RETRY, '')}"
    )
    if asked != request:
        withdrawn = Superseded(f"somebody has withdrawn or replaced the request for {name}", reason="Withdrawn")
        raise withdrawn.add_detail(("A cut-over that had begun may complete all the same: ", *see("status", name)))
    if clusters.is_stopped(cluster) and not (state.request == request and state.step in ENDS):
        remedy = ("the request remains, and continues after ", Action("start", name))
        raise InvalidState(f"spec.stopped of {name} is true", field="spec.stopped", reason="Stopped", remedy=remedy)
    if state.request != request:
        return Pending(FOR_THE_OPERATOR, noticed=False)
    if state.step.is_unsuccessful:
        found = "".join(f"\n  - {each}" for each in state.obstacles or [state.message])
        raise OperationFailed(f"{name} cannot be upgraded to {to}, and is unchanged:{found}", reason="UpgradeFailed")
    if state.step in ENDS and not (state.step == UpgradeStep.SCHEDULED and ANNOTATION_APPLY in annotations):
        return DONE
    return _find_wait(cluster, field, state) or Pending(f"{state.step}: {state.message}")


def _find_wait(cluster: Object, field: str, state: UpgradeState) -> Pending | None:
    if field == CHECK:
        return lifecycle.find_wait(cluster, Operation.UPGRADE_CHECK)
    return lifecycle.find_wait(cluster, Operation.MAJOR_UPGRADE) if state.step == UpgradeStep.WAITING else None


def withdraw_upgrade(client: ApiClient, name: str) -> None:
    """Reset spec.engineVersion to the running version, so that a later spec change does not retry the upgrade."""
    cluster = clusters.read_named(client, name)
    if cluster["spec"].get("engineVersion") not in (None, running := find_running(cluster)):
        clusters.change_spec(client, cluster, {"engineVersion": running})


def plan_undo(client: ApiClient, cluster: Object) -> VersionChange:
    """Return `status.lastVersionChange` if it is an upgrade that can be undone now; else raise CommandError."""
    name = cluster["metadata"]["name"]
    change = read_status(cluster).last_version_change
    if not change.is_upgrade:
        raise InvalidState(f"{name} runs {find_running(cluster)}, and has no upgrade to undo", reason="NoUpgrade")
    backtracks.require_none_running(client, cluster)
    return change
