"""Keeps ASan's runtime in front of the libraries that an agent preloads into its server. See `sanitized`."""

import os
import subprocess
from typing import Any

RUNTIME = os.environ["LD_PRELOAD"].split()[0]
start = subprocess.Popen.__init__


def start_with_runtime(*arguments: Any, env: dict[str, str] | None = None, **options: Any) -> None:
    if env and not env.get("LD_PRELOAD", RUNTIME).startswith(RUNTIME):
        env = {**env, "LD_PRELOAD": f"{RUNTIME} {env['LD_PRELOAD']}"}
    start(*arguments, env=env, **options)


subprocess.Popen.__init__ = start_with_runtime
