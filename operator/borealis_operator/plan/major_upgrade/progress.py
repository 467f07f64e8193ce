"""Advance a major upgrade or an upgrade check through its steps, based on the upgrader's status.

    rehearsing -> passed                                                     a check
    rehearsing -> (scheduled -> rehearsing ->) waiting -> switching          an upgrade, which may fail up to here
    starting -> analyzing -> completed                                       after `version_change` has seen its record

In `rehearsing`, the upgrader pod tries the upgrade on a copy. In `switching`, the writer stops and the upgrader writes
the log record that changes the version. If that step is interrupted, the upgrade returns to `rehearsing`, and the old
version serves meanwhile.
"""

import math
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from borealis_engine.contract.dbcluster.upgrade import CHECK, UPGRADE, UpgradeState, UpgradeStep
from borealis_engine.contract.operations import Operation
from borealis_engine.contract.status import Role
from borealis_engine.contract.upgrade import UpgraderStage, UpgraderStatus

from borealis_operator.api.upgrade import read_upgrade_state
from borealis_operator.plan.actions import Announce
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.lifecycle.agenda import Agenda
from borealis_operator.plan.major_upgrade.drain import (
    CONFIRMING,
    UNREHEARSED,
    explain_drain_blocker,
    find_drain_rehearsal,
    is_writer_too_old,
    lacks_drain_rehearsal,
)
from borealis_operator.plan.major_upgrade.request import (
    UNASSIGNED,
    Assignment,
    digest_inputs,
    explain_missing_image,
    find_admitted_assignment,
    find_departure,
    find_leading_upgrader,
    find_state,
)
from borealis_operator.plan.restarts import describe_hold
from borealis_operator.plan.running import find_pod_problem
from borealis_operator.plan.storage.snapshot_images import find_awaited_snapshot

VERSION_CURRENT: Final = "EngineVersionCurrent"  # a condition that exists only while it is False
ATTEMPTS: Final = 3  # maximum cut-overs per request, since each one is an outage for clients
RESTART_S: Final = 5  # downtime that the rehearsal cannot measure: the elections and the first instance's startup
NO_BLOCKER: Final = "the rehearsal has found no obstacle"
SECONDARIES: Final = "each secondary copies the whole database again, and has no current reader meanwhile"


def render_upgrades(facts: Facts, agenda: Agenda) -> dict[str, Any]:
    """Return `status.upgrade` and `status.upgradeCheck`."""
    return {field: (state := decide_state(facts, agenda, field)) and state.render() for field in (UPGRADE, CHECK)}


def decide_state(facts: Facts, agenda: Agenda, field: str) -> UpgradeState | None:
    """Return the next state of `status.upgrade` or `status.upgradeCheck`, as `field` selects; None if not requested."""
    state = find_state(facts, field)
    if state is None or state.step.is_final:
        return state
    if state.step.has_changed_version:
        return _finish(facts, state)
    if facts.follows:
        return replace(state, step=UpgradeStep.DECLINED, message="a secondary follows the upgrade of its primary")
    if missing := explain_missing_image(facts, state.to):
        return _fail(facts, state, missing)
    return _advance(facts, agenda, field, state)


def _advance(facts: Facts, agenda: Agenda, field: str, state: UpgradeState) -> UpgradeState:
    if state.step is UpgradeStep.SCHEDULED:
        hold = _describe_hold(facts)
        if hold:
            return replace(state, message=hold)
        return _rehearse(facts, state, "the cut-over is due, so the rehearsal is repeated")
    assignment = find_admitted_assignment(facts, agenda)
    if assignment is None or assignment.field != field:
        wait = agenda.find_wait(Operation.UPGRADE_CHECK) if field == CHECK else None
        return _rehearse(facts, state, wait.message if wait else UNASSIGNED)
    if (status := assignment.status) is None:
        is_undecided = find_leading_upgrader(facts) or (assignment.pod and assignment.pod.runs_unheard)
        return state if is_undecided and state.message else _rehearse(facts, state, _describe_start(facts, assignment))
    return _follow(facts, agenda, field, state, status)


def _follow(facts: Facts, agenda: Agenda, field: str, state: UpgradeState, status: UpgraderStatus) -> UpgradeState:
    if status.stage is UpgraderStage.FAILED:
        return _fail(facts, state, *status.obstacles)
    if (departure := find_departure(facts, status)) and departure.fault:
        return _fail(facts, state, departure.fault)
    if status.stage is UpgraderStage.PREPARING:
        return _rehearse(facts, state, status.message or "the upgrader starts")
    notes = (*status.notes, *([SECONDARIES] if facts.regions and facts.regions.peers else []))
    drain = find_drain_rehearsal(facts, status.attempt)
    if drain and drain.fault:
        return _fail(facts, state, drain.fault)
    if state.step is not UpgradeStep.SWITCHING:  # the cut-over stops the writer that reports the drain time
        expected_s = math.ceil(status.rehearsed_s + (drain.seconds if drain else 0)) + RESTART_S
        state = replace(state, expected_s=expected_s)
    state = replace(state, notes=notes)
    if field == UPGRADE:
        return _await_turn(facts, agenda, state, status)
    return _conclude_check(facts, state, status)


def _conclude_check(facts: Facts, state: UpgradeState, status: UpgraderStatus) -> UpgradeState:
    if blocker := explain_drain_blocker(facts):
        return _fail(facts, state, blocker)
    if lacks_drain_rehearsal(facts, status.attempt):
        return replace(state, message=CONFIRMING)
    notes = (*state.notes, UNREHEARSED) if is_writer_too_old(facts) else state.notes
    return replace(state, step=UpgradeStep.PASSED, message=NO_BLOCKER, notes=notes)


def _await_turn(facts: Facts, agenda: Agenda, state: UpgradeState, status: UpgraderStatus) -> UpgradeState:
    if state.step is UpgradeStep.SWITCHING:
        only_copy = agenda.find_only_copy(Operation.MAJOR_UPGRADE)
        if only_copy and status.stage is UpgraderStage.READY and not find_departure(facts, status):
            return replace(state, step=UpgradeStep.WAITING, message=only_copy.message, attempts=state.attempts - 1)
        return replace(state, message=status.message or "the writer completes its transactions")
    if hold := _describe_hold(facts):
        return replace(state, step=UpgradeStep.SCHEDULED, message=hold)
    if state.step is not UpgradeStep.WAITING and (snapshot := find_awaited_snapshot(facts)):
        return replace(state, message=f"the cut-over waits until Snapshot {snapshot} has a page image of its own")
    if state.step is UpgradeStep.WAITING and agenda.find_running(Operation.MAJOR_UPGRADE):
        return replace(state, step=UpgradeStep.SWITCHING, message="the cut-over begins", attempts=state.attempts + 1)
    wait = agenda.waits.get(Operation.MAJOR_UPGRADE) if state.step is UpgradeStep.WAITING else None
    return replace(state, step=UpgradeStep.WAITING, message=wait.message if wait else NO_BLOCKER)


def _describe_hold(facts: Facts) -> str:
    """Return a message if the switch to a new major version must wait for the maintenance window; otherwise empty.

    An upgrade that was requested when the DBCluster was created does not wait for the window.
    """
    is_from_creation = facts.cluster.generation == 1 and facts.cluster.adoption is None
    hold = "" if is_from_creation else describe_hold(facts)
    return hold and f"the cut-over {hold}"


def _describe_start(facts: Facts, assignment: Assignment) -> str:
    problem = find_pod_problem(facts.live("Pod", assignment.pod.name) or {}, facts) if assignment.pod else None
    return "the upgrader's pod does not start: see condition PodsRunning" if problem else "the upgrader starts"


def _rehearse(facts: Facts, state: UpgradeState, message: str) -> UpgradeState:
    if state.attempts >= ATTEMPTS:
        return _fail(
            facts,
            state,
            f"{ATTEMPTS} cut-overs were interrupted; see the events, and the memory in spec.instance",
        )
    return replace(state, step=UpgradeStep.REHEARSING, message=message)


def _fail(facts: Facts, state: UpgradeState, *obstacles: str) -> UpgradeState:
    message = f"the database is unchanged: {obstacles[0]}"
    return replace(
        state,
        step=UpgradeStep.FAILED,
        message=message,
        obstacles=obstacles,
        generation=facts.cluster.generation,
        inputs=digest_inputs(facts),
    )


def _finish(facts: Facts, state: UpgradeState) -> UpgradeState:
    writer = facts.writer.instance_status if facts.writer and facts.writer.serves(Role.WRITER) else None
    if facts.follows or (writer and not writer.analyzing):
        notes = tuple(dict.fromkeys((*state.notes, *(writer.upgrade_notes if writer else ()))))
        more = "; status.upgrade.notes lists what is left to do" if notes else ""
        return replace(state, step=UpgradeStep.COMPLETED, message=f"the cluster runs {state.to}{more}", notes=notes)
    if writer is None:
        return state
    return replace(state, step=UpgradeStep.ANALYZING, message="the writer serves, and collects statistics")


def upgrade_events(facts: Facts, agenda: Agenda) -> Iterator[Announce]:
    """Yield an Event when the switch to a new major version starts or is interrupted, or when the upgrade ends."""
    before = read_upgrade_state(facts.cluster.status, UPGRADE)
    state = decide_state(facts, agenda, UPGRADE)
    if state is None or (before and before.step is state.step):
        return
    about = f"the upgrade to {state.to}"
    if state.step is UpgradeStep.SWITCHING:
        yield Announce(reason="MajorUpgradeStarted", message=f"{about} cuts over, for about {state.expected_s} s")
    elif state.step is UpgradeStep.COMPLETED:
        yield Announce(reason="MajorUpgradeCompleted", message=f"{about} is complete")
    elif state.step is UpgradeStep.FAILED:
        yield Announce(reason="MajorUpgradeFailed", message=f"{about} has failed, and {state.message}", warning=True)
    elif before and before.step is UpgradeStep.SWITCHING:
        yield Announce(reason="MajorUpgradeInterrupted", message=f"{about} begins again: {state.message}", warning=True)


def version_conditions(facts: Facts, agenda: Agenda) -> Iterator[Condition]:
    """Yield EngineVersionCurrent=False if the upgrade to spec.engineVersion has failed or was declined."""
    state = decide_state(facts, agenda, UPGRADE)
    key = facts.cluster.key
    if state is None or facts.follows or state.to != facts.cluster.spec.asked_version:
        return
    remedy = (
        f"`borealis upgrade {key.name} -n {key.namespace} --to {state.to}` asks again, or set spec.engineVersion to "
        f"{facts.cluster.spec.engine_version}"
    )
    if state.step is UpgradeStep.FAILED:
        yield condition(VERSION_CURRENT, False, "UpgradeFailed", f"{state.message[:1500]}. Then {remedy}")
    elif state.step is UpgradeStep.DECLINED:
        yield condition(
            VERSION_CURRENT,
            False,
            "UpgradeDeclined",
            f"{state.message}, so it is not upgraded without a new request: {remedy}",
        )
