"""Installs packages of conda-forge without micromamba: `conda_forge.py PREFIX CACHE PACKAGE...`.

tools/toolchain runs this on the machine's own Python, so it keeps to the syntax of Python 3.10.
"""

import asyncio
import sys
from collections.abc import Sequence
from pathlib import Path

from rattler import Gateway, VirtualPackage, install, solve


async def create_prefix(prefix: Path, cache: Path, packages: Sequence[str]) -> None:
    """Install the latest matching packages for this machine, with their dependencies."""
    gateway = Gateway(cache_dir=cache / "index")
    records = await solve(["conda-forge"], packages, gateway=gateway, virtual_packages=VirtualPackage.detect())
    await install(records, prefix, cache_dir=cache / "packages", show_progress=False)


if __name__ == "__main__":
    asyncio.run(create_prefix(Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3:]))
