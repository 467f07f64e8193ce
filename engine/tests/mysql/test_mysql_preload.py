"""The library with MySQL's rules, under a program that does what mysqld does."""

import os
import subprocess
import sys

import pytest
from borealis_engine.mysql.preload import LIBRARY

SPIN = """
import os, resource
before = resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw
for _ in range(500):
    os.sched_yield()
print(resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw - before)
"""


@pytest.mark.skipif(not LIBRARY.exists(), reason="the preloaded library is not built")
def test_a_thread_that_spins_sleeps():
    variables = {**os.environ, "LD_PRELOAD": str(LIBRARY)}
    sleeps = subprocess.check_output([sys.executable, "-Sc", SPIN], env=variables, timeout=60)
    assert int(sleeps) > 100
