"""Execute Backtracks one at a time, oldest first: resolve the target point, ask the writer, and report the result.

The operator repeats the request to the current writer until it reports success or failure. The volume records each
backtrack, so a repeated request has no effect (docs/design/backup.md#backtracks). If there is no writer because replay
has stopped or promotions fail, one of the instances that have failed in this way is asked instead. If the database had
another major version at the target point, an upgrader pod performs the backtrack, and the first writer of that version
reports completion.
"""

from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any, Final

from borealis_engine.contract.engines import MYSQL
from borealis_engine.contract.mysql_parameters import DOUBTS
from borealis_engine.contract.operations import Operation, WaitReason
from borealis_engine.contract.status import BacktrackRequest, BacktrackStage, BacktrackStatus, Leniency, Role
from borealis_engine.contract.upgrade import UpgraderStage
from borealis_engine.contract.versions import Level
from borealis_engine.contract.volume import format_lsn

from borealis_operator.api.adoption import Stage
from borealis_operator.api.backtrack import APPLYING, COMPLETED, FAILED, PENDING, TARGETS, Backtrack
from borealis_operator.api.cluster import WINDOW
from borealis_operator.api.engine import is_later
from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import timestamp
from borealis_operator.api.source import parse_lsn_field, parse_time_field
from borealis_operator.api.upgrade import read_left_lsn
from borealis_operator.plan.actions import Action, Announce, AskBacktrack, Create, Patch
from borealis_operator.plan.compatibility import find_older
from borealis_operator.plan.conditions import STALLED, condition, stamp_conditions
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.lifecycle.agenda import Agenda
from borealis_operator.plan.lifecycle.failing_writers import list_failures
from borealis_operator.plan.lifecycle.stranded import find_resyncing, find_stranded_instance
from borealis_operator.plan.major_upgrade.request import explain_missing_image, find_assignment
from borealis_operator.plan.snapshots.taking import AVAILABLE
from borealis_operator.plan.storage.pins import pin_name
from borealis_operator.plan.storage.snapshot_images import locate_backtrack
from borealis_operator.plan.storage.window import LEFT_VERSION, find_earliest
from borealis_operator.render.objects import render_left_snapshot, rfc3339

LATEST: Final = "latest"  # the point of a recovery


def backtrack_steps(facts: Facts, agenda: Agenda) -> Iterator[Action]:
    """Advance the oldest open Backtrack, and mark the others as waiting or rejected."""
    due = facts.open_backtracks
    wait = agenda.find_wait(Operation.BACKTRACK)
    for backtrack in due:
        begun = backtrack.phase == APPLYING
        if wait and wait.reason is WaitReason.REFUSED:
            effect = "it may have taken effect, but the rest of " if begun else ""
            message = f"{effect}{wait.message}; create another Backtrack on a running primary, or restore the backup"
            yield from _fail(backtrack, message, facts, reason="Interrupted" if begun else "")
        elif wait or backtrack is not due[0]:
            message = wait.message if wait else f"it waits for Backtrack {due[0].name}"
            yield from _write(backtrack, backtrack.phase, message, now=facts.now)
        else:
            yield from _apply(backtrack, facts) if begun else _begin(backtrack, facts)


def orphan_backtrack_steps(backtrack: Backtrack, *, now: float) -> Iterator[Action]:
    """Mark a Backtrack as failed because its DBCluster does not exist."""
    message = f"spec.clusterName: there is no DBCluster {backtrack.cluster!r} in this namespace; name another one"
    yield from _write(backtrack, FAILED, message, now=now)


def _begin(backtrack: Backtrack, facts: Facts) -> Iterator[Action]:
    try:
        _require_possible(backtrack, facts)
        point = _find_point(backtrack, facts)
    except ConfigInvalid as fault:
        yield from _fail(backtrack, str(fault), facts)
        return
    if facts.is_secondary:
        yield from _fail(backtrack, "this cluster is a secondary: create the Backtrack in the primary region", facts)
        return
    writer = facts.writer.instance_status if facts.writer else None
    if "undoUpgrade" in backtrack.target:
        old = facts.cluster.status.last_version_change.old
        epoch = writer.epoch if writer else facts.cluster.status.epoch
        yield from _write(
            backtrack, APPLYING, "the upgrader starts", now=facts.now, point=point, epoch=epoch, engineVersion=old
        )
        yield Announce(
            reason="BacktrackStarted", message=f"Backtrack {backtrack.name} takes the database back to {old}"
        )
        return
    if writer is None and find_stranded_instance(facts) is None:
        yield from _write(backtrack, PENDING, _explain_wait_for_writer(facts), now=facts.now)
        return
    last_epoch = max([facts.cluster.status.epoch, *(failure.epoch for _, failure in list_failures(facts))])
    epoch, asked = (writer.epoch, "the writer") if writer else (last_epoch, "an instance")
    yield from _write(backtrack, APPLYING, f"asking {asked}", now=facts.now, point=point, epoch=epoch)
    yield Announce(reason="BacktrackStarted", message=f"Backtrack {backtrack.name} takes the database to {point}")


def _explain_wait_for_writer(facts: Facts) -> str:
    if (pod := find_resyncing(facts)) is None:
        return "it begins once the cluster has a writer"
    return f"it waits for {pod.name} (condition ReplayRunning); deleting that pod gives up the data that only it has"


def _require_possible(backtrack: Backtrack, facts: Facts) -> None:
    if backtrack.created < facts.cluster.created:
        raise ConfigInvalid("spec.clusterName", "names a DBCluster that was created later", "create another Backtrack")
    adoption = facts.cluster.adoption  # a restore brings old Backtracks back without their statuses
    if adoption and (adoption.stage is not Stage.DONE or backtrack.created < adoption.changed):
        problem = "names a DBCluster that was still adopting its volume"
        raise ConfigInvalid("spec.clusterName", problem, "create another Backtrack")
    if "recover" in backtrack.target:
        _require_recoverable(backtrack, facts)
    elif not facts.cluster.spec.window_s and "undoUpgrade" not in backtrack.target:
        remedy = "set it to a number of hours, and create another Backtrack"
        raise ConfigInvalid(f"{WINDOW} of the DBCluster", "is 0, so a backtrack could not be undone", remedy)
    if old := find_older(facts.pods, Level.TIME_TRAVEL):
        remedy = "delete these pods one at a time, and create another Backtrack"
        raise ConfigInvalid("spec.clusterName", f"{', '.join(old)} are of a release without backtrack", remedy)


def _require_recoverable(backtrack: Backtrack, facts: Facts) -> None:
    if backtrack.target["recover"] not in (Leniency.APPLY, Leniency.SKIP):
        raise ConfigInvalid("spec.recover", "is neither apply nor skip", "give one of them")
    if facts.cluster.spec.engine is not MYSQL:
        raise ConfigInvalid("spec.recover", "a record of the WAL cannot be left out", "name a time before it")
    if facts.writer is not None:
        remedy = "see its condition ReplayRunning"
        raise ConfigInvalid("spec.recover", "the cluster has a writer, so it needs no recovery", remedy)


def _find_point(backtrack: Backtrack, facts: Facts) -> str:
    """Return the LSN or the time that a Backtrack names; ConfigInvalid if there is no such point."""
    target = backtrack.target
    if len(target) != 1:
        raise ConfigInvalid("spec", "must name exactly one target", f"give one of {', '.join(TARGETS)}")
    if "recover" in target:
        return LATEST
    if "undoUpgrade" in target:
        return _find_upgrade(facts)
    if name := target.get("snapshot"):
        return _find_snapshot(str(name), facts)
    if name := target.get("undo"):
        own = (b for b in facts.backtracks if b.created >= facts.cluster.history_start)
        left = next((b.status.get("leftLsn") for b in own if b.name == name), None)
        if not left:
            raise ConfigInvalid("spec.undo", f"{name!r} is not a completed Backtrack of this cluster", "name one")
        return str(left)
    time = parse_time_field(target, "spec.time", now=backtrack.created)
    if time is None:
        return parse_lsn_field(target, "spec.lsn")
    earliest = find_earliest(facts) or facts.cluster.volume_created
    if not earliest <= time.timestamp() <= facts.now:
        remedy = f"name a time from {rfc3339(earliest)} to {rfc3339(facts.now)}, or restore the backup"
        raise ConfigInvalid("spec.time", f"the volume does not reach {target['time']}", remedy)
    return time.isoformat()


def _find_upgrade(facts: Facts) -> str:
    change = facts.cluster.status.last_version_change
    pins = (facts.volume.config.pins if facts.volume else None) or ()
    if not is_later(change.new, change.old):
        raise ConfigInvalid(
            "spec.undoUpgrade", "the cluster's last version change was not an upgrade", "name a time instead"
        )
    left = read_left_lsn(change)
    if left is None or not any(pin.name == LEFT_VERSION for pin in pins):
        remedy = f"restore the backup at a time before {rfc3339(timestamp(change.time))}"
        raise ConfigInvalid("spec.undoUpgrade", f"the volume no longer keeps the data of {change.old}", remedy)
    return format_lsn(left)


def _find_snapshot(name: str, facts: Facts) -> str:
    pins = {pin.name: pin.lsn for pin in (facts.volume.config.pins if facts.volume else None) or ()}
    rebuilds = facts.volume.config.rebuilds if facts.volume else 0
    if imaged := [each for each in facts.snapshots if each.name == name and each.image and each.rebuilds == rebuilds]:
        return str(imaged[0].status.get("lsn"))
    available = any(s.name == name and s.status.get("status") == AVAILABLE for s in facts.snapshots)
    if not available or pin_name(name) not in pins:
        remedy = "name one, or restore it into a new cluster by spec.source.snapshot"
        raise ConfigInvalid("spec.snapshot", f"{name!r} is not an available Snapshot on this cluster's volume", remedy)
    return format_lsn(pins[pin_name(name)])


def _apply(backtrack: Backtrack, facts: Facts) -> Iterator[Action]:
    writer = facts.writer
    known = backtrack.status
    if facts.is_secondary:  # left pending, it would rewind the database when this region becomes the primary again
        yield from _fail(backtrack, "another region has become the primary", facts, reason="Interrupted")
        return
    is_across = backtrack.major not in ("", facts.cluster.spec.engine_version)
    if writer is None or writer.instance_status is None or not writer.serves(Role.WRITER):
        yield from _follow_upgrader(backtrack, facts) if is_across else _apply_without_writer(backtrack, facts)
        return
    answer = writer.instance_status.backtrack
    if answer is None or answer.uid != backtrack.uid:
        yield _ask(backtrack, writer, facts)
    elif answer.stage is BacktrackStage.FAILED:
        yield from (
            _follow_upgrader(backtrack, facts)
            if is_across and answer.major
            else _handle_failure(backtrack, answer, facts)
        )
    elif answer.stage is BacktrackStage.DONE:
        yield from _complete(backtrack, answer, facts, repeated=writer.instance_status.epoch == known.get("epoch"))
    else:
        yield from _write(backtrack, APPLYING, answer.message, now=facts.now)


def _handle_failure(backtrack: Backtrack, answer: BacktrackStatus, facts: Facts) -> Iterator[Action]:
    """Fail the Backtrack, or hand it to an upgrader if its target point is in another major version."""
    if not answer.major:
        return _fail(backtrack, answer.message, facts)
    return _write(backtrack, APPLYING, "the upgrader starts", now=facts.now, engineVersion=answer.major)


def _follow_upgrader(backtrack: Backtrack, facts: Facts) -> Iterator[Action]:
    assignment = find_assignment(facts)
    status = assignment.status if assignment and not assignment.field else None
    if missing := explain_missing_image(facts, backtrack.major):
        return _fail(backtrack, f"the point is of version {backtrack.major}, and {missing}", facts)
    if status is not None and status.stage is UpgraderStage.FAILED:
        return _fail(backtrack, "; ".join(status.obstacles), facts)
    is_done = status is not None and status.stage is UpgraderStage.DONE
    message = (status and status.message) or ("the instances restart" if is_done else "waiting for the upgrader")
    return _write(backtrack, APPLYING, message, now=facts.now)


def _apply_without_writer(backtrack: Backtrack, facts: Facts) -> Iterator[Action]:
    answers = (pod.instance_status.backtrack for pod in facts.instance_pods if pod.instance_status)
    answer = next((it for it in answers if it and it.uid == backtrack.uid and not (it.major and backtrack.major)), None)
    if answer is None and (stranded := find_stranded_instance(facts)) is not None:
        yield _ask(backtrack, stranded, facts)
    elif answer is not None and answer.stage is BacktrackStage.FAILED:
        yield from _handle_failure(backtrack, answer, facts)
    elif answer is not None and answer.stage is BacktrackStage.DONE and find_stranded_instance(facts) is not None:
        yield from _complete(backtrack, answer, facts, repeated=False)  # promotions fail at that point too
    else:
        yield from _write(backtrack, APPLYING, (answer and answer.message) or "the instances restart", now=facts.now)


def _ask(backtrack: Backtrack, pod: Pod, facts: Facts) -> AskBacktrack:
    request = BacktrackRequest(
        uid=backtrack.uid,
        name=backtrack.identity,
        point=locate_backtrack(facts, backtrack),
        epoch=int(backtrack.status.get("epoch") or 0),
        leniency=Leniency(backtrack.target.get("recover", Leniency.NONE)),
    )
    return AskBacktrack(pod=pod, request=request)


def _complete(backtrack: Backtrack, answer: BacktrackStatus, facts: Facts, *, repeated: bool) -> Iterator[Action]:
    message = f"the database is as it was at {backtrack.status.get('point')}"
    if "recover" in backtrack.target:
        message = f"the binlog was replayed to its end; the table {DOUBTS} lists the rows in doubt, if there are any"
    at = f"{datetime.fromtimestamp(answer.at, UTC):%Y-%m-%dT%H:%M:%S.%fZ}"
    if repeated:
        message = f"a Backtrack of this name and target was done at {at}, and is not repeated; use another name"
    left = {"leftLsn": format_lsn(answer.left_lsn), "leftTime": at}
    if "undoUpgrade" in backtrack.target and not repeated:
        left["snapshot"] = name = f"{facts.cluster.name}-undone-{int(answer.at)}"
        message = f"the database is as it was before the upgrade; Snapshot {name} has the later commits"
        if name not in facts.snapshot_names:
            yield Create(manifest=render_left_snapshot(facts.cluster, name, left["leftLsn"]))
    yield from _write(backtrack, COMPLETED, message, now=facts.now, **left)
    yield Announce(reason="BacktrackCompleted", message=f"Backtrack {backtrack.name}: {message}")


def _fail(backtrack: Backtrack, message: str, facts: Facts, *, reason: str = "") -> Iterator[Action]:
    yield from _write(backtrack, FAILED, message, now=facts.now, reason=reason)
    yield Announce(reason="BacktrackFailed", message=f"Backtrack {backtrack.name}: {message}", warning=True)


def _write(
    backtrack: Backtrack, phase: str, message: str, *, now: float, reason: str = "", **more: Any
) -> Iterator[Patch]:
    """Patch the Backtrack's status if it changed, unless another client has written the object since it was read."""
    fresh = [condition("Complete", phase == COMPLETED, reason or phase.capitalize(), message[:2000])]
    if phase == FAILED:
        fresh.append(condition(STALLED, True, "Failed", message[:2000]))
    elif phase != COMPLETED:
        fresh.append(condition("Reconciling", True, "Pending", "see condition Complete"))
    before = backtrack.status.get("conditions") or ()
    conditions = stamp_conditions(fresh, before, generation=backtrack.generation, now=rfc3339(now))
    status = {"status": phase, "conditions": conditions, **more}
    if {key: backtrack.status.get(key) for key in status} != status:
        body = {"metadata": {"resourceVersion": backtrack.version}, "status": status}
        yield Patch(kind="Backtrack", name=backtrack.name, body=body, status=True, optional=True)
