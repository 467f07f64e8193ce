"""Fails the build of an engine image that lacks a native library, or a time zone that clients send at login.

The upgrade tests also run this check on the code of the previous release.
"""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import borealis_engine

ZONES = ("UTC", "America/New_York", "US/Eastern", "Asia/Calcutta", "Asia/Saigon", "Europe/Kiev", "CET")


def check_libraries(package: Path) -> Iterator[str]:
    """Yield an error for each folder with a `build` script whose library is missing or cannot be linked."""
    if not (builds := sorted(package.rglob("build"))):
        yield f"{package} has no native code"
    for build in builds:
        if not (libraries := sorted(build.parent.glob("*.so"))):
            yield f"{build.parent} has no native library: install gcc, libc6-dev, libssl-dev and libzstd-dev"
        for library in libraries:
            linked = subprocess.run(["ldd", library], capture_output=True, text=True, check=False)
            if linked.returncode != 0 or "not found" in linked.stdout + linked.stderr:
                yield f"{library} cannot be loaded:\n{linked.stdout}{linked.stderr}"


def check_zones(folder: Path) -> Iterator[str]:
    """Yield an error if the time zone files, which PostgreSQL and MySQL read, lack one of ZONES."""
    if missing := [zone for zone in ZONES if not (folder / zone).is_file()]:
        yield f"{folder} lacks {', '.join(missing)}: install tzdata and tzdata-legacy"


if __name__ == "__main__":
    errors = [*check_libraries(Path(borealis_engine.__file__).parent), *check_zones(Path("/usr/share/zoneinfo"))]
    sys.exit("\n".join(errors) or None)
