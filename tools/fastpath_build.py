"""Build hook of hatchling that compiles the engine's native libraries.

If there is a C compiler, a library that does not compile fails the installation. Without a compiler, or with
BOREALIS_NATIVE=off, the wheel has no libraries, which is enough for the command and the operator.

Python loads the libraries through ctypes or has a server preload them.
One build therefore fits every version of Python, and the wheel's tag names only the platform.
"""

import os
import shutil
import subprocess
import sys
import sysconfig
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

LIBRARIES = {  # by the folder whose `build` compiles it
    "engine/borealis_engine/volume/fastpath": "libborealis.so",
    "engine/borealis_engine/instance/preload": "libborealis-preload.so",
    "engine/borealis_engine/engines/postgres/preload": "libborealis-postgres.so",
    "engine/borealis_engine/engines/mysql/preload": "libborealis-mysql.so",
    "engine/borealis_engine/engines/mysql/plugin": "libborealis-mysql-plugin.so",
}
REMEDY = (
    "Install GCC 16 or later, and the headers of the C library, OpenSSL and zstd "
    "(apt-get install libc6-dev libssl-dev libzstd-dev). "
    "If you need only the command, and not local mode, install with BOREALIS_NATIVE=off."
)


class NativeLibrary(BuildHookInterface):  # type: ignore[misc]  # hatchling is installed only for the build
    """Runs the `build` of each library before hatchling packs a wheel, editable or not."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Compile the libraries and add them to the wheel. Raise RuntimeError with the compiler's errors."""
        is_wanted = os.environ.get("BOREALIS_NATIVE", "").lower() not in ("off", "0", "no", "false")
        if sys.platform != "linux" or not is_wanted or not shutil.which(os.environ.get("CC") or "cc"):
            sys.stderr.write("borealis: installing without the native libraries\n")
            return
        environment = {**os.environ, "PYTHON": sys.executable}
        remedy = REMEDY
        if version == "editable":  # for development and tests: assertions are on, and warnings are errors
            remedy += " To accept compiler warnings, set CPPFLAGS=-Wno-error."
        else:
            environment["CPPFLAGS"] = f"-DNDEBUG -Wno-error {environment.get('CPPFLAGS', '')}"

        def compile_folder(folder: str) -> subprocess.CompletedProcess[str]:
            build = str(Path(self.root, folder, "build"))
            return subprocess.run(["sh", build], env=environment, capture_output=True, text=True, check=False)

        with ThreadPoolExecutor(os.cpu_count()) as threads:
            results = list(threads.map(compile_folder, LIBRARIES))
        for (folder, library), done in zip(LIBRARIES.items(), results, strict=True):
            if done.returncode != 0:
                raise RuntimeError(f"cannot compile {library}:\n{done.stderr.strip()}\n{remedy}")
            build_data["pure_python"] = False
            build_data["tag"] = f"py3-none-{sysconfig.get_platform().replace('-', '_').replace('.', '_')}"
            build_data["artifacts"].append(f"{folder}/{library}")
