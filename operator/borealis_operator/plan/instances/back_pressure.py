"""Report whether the writer slows down for the materializer, and which resource the materializer lacks."""

from collections.abc import Iterator
from typing import Final

from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.materializer_size import FIELD, read_replaced_digest

WRITES_UNTHROTTLED: Final = "WritesUnthrottled"
_SHORTAGES: Final[dict[str | None, str]] = {  # by `InstanceStatus.bottleneck`
    "cpu": f"it waits for CPU: raise cpu, and any cpuLimit, in {FIELD}",
    "io": f"it waits for its disk: raise {FIELD}.memory, or choose a faster spec.instance.scratch.className",
    "memory": f"it is short of memory: raise {FIELD}.memory",
    "": "it waits for neither CPU, memory nor its disk",
}
_UNKNOWN: Final = f"it does not report what it waits for: check its CPU and disk, and see {FIELD}"
_STAND_IN: Final = f"a smaller materializer stands in, for lack of room: add a node, raise the quota, or lower {FIELD}"


def throttle_conditions(facts: Facts) -> Iterator[Condition]:
    """Yield the WritesUnthrottled condition, if there is a writer whose release supports back-pressure."""
    status = facts.writer.instance_status if facts.writer else None
    if status is None or status.throttled is None:
        return
    has_stand_in = any(read_replaced_digest(facts, pod) for pod in facts.materializer_pods if not pod.terminating)
    if not facts.cluster.spec.storage.back_pressure:
        yield condition(WRITES_UNTHROTTLED, True, "BackPressureOff", "spec.storage.backPressure is false")
    elif status.throttled:
        message = (
            "the sessions that write most are slowed down, because the materializer is far behind, which is normal in "
            f"a bulk load; {_STAND_IN if has_stand_in else _describe_shortage(facts)}; to allow more lag, raise "
            "spec.storage.replayTarget, or set spec.storage.backPressure to false"
        )
        yield condition(WRITES_UNTHROTTLED, False, "MaterializerBehind", message)
    else:
        note = f"; {_STAND_IN}" if has_stand_in else ""
        yield condition(
            WRITES_UNTHROTTLED, True, "Unthrottled", f"no session is slowed down for the materializer{note}"
        )


def _describe_shortage(facts: Facts) -> str:
    reports = (status.bottleneck for pod in facts.materializer_pods if (status := pod.instance_status))
    return _SHORTAGES.get(next(reports, None), _UNKNOWN)
