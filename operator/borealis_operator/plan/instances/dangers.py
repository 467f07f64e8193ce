"""Report database health warnings from the instances, such as wraparound, with a command that removes the cause."""

import re
from collections.abc import Iterator, Mapping
from typing import Final

from borealis_engine.contract.dangers import DANGER_CONDITIONS, REMEDY, CulpritKind, Danger, DangerReason
from borealis_engine.contract.monitoring import MONITOR_ROLE
from borealis_engine.contract.text import abridge_clauses

from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.settings import list_reachable

NAMED: Final = 3  # dangers in one message
# Any user of the database chooses such names, and an administrator pastes the command into a shell
_PLAIN: Final = re.compile(r"\w[\w.:@=+/-]*", re.ASCII)
_VACUUM: Final = "run VACUUM in that database: see docs/guides/wraparound.md"
_SEE_CONNECTIONS: Final = "see docs/runbooks/connections.md#borealisconnectionsnearlimit"
_RAISE_LIMIT: Final = f"end idle sessions, or raise that limit: {_SEE_CONNECTIONS}"
_IN_SECONDARY: Final = (
    f"make the query work in spec.monitoring.queries of the primary region, from which {MONITOR_ROLE} and its "
    "privileges are replicated"
)
_WITHOUT_CULPRIT: Final[Mapping[str, str]] = {
    DangerReason.WRAPAROUND_STOP: _VACUUM,
    DangerReason.WRAPAROUND_IMMINENT: _VACUUM,
    DangerReason.WRAPAROUND_NEAR: _VACUUM,
    DangerReason.ROLE_NEAR_LIMIT: _RAISE_LIMIT,
    DangerReason.DATABASE_NEAR_LIMIT: _RAISE_LIMIT,
    DangerReason.PAGE_TABLES_LARGE: f"use fewer connections, or set spec.instance.hugePages: {_SEE_CONNECTIONS}",
    DangerReason.HISTORY_LIST_LONG: "if it keeps growing, write less or raise spec.parameters.innodb_purge_threads",
    DangerReason.SEQUENCE_NEAR_END: (
        "change the column to bigint: see docs/runbooks/databases.md#borealissequencenearend"
    ),
    DangerReason.METRIC_QUERY_FAILS: (
        f"correct spec.monitoring.queries, or grant {MONITOR_ROLE} what the query reads: "
        "see docs/runbooks/databases.md#borealismetricqueryfails"
    ),
}


def danger_conditions(facts: Facts) -> Iterator[Condition]:
    """Yield a condition for each kind of health warning. Its message starts with the worst case and has its remedy."""
    pods = sorted(list_reachable(facts), key=lambda pod: pod != facts.writer)
    reported = [(pod, danger) for pod in pods if pod.instance_status for danger in pod.instance_status.dangers]
    for kind, reasons in DANGER_CONDITIONS.items():
        if found := [(pod, danger) for reason in reasons for pod, danger in reported if danger.reason == reason]:
            parts = abridge_clauses([f"on {pod.instance}, {danger.message}" for pod, danger in found], NAMED)
            pod, worst = found[0]
            yield condition(kind, False, str(worst.reason), "; ".join(parts) + REMEDY + _advise(facts, pod, worst))


def _advise(facts: Facts, pod: Pod, danger: Danger) -> str:
    cluster = facts.cluster.key.arguments
    fallback = f"look at the sessions: `borealis sessions {cluster}`"
    if facts.is_secondary and danger.reason == DangerReason.METRIC_QUERY_FAILS:
        return _IN_SECONDARY
    if facts.is_secondary and danger.culprit_kind == CulpritKind.PREPARED:
        return "end the prepared transaction in the primary region"
    if danger.reason == DangerReason.STATEMENTS_TIME_OUT:
        return f"see what the statements wait for: `borealis top {cluster}`"
    if not danger.culprit_kind:
        return _WITHOUT_CULPRIT.get(danger.reason, fallback)
    name = danger.culprit
    if not _PLAIN.fullmatch(name):
        return fallback
    sessions = f"borealis sessions {cluster} --instance {pod.instance}"
    remedies: dict[str, str] = {
        CulpritKind.SESSION: f"if session {name} can be ended: `{sessions} --terminate {name}`",
        CulpritKind.USER: f"end the idle sessions: `{sessions} --terminate all --user {name} --idle-for 5m`",
        CulpritKind.PREPARED: (
            f"unless its coordinator has committed it: `borealis sessions {cluster} --rollback-prepared {name}`"
        ),
        CulpritKind.REPLAY: f"end the writer's transaction that has run DDL or LOCK: `borealis sessions {cluster}`",
        CulpritKind.SLOT: (
            f"start the consumer, or drop the slot: "
            f"`borealis sql {cluster} -c \"select borealis_drop_replication_slot('{name}')\"`"
        ),
    }
    return remedies.get(danger.culprit_kind, fallback)
