"""Report the replication slots of the writer, and those that a consumer has lost or is about to lose."""

from collections.abc import Iterator
from typing import Any, Final

from borealis_engine.contract.consumers import SlotStatus

from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.storage.pages_report import format_size

SLOTS_HEALTHY: Final = "SlotsHealthy"
MOST: Final = 100  # slots in the status


def slot_conditions(facts: Facts) -> Iterator[Condition]:
    """Say whether each slot can be read, and for how long; nothing while there is none."""
    slots = _list_slots(facts)
    if lost := [_describe_loss(slot) for slot in slots if slot.invalidated or slot.dropped]:
        message = f"{'; '.join(lost)}. The consumer needs a new slot and a new copy of the data"
        yield condition(SLOTS_HEALTHY, False, "SlotLost", message[:1024])
    elif near := [f"{slot.name} ({format_size(slot.limit)})" for slot in slots if slot.is_near_limit]:
        message = (
            f"these slots are dropped soon, because the WAL that they keep is near its limit: {', '.join(near)}; start "
            "the consumer, or raise spec.parameters.max_slot_wal_keep_size and spec.storage.size"
        )
        yield condition(SLOTS_HEALTHY, False, "SlotNearLimit", message[:1024])
    elif slots:
        yield condition(SLOTS_HEALTHY, True, "Healthy", "each replication slot has its WAL")


def render_slots(facts: Facts) -> list[dict[str, Any]] | None:
    """Return `status.replicationSlots`. Without a report of a writer, the last known ones stay."""
    status = facts.writer.instance_status if facts.writer else None
    if status is None or status.consumers is None:
        return facts.cluster.status.raw.get("replicationSlots")
    slots = [
        {
            "name": slot.name,
            "database": slot.database,
            "state": "invalidated" if slot.invalidated else "active" if slot.active else "inactive",
            "lagBytes": slot.lag,
            "retainedBytes": slot.retained,
            "limitBytes": slot.limit,
        }
        for slot in status.consumers.slots
        if not slot.dropped
    ]
    return slots[:MOST] or None


def _list_slots(facts: Facts) -> tuple[SlotStatus, ...]:
    status = facts.writer.instance_status if facts.writer else None
    return status.consumers.slots if status and status.consumers else ()


def _describe_loss(slot: SlotStatus) -> str:
    if slot.dropped:
        return f"slot {slot.name} was dropped: {slot.dropped}"
    return f"slot {slot.name} is invalidated: {slot.invalidated}; drop it with pg_drop_replication_slot"
