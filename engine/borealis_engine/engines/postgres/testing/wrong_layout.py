"""Test support: builds Borealis's LD_PRELOAD library with a wrong constant for PostgreSQL's internal structures.

This simulates a PostgreSQL build whose memory layout the library does not know.
"""

import os
import subprocess
from pathlib import Path

from borealis_engine.engines.postgres.preload import LIBRARY


def build_wrong_library(folder: Path, assumption: str) -> Path:
    """Build a deliberately wrong copy of the preloaded library in `folder`, and return its path.

    `assumption` overrides a constant that describes PostgreSQL's internals in `preload/internals.c`, as in `WAITING=2`.
    """
    library = folder / LIBRARY.name
    environment = {**os.environ, "CPPFLAGS": f"-O0 -D{assumption}"}
    subprocess.run([LIBRARY.with_name("build"), library], env=environment, check=True)
    return library
