"""Check that the consumers of logical replication slots can confirm all WAL before the writer stops for an upgrade.

This is called draining the slots. Before each cut-over, the writer does a dry run (a rehearsal) with a test message.
"""

from typing import Final

from borealis_engine.contract.consumers import SlotStatus
from borealis_engine.contract.status import InstanceStatus, Role
from borealis_engine.contract.upgrade import DrainRehearsal
from borealis_engine.contract.versions import Level

from borealis_operator.plan.facts import Facts

CONFIRMING: Final = "the writer tests whether the consumers of its log catch up"
UNREHEARSED: Final = (
    "the consumers of replication slots were not tested, because the writer is of an earlier release of Borealis; the "
    "upgrade first restarts it"
)


def explain_drain_blocker(facts: Facts) -> str:
    """Return why the consumers of logical slots could not catch up before a major upgrade; empty if they could."""
    writer = _find_writer(facts)
    if writer and (writer.full or writer.held):
        return writer.full or writer.held
    idle = ", ".join(slot.name for slot in _list_slots(facts) if not slot.active)
    return idle and f"these replication slots are idle: {idle}; let their consumers connect and catch up, or drop them"


def find_drain_rehearsal(facts: Facts, attempt: str) -> DrainRehearsal | None:
    """Return the writer's dry run of whether slot consumers catch up, for this upgrade attempt; None if not begun."""
    writer = _find_writer(facts)
    if writer is None or (rehearsal := writer.drain_rehearsal) is None:
        return None
    return rehearsal if (rehearsal.attempt, rehearsal.epoch) == (attempt, writer.epoch) else None


def is_writer_too_old(facts: Facts) -> bool:
    """Return whether the writer has logical slots, but its release cannot test whether their consumers catch up."""
    writer = _find_writer(facts)
    return writer is not None and bool(_list_slots(facts)) and writer.protocol < Level.SAFEGUARDS


def lacks_drain_rehearsal(facts: Facts, attempt: str) -> bool:
    """Return whether a major upgrade must still wait for the writer's dry run of draining its replication slots.

    The dry run tests whether the slots' consumers catch up. `attempt` identifies this attempt at the upgrade.
    """
    writer = _find_writer(facts)
    if writer is None:
        return True
    if writer.protocol < Level.SAFEGUARDS:
        return False
    rehearsal = find_drain_rehearsal(facts, attempt)
    return rehearsal is None or not rehearsal.done


def is_drain_rehearsal_due(facts: Facts, attempt: str) -> bool:
    """Return whether to ask the writer now to test that its logical slots' consumers catch up before an upgrade."""
    if _find_writer(facts) is None or explain_drain_blocker(facts):
        return False
    return lacks_drain_rehearsal(facts, attempt) and find_drain_rehearsal(facts, attempt) is None


def _find_writer(facts: Facts) -> InstanceStatus | None:
    return facts.writer.instance_status if facts.writer and facts.writer.serves(Role.WRITER) else None


def _list_slots(facts: Facts) -> list[SlotStatus]:
    writer = _find_writer(facts)
    slots = writer.consumers.slots if writer and writer.consumers else ()
    return [slot for slot in slots if slot.is_logical_and_valid]
