"""The ordered steps of a reconcile pass, for all modes.

The order matters for safety: a promotion comes before the endpoint that points to the new writer, disruption budgets
and certificates before pods, and a sealed configuration before instances. If a pass fails between two actions, the next
pass continues from there.

Invariant: a step runs in every mode that provides its prerequisites, and any step with pending work resumes a paused
cluster. A new step therefore needs no entry anywhere else. By default, a step has pending work if it plans any action.
It needs a `due` function only if that test is wrong: if it has work but can plan nothing without a writer, or if it
plans actions that should not resume a paused cluster.

See docs/design/operator.md#modes.
"""

from collections.abc import Iterator
from typing import Final

from borealis_operator.api.names import INSTANCE, PROXY, STORAGE
from borealis_operator.plan.access.declared.steps import declaration_steps, role_secret_steps
from borealis_operator.plan.access.endpoints import endpoint_steps
from borealis_operator.plan.access.proxy.steps import proxy_steps
from borealis_operator.plan.access.steps import access_steps, database_steps, further_service_steps
from borealis_operator.plan.access.topology import topology_steps
from borealis_operator.plan.actions import Action, Announce, AskPromotion, Patch
from borealis_operator.plan.adoption.record import record_steps
from borealis_operator.plan.adoption.restored_disks import held_member_steps
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.cluster.backtracks import backtrack_steps
from borealis_operator.plan.cluster.budgets import budget_steps
from borealis_operator.plan.cluster.encryption import key_secret_steps
from borealis_operator.plan.cluster.expiry import expiry_steps
from borealis_operator.plan.cluster.last_failover import last_failover_steps
from borealis_operator.plan.cluster.mode_report import mode_report_steps
from borealis_operator.plan.cluster.modes import ComparingDisks, Need, Paused, Serving, ShuttingDown
from borealis_operator.plan.cluster.phase import begin_failover, failover_events
from borealis_operator.plan.cluster.resync import resync_steps
from borealis_operator.plan.cluster.step import Pass, Step, never
from borealis_operator.plan.cluster.temporary_clones import evict_clones, lease_steps
from borealis_operator.plan.cluster.turns import revoke_turns, turn_steps
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.idle import end_pods
from borealis_operator.plan.instances.autoscaling import autoscaler_steps
from borealis_operator.plan.instances.cache import size_limit_steps
from borealis_operator.plan.instances.failover import Promote
from borealis_operator.plan.instances.materializer import materializer_steps
from borealis_operator.plan.instances.report import instance_events
from borealis_operator.plan.instances.settings import push_settings
from borealis_operator.plan.instances.steps import instance_steps
from borealis_operator.plan.lifecycle.stop import start_steps
from borealis_operator.plan.major_upgrade.progress import upgrade_events
from borealis_operator.plan.major_upgrade.upgrader import upgrader_steps
from borealis_operator.plan.regions.gateway import gateway_steps
from borealis_operator.plan.regions.gateway_service import gateway_service_steps
from borealis_operator.plan.rollout.engine_image import withdrawal_steps
from borealis_operator.plan.rollout.pending import request_steps
from borealis_operator.plan.rollout.storage import storage_rollout_steps
from borealis_operator.plan.serverless import due
from borealis_operator.plan.serverless.activity import pause_steps
from borealis_operator.plan.serverless.pause import ask_instances
from borealis_operator.plan.serverless.resize import resize_steps
from borealis_operator.plan.shutdown.final_backup import ask_materializers
from borealis_operator.plan.snapshots.schedule import schedule_steps
from borealis_operator.plan.snapshots.stored import stored_snapshot_steps
from borealis_operator.plan.snapshots.taking import log_start_steps
from borealis_operator.plan.storage.configuration_plan import copy_steps
from borealis_operator.plan.storage.report import storage_events
from borealis_operator.plan.storage.snapshot_images import own_image_steps
from borealis_operator.plan.storage.steps import storage_steps


def _enter_mode(p: Pass) -> Iterator[Action]:
    """Plan the first actions of a pass, depending on whether the cluster is serving, paused or shutting down.

    A stopped cluster that is to serve again is marked as starting. In a pause or a shutdown, instances are forbidden to
    start elections, and in a pause they are asked to pause or resume. Pods that the mode does not need are deleted,
    except storage pods.
    """
    match p.mode:
        case Serving() | ComparingDisks():
            yield from start_steps(p.facts)
        case Paused(pause=pause):
            yield from revoke_turns(p.facts)
            yield from ask_instances(p.facts, pause.step)
        case ShuttingDown():
            yield from revoke_turns(p.facts)
    yield from end_pods(pod for pod in p.facts.pods if pod.component in p.mode.ends - {STORAGE})


def _promote(p: Pass) -> Iterator[Action]:
    """Ask an instance to become the writer if there is none."""
    if isinstance(p.instances.succession, Promote):
        yield AskPromotion(pod=p.instances.succession.pod)
    yield from begin_failover(p.assessment)


def _keep_endpoints(p: Pass) -> Iterator[Action]:
    if INSTANCE in p.mode.ends:
        return endpoint_steps(p.facts, leaving={pod.name for pod in p.facts.instance_pods})
    return endpoint_steps(p.facts, leaving=p.instances.leaving)


def _restore_labels(facts: Facts) -> Iterator[Action]:
    """Restore the labels by which the operator finds its objects, and post an Event that lists those objects."""
    for lost in facts.stripped:
        yield Patch(kind=lost.kind, name=lost.name, body={"metadata": {"labels": dict(lost.labels)}})
    if facts.stripped:
        names = ", ".join(f"{lost.kind} {lost.name}" for lost in facts.stripped)
        message = f"labels by which the operator finds its objects were missing and are put back: {names}"
        yield Announce(reason="LabelsRestored", message=message, warning=True)


def _stop_storage(p: Pass) -> Iterator[Action]:
    if STORAGE in p.mode.ends:
        yield from copy_steps(p.facts, stopped=True)
        yield from end_pods(p.facts.storage_pods)


def _keep_materializer(p: Pass) -> Iterator[Action]:
    """Maintain the materializer pod, and ask it for the final backup when the cluster is stopped or deleted.

    The final backup waits until the gateway has finished sending the log to other regions. Each of the two must be the
    volume's leader to fix the end of the log, and there can be only one leader at a time.
    """
    is_final = isinstance(p.mode, ShuttingDown) and Need.GATEWAY not in p.mode.provides
    if is_final:
        yield from ask_materializers(p.assessment)
    yield from materializer_steps(p.instances, final=is_final)


def _keep_proxy(p: Pass) -> Iterator[Action]:
    return proxy_steps(p.access.proxy, idle=PROXY in p.mode.ends or isinstance(p.mode, ComparingDisks))


def _announce_changes(p: Pass) -> Iterator[Action]:
    yield from failover_events(p.assessment)
    yield from upgrade_events(p.facts, p.storage.agenda)
    yield from last_failover_steps(p.assessment)
    yield from storage_events(p.storage)
    yield from instance_events(p.instances)


def _end_temporary_clones(p: Pass) -> Iterator[Action]:
    yield from lease_steps(p.facts)
    yield from evict_clones(p.facts, is_rebuilt=bool(p.storage.configuration.regions.rebuild))


def _pause_if_idle(p: Pass) -> Iterator[Action]:
    return pause_steps(p.assessment, is_idle=isinstance(p.mode, Serving) and p.mode.activity is None)


WORK: Final = (
    Step("the change of mode", Need.NOTHING, _enter_mode),
    Step("a promotion", Need.WRITER, _promote, due=never),
    Step("the upgrader", Need.WRITER, lambda p: upgrader_steps(p.instances)),
    Step("the endpoints", Need.NO_PAUSE, _keep_endpoints, due=due.list_lost_endpoints),
    Step("lost labels", Need.NOTHING, lambda p: _restore_labels(p.facts)),
    Step("the disruption budgets", Need.NOTHING, lambda p: budget_steps(p.assessment, idle=p.mode.idle)),
    Step("Secrets and Services", Need.NOTHING, lambda p: access_steps(p.access), due=due.list_renewals),
    Step("the restored disks", Need.NOTHING, lambda p: held_member_steps(p.facts)),
    Step("the storage nodes", Need.STORAGE, lambda p: storage_steps(p.storage), due=due.list_storage_work),
    Step("the end of the storage nodes", Need.NOTHING, _stop_storage),
    Step("the key's Secret", Need.NOTHING, lambda p: key_secret_steps(p.facts)),
    Step("the instances", Need.WRITER, lambda p: instance_steps(p.instances), due=due.list_instance_work),
    Step("a restart of storage nodes", Need.WRITER, lambda p: storage_rollout_steps(p.storage)),
    Step("the materializer", Need.MATERIALIZER, _keep_materializer, due=never),
    Step("the gateway", Need.GATEWAY, lambda p: gateway_steps(p.instances)),
    Step("the withdrawal of an image", Need.WRITER, lambda p: withdrawal_steps(p.instances)),
    Step("the autoscaler", Need.NOTHING, lambda p: autoscaler_steps(p.facts, idle=INSTANCE in p.mode.idle)),
    Step("the schedule", Need.WRITER, lambda p: schedule_steps(p.facts, p.instances.backup), due=due.list_scheduled),
    Step("maintenance", Need.WRITER, lambda p: request_steps(p.instances), due=due.list_maintenance),
    Step("further Services", Need.NOTHING, lambda p: further_service_steps(p.access)),
    Step("the gateway's Service", Need.GATEWAY, lambda p: gateway_service_steps(p.facts)),
    Step("the proxy", Need.NOTHING, _keep_proxy),
    Step("the Secrets of roles", Need.NOTHING, lambda p: role_secret_steps(p.access)),
    Step("the volume's record", Need.NOTHING, lambda p: record_steps(p.facts)),
)
REPORT: Final = (  # planned after WORK has been executed, so that the status can include its error
    Step("events", Need.WRITER, _announce_changes, due=never),
    Step("the status", Need.NOTHING, mode_report_steps),
    Step(
        "the backup of Snapshots",
        Need.MATERIALIZER,
        lambda p: stored_snapshot_steps(p.facts, p.instances.backup),
        due=due.list_snapshots,
    ),
    Step("the log that Snapshots need", Need.STORAGE, lambda p: log_start_steps(p.facts), due=never),
    Step("the images of Snapshots", Need.STORAGE, lambda p: own_image_steps(p.facts), due=never),
    Step("the parameters", Need.SERVERS, lambda p: push_settings(p.facts, p.instances.settings), due=never),
    Step("the limits of emptyDirs", Need.NOTHING, lambda p: size_limit_steps(p.facts)),
    Step("roles and databases", Need.WRITER, lambda p: database_steps(p.access), due=due.list_database_work),
    Step("the turns", Need.WRITER, lambda p: turn_steps(p.assessment), due=never),
    Step("the topology", Need.WRITER, lambda p: topology_steps(p.access)),
    Step("a Backtrack", Need.NO_PAUSE, lambda p: backtrack_steps(p.facts, p.storage.agenda)),
    Step("a resynchronization", Need.WRITER, lambda p: resync_steps(p.facts)),
    Step("declared objects", Need.NO_PAUSE, lambda p: declaration_steps(p.access), due=due.list_declarations),
    Step("the pause", Need.WRITER, _pause_if_idle, due=never),
    Step("the capacity", Need.NOTHING, lambda p: resize_steps(p.facts)),
    Step("the expiry", Need.NOTHING, lambda p: expiry_steps(p.facts)),
    Step("temporary clones", Need.NOTHING, _end_temporary_clones),
)


def list_due_work(a: Assessment) -> Iterator[str]:
    """Describe the work that keeps a serverless cluster awake: an unapplied spec, operations, and pending steps."""
    cluster = a.facts.cluster
    if a.facts.volume is None or a.problem or cluster.generation != cluster.status.observed_generation:
        yield "the spec is being applied; see condition Reconciled"
        return
    yield from (f"it waits for {each.title}" for each in a.storage.agenda.requests)
    for step in (*WORK, *REPORT):
        yield from step.list_due_work(a)
