"""Report replicas that have diverged from the writer, and replicas whose replay has stopped.

MySQL's binlog is logical, so replaying it may produce different rows or an error. PostgreSQL's replay fails at a WAL
record that only an extension understands. In both cases the writer has the only correct copy. The last status of an
unreachable pod is still used, so that losing contact does not clear an alert.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from borealis_engine.contract.engines import MYSQL
from borealis_engine.contract.mysql_parameters import COMPARE_SECONDS
from borealis_engine.contract.status import InstanceStatus
from borealis_engine.contract.text import abridge_clauses
from borealis_engine.contract.versions import Level

from borealis_operator.plan.conditions import NO_EVIDENCE, Condition, condition
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.lifecycle.stranded import (
    describe_only_copy,
    describe_resync,
    find_resyncing,
    find_stranded_position,
    has_failed_resync,
)

COPIES_EQUAL: Final = "CopiesEqual"
REPLAY_RUNNING: Final = "ReplayRunning"
NOT_COMPARED: Final = "NotCompared"
SHOWN: Final = 5  # pods in a message
_WITHOUT_WRITER: Final = {  # by whether the log is logical
    True: "`borealis recover {}` with --apply or --skip keeps the later commits",
    False: "use an engine image that can replay the record, or name an earlier time to `borealis backtrack {}`",
}


def copy_conditions(facts: Facts) -> Iterator[Condition]:
    """Yield the ReplayRunning condition, and for MySQL also the CopiesEqual condition."""
    if facts.cluster.spec.temporary and not facts.replicas:  # it needs none
        return
    replicas = facts.replicas
    remedy = _advise(facts)
    yield _recall_stop(facts) or _replay_condition(replicas, remedy)
    if facts.cluster.spec.engine is MYSQL:
        yield _equal_condition(replicas, remedy)


def _advise(facts: Facts) -> str:
    """Return the remedy text for stopped or diverged replicas: the repair in progress, or what the user can do."""
    holder = find_resyncing(facts) or facts.writer
    recovery = _WITHOUT_WRITER[facts.cluster.spec.engine is MYSQL].format(facts.cluster.name)
    if holder is not None and (resync := describe_resync(holder)):
        return f"{resync}; {recovery}" if has_failed_resync(holder) and facts.has_stopped_replay else resync
    status = holder.instance_status if holder else None
    if facts.is_secondary:
        return "this ends when the primary resynchronizes its replicas; if it reports no problem, delete these pods"
    if find_stranded_position(facts) is None and not any(each.differing for each in facts.replicas.values()):
        return "see the logs and the disks of these pods, and delete them"
    if status is None:
        return describe_only_copy(facts) or f"no instance can become the writer; {recovery}"
    if status.protocol < Level.RECOVERY:
        return f"keep {status.name}: only it has every commit, and its release cannot resynchronize; dump the database"
    return f"keep {status.name}, from which the replicas are resynchronized"


def _recall_stop(facts: Facts) -> Condition | None:
    """Return the ReplayRunning condition after an earlier replay failure, or if no replica has reported.

    The condition is False if replay had stopped and no replica has caught up since, because replacement pods will
    probably stop at the same record. It is Unknown if no replica has reported. In all other cases the result is None,
    and the caller uses the replicas' current statuses.
    """
    if facts.has_stopped_replay and not any(each.replay_error for each in facts.replicas.values()):
        message = "replay had stopped, and no reader or materializer has caught up since"
        return condition(REPLAY_RUNNING, False, "ReplayStopped", message)
    if not facts.replicas:
        return condition(REPLAY_RUNNING, None, NO_EVIDENCE, "no reader or materializer is reachable")
    return None


def _replay_condition(statuses: Mapping[str, InstanceStatus], remedy: str) -> Condition:
    stopped = [f"{name} has stopped: {s.replay_error[:700]}" for name, s in statuses.items() if s.replay_error]
    stalled = [f"{name}: {s.replay_stalled[:700]}" for name, s in statuses.items() if s.replay_stalled]
    if stalled and not stopped:
        advice = "if that lasts, see condition PagesAvailable and the logs of these pods, and delete them"
        return condition(REPLAY_RUNNING, False, "ReplayStalled", _join(stalled, advice))
    if not stopped:
        return condition(REPLAY_RUNNING, True, "Running", "no replica has stopped at a transaction")
    return condition(REPLAY_RUNNING, False, "ReplayStopped", _join(stopped, remedy))


def _equal_condition(statuses: Mapping[str, InstanceStatus], remedy: str) -> Condition:
    differing = [
        f"{name} differs from the writer in {', '.join(s.differing)}" for name, s in statuses.items() if s.differing
    ]
    if differing:
        return condition(COPIES_EQUAL, False, "CopiesDiffer", _join(differing, remedy))
    if compared := [name for name, status in statuses.items() if status.compared_at]:
        return condition(
            COPIES_EQUAL, True, "Equal", f"the last comparison found no difference on {', '.join(compared)}"
        )
    message = f"no replica has been compared with the writer yet; spec.parameters.{COMPARE_SECONDS} says how often"
    return condition(COPIES_EQUAL, None, NOT_COMPARED, message)


def _join(findings: Sequence[str], remedy: str) -> str:
    return "; ".join([*abridge_clauses(findings, SHOWN), remedy])
