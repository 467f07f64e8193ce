"""The entry points of the engine's programs. Each imports only its own program, to save startup time and memory."""

import sys
from contextlib import AbstractContextManager

from borealis_engine.service.early_probes import EARLY_PROBES
from borealis_engine.service.heap import share_one_heap
from borealis_engine.service.startup import program_imports


def _starting() -> AbstractContextManager[None]:
    """Begin to answer the liveness probe, unless a subcommand runs. Return the context for the program's imports."""
    if not sys.argv[1:]:
        share_one_heap()
        EARLY_PROBES.start()
    return program_imports()


def run_agent() -> None:
    """Import and run `borealis-agent`."""
    with _starting():
        from borealis_engine.main import agent
    agent.main()


def run_gateway() -> None:
    """Import and run `borealis-gateway`."""
    with _starting():
        from borealis_engine.main import gateway
    gateway.main()


def run_materializer() -> None:
    """Import and run `borealis-materializer`."""
    with _starting():
        from borealis_engine.main import materializer
    materializer.main()


def run_proxy() -> None:
    """Import and run `borealis-proxy`."""
    with _starting():
        from borealis_engine.main import proxy
    proxy.main()


def run_storage() -> None:
    """Import and run `borealis-storage`."""
    with _starting():
        from borealis_engine.main import storage
    storage.main()


def run_upgrader() -> None:
    """Import and run `borealis-upgrader`."""
    with _starting():
        from borealis_engine.main import upgrader
    upgrader.main()
