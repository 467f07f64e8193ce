"""Parse the CPU and memory in `spec.materializer`."""

from typing import Final

from borealis_engine.contract.engines import EngineProfile
from borealis_engine.contract.quantities import parse_quantity

from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import Raw
from borealis_operator.api.names import MATERIALIZER
from borealis_operator.api.pods.memory import NEEDS
from borealis_operator.api.pods.resources import Resources, parse_resources

LEAST_MEMORY: Final = "512Mi"  # to copy the largest files of a page image to the backup


def parse_materializer_resources(spec: Raw, engine: EngineProfile) -> Resources:
    """Return the values that the user has set. Raise ConfigInvalid for a pod that could be scheduled but not work."""
    asked = parse_resources(spec, MATERIALIZER, default_cpu="1m")  # the default request yields to a lower limit
    least = max(LEAST_MEMORY, NEEDS[engine].least, key=parse_quantity)
    if asked.memory and parse_quantity(asked.memory) < parse_quantity(least):
        problem = f"{asked.memory} is less than the {least} that the materializer needs"
        raise ConfigInvalid("spec.materializer.resources.memory", problem, "raise it, or leave it out")
    return asked
