"""Render `status.operation`: the operation in progress, its step, and everything that waits."""

from dataclasses import replace
from typing import Any

from borealis_operator.api.fields import Raw, section
from borealis_operator.api.names import STOPPED
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.lifecycle.agenda import admit
from borealis_operator.plan.lifecycle.requests import list_requests
from borealis_operator.render.objects import rfc3339


def render_operation(facts: Facts, status: Raw) -> dict[str, Any] | None:
    """Return the field as it agrees with `status`, which this pass writes. None means that the cluster is at rest."""
    before = facts.cluster.status
    after = replace(before, phase=status["status"], epoch=status["epoch"], raw={**before.raw, **status})
    agenda = admit(list_requests(replace(facts, cluster=replace(facts.cluster, status=after))))
    current, waits, written = agenda.current, agenda.waits, section(before.raw, "operation")
    if current is None or (current.step == STOPPED and not waits):
        return None
    return {
        "kind": current.kind.value,
        "step": current.step or "waiting",
        "since": (written.get("kind") == current.kind and written.get("since")) or rfc3339(facts.now),
        "waiting": [
            {"kind": kind.value, "reason": it.reason.value, "message": it.message} for kind, it in waits.items()
        ],
    }
