"""Build hook of hatchling that compiles the engine's native libraries; a wheel without them works, but slower.

Python loads them through ctypes or has a server preload them.
One build therefore fits every version of Python, and the wheel's tag names only the platform.
"""

import os
import subprocess
import sys
import sysconfig
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

LIBRARIES = {  # by the folder whose `build` compiles it
    "engine/borealis_engine/fastpath": "libborealis.so",
    "engine/borealis_engine/preload": "libborealis-preload.so",
    "engine/borealis_engine/postgres/preload": "libborealis-postgres.so",
    "engine/borealis_engine/mysql/preload": "libborealis-mysql.so",
    "engine/borealis_engine/mysql/plugin": "libborealis-mysql-plugin.so",
}
REMEDY = "install a C compiler and OpenSSL's headers (apt-get install gcc libc6-dev libssl-dev), then Borealis again"


class NativeLibrary(BuildHookInterface):  # type: ignore[misc]  # hatchling is installed only for the build
    """Runs the `build` of each library before hatchling packs a wheel, editable or not."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Compile the libraries and add them to the wheel; without a compiler, go on without."""
        if sys.platform != "linux":  # only the command runs elsewhere, and needs none of them
            return
        environment = {**os.environ, "PYTHON": sys.executable}
        if version != "editable":  # that is where it is developed and tested: with its assertions
            environment["CPPFLAGS"] = f"-DNDEBUG {environment.get('CPPFLAGS', '')}"
        for folder, library in LIBRARIES.items():
            build = str(Path(self.root, folder, "build"))
            done = subprocess.run(["sh", build], env=environment, capture_output=True, text=True, check=False)
            if done.returncode != 0:
                sys.stderr.write(f"borealis: going on without {library}, slower; {REMEDY}:\n{done.stderr.strip()}\n")
                continue
            build_data["pure_python"] = False
            build_data["tag"] = f"py3-none-{sysconfig.get_platform().replace('-', '_').replace('.', '_')}"
            build_data["artifacts"].append(f"{folder}/{library}")
