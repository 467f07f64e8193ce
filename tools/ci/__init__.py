"""Runs the tests of `make gate`, `test-changed`, `test-all` and `test-nightly` (docs/develop/gate.md).

__main__ > run > pool | shards > jobs > journal | recording > cpu_clock
"""

from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[2]
