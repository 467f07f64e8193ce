"""Announce a shorter `spec.binlogRetention` before it discards binlog.

MySQL has no slots, so nothing shows what a disconnected consumer still needs. The condition's transition time is the
start of the notice, so it outlasts the operator.
"""

from collections.abc import Iterator
from typing import Final

from borealis_engine.contract.consumers import BINLOG_RETENTION

from borealis_operator.api.fields import timestamp
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts
from borealis_operator.render.objects import rfc3339

RETENTION_APPLIED: Final = "BinlogRetentionApplied"  # a condition that exists only while it is False
NOTICE_S: Final = 3600.0


def choose_binlog_retention(facts: Facts) -> float:
    """Return the seconds of binlog that the volume is to keep now."""
    asked = _read_asked(facts)
    return asked if facts.now >= _find_deadline(facts) else max(asked, _read_retention(facts))


def retention_conditions(facts: Facts) -> Iterator[Condition]:
    """Say when a shorter retention takes effect; nothing if none is pending."""
    hours = round(_read_retention(facts) / 3600)
    if _read_asked(facts) < _read_retention(facts):
        message = (
            f"spec.binlogRetention: the shorter retention takes effect at {rfc3339(_find_deadline(facts))}, and "
            f"consumers that need the discarded binlog then get error 1236; set it to {hours} again to keep the binlog"
        )
        yield condition(RETENTION_APPLIED, False, "RetentionShortens", message)


def _read_asked(facts: Facts) -> float:
    """An invalid value changes nothing."""
    is_invalid = BINLOG_RETENTION in facts.cluster.wrong_fields
    return _read_retention(facts) if is_invalid else facts.cluster.spec.binlog_retention_s


def _read_retention(facts: Facts) -> float:
    return facts.volume.config.binlog_retention if facts.volume else 0.0


def _find_deadline(facts: Facts) -> float:
    announced = timestamp(facts.cluster.status.condition(RETENTION_APPLIED).get("lastTransitionTime"))
    return (announced or facts.now) + NOTICE_S
