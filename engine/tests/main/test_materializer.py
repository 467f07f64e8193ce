"""The program `borealis-materializer`, as far as it does not need a volume."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from borealis_engine.main.materializer import NICE

pytestmark = pytest.mark.long

SCRIPT = """
import os
from pathlib import Path
from borealis_engine.main.materializer import lower_priority
lower_priority()
group = Path("/proc/self/autogroup")
print(os.nice(0), group.read_text().split()[-1] if group.exists() else "")
"""


def test_it_gives_way_within_its_session_and_among_sessions() -> None:
    script = [sys.executable, "-c", SCRIPT]
    done = subprocess.run(script, start_new_session=True, capture_output=True, text=True, check=True)
    shares = str(NICE) if Path("/proc/self/autogroup").exists() else ""
    assert done.stdout.split() == [str(min(os.nice(0) + NICE, 19)), *filter(None, [shares])]


def test_a_session_that_it_does_not_lead_keeps_its_share() -> None:
    script = ["sh", "-c", '"$@"; exit $?', "sh", sys.executable, "-c", SCRIPT]
    done = subprocess.run(script, start_new_session=True, capture_output=True, text=True, check=True)
    assert done.stdout.split()[1:] in ([], ["0"])
