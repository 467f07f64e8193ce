"""Render `status.operation`: the running operation, such as an upgrade, its step, and the operations queued."""

from dataclasses import replace
from typing import Any

from borealis_engine.contract.dbcluster.parts import OperationState
from borealis_engine.contract.dbcluster.phases import Phase

from borealis_operator.api.cluster import parse_status
from borealis_operator.api.fields import Raw
from borealis_operator.plan.assessment import plan_agenda
from borealis_operator.plan.facts import Facts
from borealis_operator.render.objects import rfc3339


def render_operation(facts: Facts, status: Raw) -> dict[str, Any] | None:
    """Return `status.operation`, consistent with the `status` that this pass writes; None if there is no operation."""
    before = facts.cluster.status
    after = parse_status({"status": {**before.raw, **status}})
    agenda = plan_agenda(replace(facts, cluster=replace(facts.cluster, status=after)))
    current = agenda.current
    waits = agenda.waits
    written = before.operation or OperationState()
    if current is None or (current.step == Phase.STOPPED and not waits):
        return None
    return {
        "kind": current.kind.value,
        "step": current.step or "waiting",
        "since": (written.kind == current.kind and written.since) or rfc3339(facts.now),
        "waiting": [
            {"kind": kind.value, "reason": it.reason.value, "message": it.message} for kind, it in waits.items()
        ],
    }
