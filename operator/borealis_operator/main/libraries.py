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
    """Keep kopf and `kubernetes.aio` from importing the synchronous Kubernetes clients while the context is active.

    This saves startup time and memory. Modules that are already loaded are unaffected.
    """
    modules: dict[str, Any] = sys.modules
    if PACKAGE not in modules and (spec := find_spec(PACKAGE)):
        modules[PACKAGE] = module_from_spec(spec)  # not executed, but its subpackages can still be imported
    hidden = OPTIONAL - modules.keys()
    modules.update(dict.fromkeys(hidden))  # None makes an import fail
    try:
        yield
    finally:
        for name in hidden:
            del modules[name]
