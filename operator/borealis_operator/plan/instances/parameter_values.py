"""Choose the server parameter values, so that a mistake in `spec.parameters` can be reverted without damage.

A value that would drop a replication slot is *held*: the instances do not get it while the slot exists. A value that an
instance refuses is replaced on that instance by the last accepted one, which `status.acceptedParameters` keeps
(docs/design/postgresql.md#refused-and-held-values).
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from borealis_engine.contract.consumers import NEAR_LIMIT, SlotStatus
from borealis_engine.contract.settings import (
    DEFAULT_SLOT_LIMIT,
    DEFAULT_SLOTS,
    SLOT_LIMIT,
    SLOTS,
    WAL_LEVEL,
    list_slot_needs,
    parse_size,
)
from borealis_engine.contract.text import abridge

from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.slots import list_logical_slots

SHOWN: Final = 5  # slots in one message
_DROP: Final = "drop slots that are no longer needed with borealis_drop_replication_slot"


@dataclass(frozen=True, slots=True, kw_only=True)
class ParameterValues:
    """The server parameter values to send to the instances, with their fallbacks and the withheld changes."""

    wanted: Mapping[str, str]
    fallbacks: Mapping[str, str]  # `Settings.fallbacks`
    held: Mapping[str, str]  # why a value differs from the spec, with the remedy


class _Hold(NamedTuple):
    name: str
    value: str
    slots: Sequence[SlotStatus]  # that the spec's value endangers
    remedy: str


def choose_values(facts: Facts) -> ParameterValues:
    """Return the spec's parameters, except for values that would drop a replication slot."""
    spec = facts.cluster.spec
    asked = spec.sorted_parameters
    accepted = {name: value for name, value in spec.accepted_parameters.items() if name not in asked.switch_names}
    unreadable = {name: value for name, value in accepted.items() if _is_unreadable(facts, name)}
    passed = {**asked.passed, **unreadable}
    holds = list(_list_holds(passed, accepted, list_logical_slots(facts)))
    kept = {hold.name: hold.value for hold in holds}
    wanted = passed | kept
    fallbacks = accepted | kept
    return ParameterValues(
        wanted=wanted,
        fallbacks={} if fallbacks == wanted else fallbacks,
        held={hold.name: _explain(hold) for hold in holds},
    )


def _is_unreadable(facts: Facts, name: str) -> bool:
    """Return whether the server parameter `name`, or all of `spec.parameters`, is ignored because it is invalid."""
    return not {"spec.parameters", f"spec.parameters.{name}"}.isdisjoint(facts.cluster.wrong_fields)


def _list_holds(asked: Mapping[str, str], accepted: Mapping[str, str], slots: Sequence[SlotStatus]) -> Iterator[_Hold]:
    needs = list_slot_needs(asked, len(slots))
    if WAL_LEVEL in needs:
        yield _Hold(WAL_LEVEL, needs[WAL_LEVEL], slots, "set it to logical")
    if SLOTS in needs:
        before = {SLOTS: accepted.get(SLOTS, str(DEFAULT_SLOTS))}
        value = (before | list_slot_needs(before, len(slots)))[SLOTS]
        yield _Hold(SLOTS, value, slots, f"set it to at least {needs[SLOTS]}")

    limit = parse_size(asked[SLOT_LIMIT]) if SLOT_LIMIT in asked else DEFAULT_SLOT_LIMIT
    endangered = [slot for slot in slots if 0 < limit < slot.limit and slot.retained > NEAR_LIMIT * limit]
    if endangered:
        value = accepted.get(SLOT_LIMIT, "")
        if parse_size(value) < endangered[0].limit:
            value = f"{endangered[0].limit >> 20}MB"
        yield _Hold(SLOT_LIMIT, value, endangered, "let the consumers catch up, raise it")


def _explain(hold: _Hold) -> str:
    names = abridge([slot.name for slot in hold.slots], SHOWN)
    return f"remains {hold.value}, because the change would drop replication slots ({names}); {hold.remedy}, or {_DROP}"
