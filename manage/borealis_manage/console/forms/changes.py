"""The console actions that modify, switch over, maintain, upgrade, stop, start or delete a cluster."""

import hashlib
import json
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import Final

from borealis_engine.contract.dbcluster.conditions import ConditionType
from borealis_engine.contract.dbcluster.status import read_status
from borealis_engine.contract.dbcluster.upgrade import CHECK, UPGRADE, UpgradeStep
from borealis_engine.contract.operations import Operation

from borealis_manage.console.forms.form import (
    ConsoleAction,
    Field,
    Plan,
    Ticket,
    Values,
    parse_number,
    require,
    spell_command,
)
from borealis_manage.console.forms.settings import SETTINGS, fill_in, find_changes
from borealis_manage.console.forms.time_travel import judge_backtrack, plan_going_back
from borealis_manage.console.visit import Visit
from borealis_manage.errors import InvalidState, NotFound, Refused, Superseded
from borealis_manage.kube.client import Object
from borealis_manage.operations import clusters, creation, deletion, failovers, lifecycle, scaling
from borealis_manage.operations.maintenance import restarts, stopping, upgrades
from borealis_manage.operations.waiting import DONE, FOR_THE_OPERATOR, Pending, Verdict
from borealis_manage.phrases import Argument

# The condition reasons with which the operator rejects a changed setting
REFUSALS: Final = ("ConfigInvalid", "ParameterRefused", "ParameterReserved", "ParameterHeld")


def _discard(_: object) -> Ticket:
    return {}


def _digest_settings(cluster: Object) -> str:
    shown = [each.value for each in fill_in(SETTINGS, cluster)]
    return hashlib.sha256(json.dumps(shown).encode()).hexdigest()[:16]


def _ask_for_settings(visit: Visit) -> list[Field]:
    before = Field(name="before", label="", kind="hidden", value=_digest_settings(visit.cluster))
    return [*fill_in(SETTINGS, visit.cluster), before]


def _plan_settings(visit: Visit, values: Values) -> Plan:
    cluster = visit.cluster
    if not (patch := find_changes(SETTINGS, values, cluster)):
        raise InvalidState("no setting differs from the cluster's")
    if values["before"] != _digest_settings(cluster):  # submitting a stale form would revert the other change
        again = "open this form again"
        raise Superseded(f"somebody has changed the settings of {visit.name} since this form was opened", remedy=again)
    if "readers" in patch:
        scaling.require_manual(cluster)
    after = clusters.change_cluster(visit.client, cluster, dry_run=True, spec=patch)
    pairs = zip(fill_in(SETTINGS, cluster), fill_in(SETTINGS, after), strict=True)
    effects = [_describe_change(old, new) for old, new in pairs if old.value != new.value]
    if {"instance", "parameters"} & patch.keys():
        effects.append("If that needs a restart, the instances restart one after the other, in the maintenance window.")
    if "preferredMaintenanceWindow" in patch:
        effects += [f"This may then begin at once: {each}." for each in _describe_pending(cluster)]
    losses = [*_list_losses(cluster["spec"], after["spec"]), *_warn_of_expiry(cluster, after["spec"])]
    words = ("patch", "dbcluster", visit.name, "--type=merge", "--patch", json.dumps({"spec": patch}))
    return Plan(
        effects=[*effects, *losses],
        command=spell_command(visit, *words, program="kubectl"),
        manifest={"spec": patch},
        carry_out=lambda: _discard(clusters.change_spec(visit.client, cluster, patch)),
        loses_data=bool(losses),
    )


def _describe_change(old: Field, new: Field) -> str:
    before, after = (", ".join(each.value.splitlines()) or "none" for each in (old, new))
    return f"{old.label}: from {before} to {after}."


def _list_losses(old: Object, new: Object) -> Iterator[str]:
    if (hours := new.get("backtrackWindow", 0)) < old.get("backtrackWindow", 0):
        yield f"After one hour, a backtrack can no longer reach any moment that is more than {hours} hours old."
    if old.get("backup") and (days := new.get("backupRetentionPeriod", 0)) < old.get("backupRetentionPeriod", 0):
        yield f"After one hour, the backup discards all restore points that are more than {days} days old."
    if (url := old.get("backup", {}).get("url")) not in (None, new.get("backup", {}).get("url")):
        yield f"The backup at {url} ends, and only `borealis backup restore --url` can restore from it."
        if old.get("audit") and not old.get("logStore"):
            yield "The audit log is no longer written there either."


def _warn_of_expiry(cluster: Object, new: Object) -> Iterator[str]:
    """Yield a warning if the `new` spec removes deletion protection, so that `spec.ttl` will delete the cluster."""
    if new.get("ttl") and cluster["spec"].get("deletionProtection") and not new.get("deletionProtection"):
        time = read_status(cluster).expiration_time or f"{new['ttl']} after its creation"
        yield f"spec.ttl deletes the cluster with its data: at {time}, or in one hour if that is later."


def _describe_pending(cluster: Object) -> list[str]:
    return [
        f"the major upgrade to {each.description}, which closes all connections except those through the proxy"
        if each.action == Operation.MAJOR_UPGRADE
        else f"a restart for {each.description}"
        for each in restarts.list_pending(cluster)
        if not each.deletes_data
    ]


def _describe_reductions(cluster: Object) -> list[str]:
    return [each.description for each in restarts.list_pending(cluster) if each.deletes_data]


def _judge_settings(visit: Visit, _: Ticket) -> Verdict:
    if not clusters.is_observed(cluster := visit.cluster):
        return Pending(FOR_THE_OPERATOR)
    status = read_status(cluster)
    for each in status.conditions:
        if each.reason in REFUSALS:
            raise Refused(each.message, remedy="modify the cluster again")
    if operation := lifecycle.find_change(cluster):
        return Pending(f"{operation.kind}: {operation.step}")
    if clusters.is_stopped(cluster):
        return DONE
    if (parameters := status.condition(ConditionType.PARAMETERS_APPLIED)).reason == "Pending":
        return Pending(parameters.message)
    if clusters.is_available_or_paused(cluster):
        return DONE
    return Pending(creation.describe_wait(cluster))


def _conclude_settings(visit: Visit, _: Ticket) -> str:
    pending = "; ".join(_describe_pending(visit.cluster))
    sentences = [f"Still pending, for the maintenance window or for Apply maintenance: {pending}."] if pending else []
    sentences += [f"Within one hour, unless you revert it: {each}." for each in _describe_reductions(visit.cluster)]
    return " ".join(sentences)


def _ask_for_successor(visit: Visit) -> tuple[Field, ...]:
    status = read_status(visit.cluster)
    names = (each.name for each in status.instance_endpoints)
    return (
        Field(name="to", label="New writer", choices=("", *names), help="Empty: the operator chooses a reader."),
        Field(name="epoch", label="", kind="hidden", value=str(status.epoch)),
    )


def _plan_switchover(visit: Visit, values: Values) -> Plan:
    if values["epoch"] != str(read_status(visit.cluster).epoch):
        raise Superseded(
            "the writer has changed since this form was opened", remedy="open it again if you still want to"
        )
    if (request := failovers.plan_failover(visit.client, visit.cluster, values["to"])) is None:
        raise InvalidState(f"{values['to']} is the writer already", field=Argument("to"))

    def carry_out() -> Ticket:
        failovers.request_failover(visit.client, visit.cluster, request)
        return {"epoch": str(request["epoch"]), "to": request.get("to", "")}

    return Plan(
        effects=[
            f"{values['to'] or 'A reader'} becomes the writer. No commit is lost, and the writer's clients reconnect."
        ],
        command=spell_command(visit, "failover", visit.name, to=values["to"]),
        manifest={"spec": {"failover": request}},
        carry_out=carry_out,
    )


def _judge_switchover(visit: Visit, ticket: Ticket) -> Verdict:
    request = {"epoch": parse_number(ticket, "epoch") or 0, **({"to": ticket["to"]} if "to" in ticket else {})}
    return failovers.failover_progress(visit.cluster, request=request)


def _plan_stop(stopped: bool, visit: Visit, _: Values) -> Plan:
    effect = (
        "All pods shut down, and the disks are kept. No commit is lost."
        if stopped
        else "The pods start on the same disks."
    )
    return Plan(
        effects=[effect],
        command=spell_command(visit, "stop" if stopped else "start", visit.name),
        manifest={"spec": {"stopped": stopped}},
        carry_out=lambda: _discard(stopping.set_stopped(visit.client, visit.cluster, stopped=stopped)),
    )


def _list_later(cluster: Object) -> list[str]:
    versions = clusters.engine_of(cluster).versions
    running = read_status(cluster).engine_version
    return list(versions[versions.index(running) + 1 :]) if running in versions else []


def _ask_for_version(visit: Visit) -> tuple[Field, ...]:
    usual = clusters.engine_of(visit.cluster).usual
    # List the newest version first, but put previews, which are newer than the default version, last.
    choices = sorted(reversed(_list_later(visit.cluster)), key=lambda version: version > usual)
    return (
        Field(name="to", label="Version", choices=choices),
        Field(
            name="check", label="Only rehearse it", kind="checkbox", help="Reports blockers and the expected downtime."
        ),
        Field(name="now", label="Do not wait for the maintenance window", kind="checkbox"),
    )


def _plan_upgrade(visit: Visit, values: Values) -> Plan:
    if not _list_later(visit.cluster):
        raise InvalidState(f"{visit.name} has no later version to upgrade to")
    client = visit.client
    cluster = visit.cluster
    to = require(values, "to")
    is_check = bool(values["check"])
    if not upgrades.plan_upgrade(cluster, to):
        raise InvalidState(f"{visit.name} runs {to} already", field=Argument("to"))
    now = bool(values["now"]) and not is_check

    def carry_out() -> Ticket:
        if is_check:
            return {"field": CHECK, "request": upgrades.request_check(client, cluster, to)}
        return {"field": UPGRADE, "request": upgrades.request_upgrade(client, cluster, to, now=now)}

    effects = [f"Rehearses the upgrade to {to} while the cluster serves."]
    effects += (
        []
        if is_check
        else ["If the rehearsal succeeds, all connections except those through the proxy are closed for the cut-over."]
    )
    if (window := cluster["spec"].get("preferredMaintenanceWindow")) and not is_check:
        effects.append("Pending restarts are done now too." if now else f"The cut-over waits for the window {window}.")
    return Plan(
        effects=effects,
        command=spell_command(visit, "upgrade", visit.name, to=to, check=is_check, now=now),
        manifest=None if is_check else {"spec": {"engineVersion": to}},
        carry_out=carry_out,
    )


def _judge_upgrade(visit: Visit, ticket: Ticket) -> Verdict:
    return upgrades.upgrade_progress(ticket["field"], ticket["request"], visit.cluster)


def _conclude_upgrade(visit: Visit, ticket: Ticket) -> str:
    state = upgrades.read_upgrade(visit.cluster, ticket["field"])
    expected = [] if state.step == UpgradeStep.COMPLETED else [f"the expected downtime is {state.expected_s} s"]
    return "; ".join([state.message, *expected, *state.notes])


def _plan_undo(visit: Visit, _: Values) -> Plan:
    change = upgrades.plan_undo(visit.client, visit.cluster)
    effects = [
        f"Takes {visit.name} back from version {change.new} to {change.old}, in place.",
        f"All commits since {change.time} are undone, and preserved in a Snapshot.",
    ]
    return plan_going_back(
        visit, {"undoUpgrade": True}, effects, spell_command(visit, "upgrade", visit.name, undo=True)
    )


def _was_upgraded(cluster: Object) -> bool:
    return read_status(cluster).last_version_change.is_upgrade


def _plan_maintenance(visit: Visit, _: Values) -> Plan:
    if not (pending := [*_describe_pending(visit.cluster), *_describe_reductions(visit.cluster)]):
        raise InvalidState(f"{visit.name} has no pending maintenance")
    return Plan(
        effects=[f"Begins now: {each}." for each in pending],
        command=spell_command(visit, "maintenance", "apply", visit.name),
        manifest=None,
        carry_out=lambda: _discard(restarts.request_maintenance(visit.client, visit.cluster)),
        loses_data=restarts.reduces_retention(visit.cluster),
    )


def _plan_deletion(visit: Visit, values: Values) -> Plan:
    planned = replace(deletion.plan_deletion(visit.client, visit.name), cluster=visit.cluster)
    lifts = bool(values["disable-protection"])
    with_snapshots = bool(values["with-snapshots"])
    deletion.check_deletion(planned, deletion.list_holds(planned, with_snapshots=with_snapshots), lift_protection=lifts)
    kept = "Its backup is completed first, and stays." if visit.cluster["spec"].get("backup") else "It has no backup."
    effects = [f"Deletes {visit.name} and its disks. This cannot be undone.", kept]
    effects += [f"Deletes {planned.snapshot_names}."] if planned.snapshots else []
    begin = partial(deletion.begin_deletion, lift_protection=lifts, with_snapshots=with_snapshots)
    return Plan(
        effects=effects,
        command=spell_command(visit, "delete", visit.name, disable_protection=lifts, with_snapshots=with_snapshots),
        manifest=None,
        carry_out=lambda: _discard(begin(visit.client, planned)),
        loses_data=True,
    )


def _judge_deletion(visit: Visit, ticket: Ticket) -> Verdict:
    live = visit.client.find(clusters.cluster_path(visit.client.namespace, visit.name))
    if live is not None and not clusters.is_deleted(live):
        raise NotFound(f"the present DBCluster {visit.name} is not being deleted")
    return deletion.deletion_progress(live, uid=ticket["uid"])


def _runs(cluster: Object) -> bool:
    return not clusters.is_stopped(cluster)


ACTIONS: Final = (
    ConsoleAction(
        name="modify",
        title="Modify",
        description="Instance class, readers, backup, parameters and the maintenance window.",
        fields=_ask_for_settings,
        plan=_plan_settings,
        judge=_judge_settings,
        conclude=_conclude_settings,
    ),
    ConsoleAction(
        name="switchover",
        title="Switch over",
        description="Promotes a reader to writer.",
        fields=_ask_for_successor,
        plan=_plan_switchover,
        judge=_judge_switchover,
        is_offered=lambda cluster: _runs(cluster) and not clusters.is_secondary(cluster),
    ),
    ConsoleAction(
        name="maintenance",
        title="Apply maintenance",
        description="Applies the pending restarts and upgrades now, instead of in the maintenance window.",
        plan=_plan_maintenance,
        judge=lambda visit, _: restarts.maintenance_progress(visit.cluster),
        is_offered=lambda cluster: _runs(cluster) and bool(restarts.list_pending(cluster)),
    ),
    ConsoleAction(
        name="upgrade",
        title="Upgrade",
        description="Rehearses a later major version, and changes to it in place.",
        fields=_ask_for_version,
        plan=_plan_upgrade,
        judge=_judge_upgrade,
        conclude=_conclude_upgrade,
        is_offered=lambda cluster: _runs(cluster) and bool(_list_later(cluster)),
    ),
    ConsoleAction(
        name="undo-upgrade",
        title="Undo the upgrade",
        description="Goes back to the last commit before the major upgrade.",
        plan=_plan_undo,
        judge=judge_backtrack,
        is_offered=lambda cluster: _runs(cluster) and _was_upgraded(cluster),
    ),
    ConsoleAction(
        name="stop",
        title="Stop",
        description="Shuts down all pods, and keeps the disks.",
        plan=partial(_plan_stop, True),
        judge=lambda visit, _: stopping.stop_progress(visit.cluster),
        is_offered=_runs,
    ),
    ConsoleAction(
        name="start",
        title="Start",
        description="Starts the stopped cluster.",
        plan=partial(_plan_stop, False),
        judge=lambda visit, _: stopping.start_progress(visit.cluster),
        is_offered=clusters.is_stopped,
    ),
    ConsoleAction(
        name="delete",
        title="Delete",
        description="Deletes the cluster and its disks.",
        fields=lambda _: (
            Field(
                name="with-snapshots", label="Also delete the Snapshots that exist only on its disks", kind="checkbox"
            ),
            Field(
                name="disable-protection",
                label="Lift the deletion protection",
                kind="checkbox",
                path=deletion.PROTECTION,
            ),
        ),
        plan=_plan_deletion,
        judge=_judge_deletion,
    ),
)
