"""Parse `spec.instance.hugePages`: the huge pages that hold PostgreSQL's shared memory."""

from typing import Final

from borealis_engine.contract.engines import POSTGRESQL, EngineProfile
from borealis_engine.contract.names import ENV_HUGE_PAGES
from borealis_engine.contract.quantities import parse_bytes

from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import Raw, quantity, subsection
from borealis_operator.api.pods.containers import read_variable

FIELD: Final = "spec.instance.hugePages"
RESOURCE: Final = "hugepages-2Mi"
PAGE: Final = 2 << 20


def parse_huge_pages(spec: Raw, engine: EngineProfile) -> int:
    """Return the bytes for each instance, rounded up to whole pages as Kubernetes demands."""
    size = parse_bytes(quantity(subsection(spec, "instance"), "hugePages", FIELD, default="0"))
    if size and engine is not POSTGRESQL:
        raise ConfigInvalid(FIELD, f"is not supported on {engine.title}", "leave it out")
    if size and "serverless" in spec:
        raise ConfigInvalid(FIELD, "cannot be combined with spec.serverless", "leave out one of them")
    if 0 < size < PAGE:
        raise ConfigInvalid(FIELD, "is an amount of memory, not a number of pages", "use a form such as 5Gi")
    return -(-size // PAGE) * PAGE


def read_huge_pages(pod: Raw) -> int:
    """Return the bytes of huge pages that a live pod was created with."""
    return int(read_variable(pod, ENV_HUGE_PAGES) or 0)
