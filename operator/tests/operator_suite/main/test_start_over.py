"""An operator that loses the Lease ends its work at once and stands by again, as the same process."""

import os
import subprocess
import sys

import pytest

pytestmark = pytest.mark.long

LIVES = """
import asyncio, os, threading
from unittest.mock import AsyncMock
from borealis_operator.kube.lease import Lease
from borealis_operator.kube.testing import FakeKube
from borealis_operator.main.leading import leading
from borealis_operator.main.loops import open_loop

async def main():
    kube = FakeKube()
    with open_loop("lease") as loop:
        async with leading(Lease(kube=kube, namespace="system", name="operator", holder="a"), loop, AsyncMock()):
            held = kube.objects["Lease", "system", "operator"]
            kube.put({**held, "spec": {**held["spec"], "holderIdentity": "b"}})
            threading.Event().wait()  # a pass that never yields

print(os.getpid(), flush=True)
if os.environ.get("LIVED"):
    raise SystemExit(0)
os.environ["LIVED"] = "once"
asyncio.run(main())
"""


@pytest.mark.slow
def test_a_lost_lease_starts_the_same_process_over() -> None:
    done = subprocess.run(
        [sys.executable, "-c", LIVES],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
        env=dict(os.environ) | {"LIVED": ""},
    )
    assert done.returncode == 0, done.stderr
    first, second = done.stdout.split()
    assert first == second
