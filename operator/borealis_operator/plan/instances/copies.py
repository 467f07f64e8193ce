"""Report replicas whose rows are not the writer's, and replicas whose replay has stopped.

MySQL's log is logical: a replica repeats the writer's work, and may come to other rows or to an error. The writer then
has the only true copy. A pod that has stopped answering counts with its last status, so that no alarm ends by silence.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from borealis_engine.contract.engines import MYSQL
from borealis_engine.contract.mysql_parameters import COMPARE_SECONDS
from borealis_engine.contract.status import InstanceStatus

from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts

COPIES_EQUAL: Final = "CopiesEqual"
REPLAY_RUNNING: Final = "ReplayRunning"
NOT_COMPARED: Final = "NotCompared"
SHOWN: Final = 5  # pods in a message


def copy_conditions(facts: Facts) -> Iterator[Condition]:
    """Say whether all replicas replay, and have the writer's rows; nothing for an engine whose log is physical."""
    if facts.cluster.spec.engine is MYSQL:
        statuses = _read_statuses(facts)
        yield _replay_condition(statuses)
        yield _equal_condition(statuses)


def _read_statuses(facts: Facts) -> Mapping[str, InstanceStatus]:
    """Return the last status of each instance and materializer, in the order of their names."""
    pods = sorted((pod for pod in facts.pods if not pod.terminating), key=lambda pod: pod.name)
    return {pod.name: status for pod in pods if isinstance(status := pod.agent.status, InstanceStatus)}


def _replay_condition(statuses: Mapping[str, InstanceStatus]) -> Condition:
    stopped = [f"{name} has stopped: {s.replay_error[:700]}" for name, s in statuses.items() if s.replay_error]
    if not stopped:
        return condition(REPLAY_RUNNING, True, "Running", "no replica has stopped at a transaction")
    remedy = (
        "no transaction is skipped: delete these pods; if new ones stop too, no failover is possible, so do not "
        "restart the writer, and copy its data by mysqldump into a new DBCluster"
    )
    return condition(REPLAY_RUNNING, False, "ReplayStopped", _join(stopped, remedy))


def _equal_condition(statuses: Mapping[str, InstanceStatus]) -> Condition:
    differing = [f"{name} has other rows in {', '.join(s.differing)}" for name, s in statuses.items() if s.differing]
    if differing:
        remedy = (
            "a failover would make such rows the truth, so do not restart the writer: replace each of these tables "
            "there by a copy (CREATE TABLE ... LIKE, INSERT ... SELECT, RENAME TABLE), then delete these pods"
        )
        return condition(COPIES_EQUAL, False, "CopiesDiffer", _join(differing, remedy))
    if compared := [name for name, status in statuses.items() if status.compared_at]:
        return condition(
            COPIES_EQUAL, True, "Equal", f"the last comparison found no difference on {', '.join(compared)}"
        )
    message = f"no replica has been compared with the writer yet; spec.parameters.{COMPARE_SECONDS} says how often"
    return condition(COPIES_EQUAL, None, NOT_COMPARED, message)


def _join(findings: Sequence[str], remedy: str) -> str:
    more = [f"and {len(findings) - SHOWN} more"] if len(findings) > SHOWN else []
    return "; ".join([*findings[:SHOWN], *more, remedy])
