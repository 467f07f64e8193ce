"""Choose the CPU and memory of the materializer, whose replay rate limits the sustained write rate."""

from dataclasses import replace
from typing import Final

from borealis_engine.contract.engines import POSTGRESQL
from borealis_engine.contract.quantities import parse_bytes, parse_quantity

from borealis_operator.api.fields import section
from borealis_operator.api.names import GROUP
from borealis_operator.api.pods.memory import NEEDS
from borealis_operator.api.pods.resources import Resources
from borealis_operator.plan.facts import Facts, Pod

FIELD: Final = "spec.materializer.resources"
ANNOTATION_STAND_IN: Final = f"{GROUP}/stands-in-for"  # the digest of the pod that could not be scheduled
SMALL_CPU: Final = "50m"  # half of what the smallest instance reserves, so that clients come first
SMALL_MEMORY: Final = "2Gi"  # at most
POSTGRESQL_CPU: Final = "2"  # at most: one process replays, and the agent makes page images
MIB: Final = 1 << 20


def choose_small_size(facts: Facts, *, second_server: bool = False) -> Resources:
    """Return the size of a gateway, an upgrader, or a materializer that does not follow the instance class.

    The pod requests little CPU. It gets the instances' memory, clamped to a range whose minimum is higher if it must
    run a `second_server`.
    """
    asked = _find_instance_size(facts)
    memory = asked.memory and _smaller(asked.memory, SMALL_MEMORY)
    return replace(
        asked,
        cpu=_smaller(SMALL_CPU, asked.cpu_limit),
        memory=memory and _larger(memory, _find_least_memory(facts, second_server=second_server)),
    )


def choose_size(facts: Facts, *, second_server: bool) -> Resources:
    """Return the materializer's size: each value of the spec, or else its default."""
    given = facts.cluster.spec.materializer_resources
    size = choose_small_size(facts, second_server=second_server)
    if facts.volume and facts.volume.config.sized_materializer:
        size = _follow_class(facts, size)
    if given.memory:
        size = replace(size, memory=_larger(given.memory, _find_least_memory(facts, second_server=second_server)))
    cpu = given.cpu or _smaller(size.cpu, given.cpu_limit)
    return replace(size, cpu=cpu, cpu_limit=given.cpu_limit or (size.cpu_limit and _larger(size.cpu_limit, cpu)))


def read_replaced_digest(facts: Facts, pod: Pod) -> str:
    """Return the digest of the materializer for which this smaller one stands in; empty if it is no stand-in."""
    return str(section(facts.live("Pod", pod.name) or {}, "metadata", "annotations").get(ANNOTATION_STAND_IN, ""))


def _follow_class(facts: Facts, small: Resources) -> Resources:
    """Return half of an instance's CPU and memory, but no less than `small`."""
    asked = _find_instance_size(facts)
    cpu = f"{int(parse_quantity(asked.cpu or '0') * 500)}m"
    if facts.cluster.spec.engine is POSTGRESQL:
        cpu = _smaller(cpu, POSTGRESQL_CPU)
    memory = asked.memory and _larger(small.memory, f"{parse_bytes(asked.memory) // 2 // MIB}Mi")
    return replace(small, cpu=_larger(small.cpu, cpu), memory=memory)


def _find_instance_size(facts: Facts) -> Resources:
    spec = facts.cluster.spec
    asked = facts.classes.get(spec.instance_class, spec.resources)
    return Resources(cpu_limit=asked.cpu_limit, memory_limit=SMALL_MEMORY) if spec.serverless else asked


def _find_least_memory(facts: Facts, *, second_server: bool) -> str:
    spec = facts.cluster.spec
    needs = NEEDS[spec.engine]
    return needs.least_verifying if second_server or (spec.backup and spec.backup.verify_schedule) else needs.least


def _smaller(amount: str, limit: str) -> str:
    """Return the smaller quantity. An empty `limit` is none."""
    return min(amount, limit or amount, key=parse_quantity)


def _larger(one: str, other: str) -> str:
    return max(one, other, key=parse_quantity)
