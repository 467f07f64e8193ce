"""Keeps the synchronous clients of Kubernetes out of the operator, which uses only `kubernetes.aio`.

They bring requests, urllib3, oauthlib and websocket along, which cost time at each start, and memory.
"""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.util import find_spec, module_from_spec
from typing import Any, Final

PACKAGE: Final = "kubernetes"  # its `__init__` does nothing but import the synchronous client
OPTIONAL: Final = frozenset({"kubernetes.client", "pykube"})  # kopf imports these if it can, for handlers that use them


@contextmanager
def without_synchronous_clients() -> Iterator[None]:
    """Return a block for the imports of kopf and `kubernetes.aio`. Modules that are imported already stay."""
    modules: dict[str, Any] = sys.modules
    if PACKAGE not in modules and (spec := find_spec(PACKAGE)):
        modules[PACKAGE] = module_from_spec(spec)  # it is not executed, and still leads to its subpackages
    hidden = OPTIONAL - modules.keys()
    modules.update(dict.fromkeys(hidden))  # None makes an import fail
    try:
        yield
    finally:
        for name in hidden:
            del modules[name]
