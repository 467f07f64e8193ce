"""A stream repeats its line only while nothing says that the status has changed."""

from dataclasses import replace

import pytest
from borealis_engine.contract.status import StorageState, StorageStatus
from borealis_engine.control import server
from borealis_engine.control.server import REBUILD_S, SETTLE_S, StatusLine, Surface


@pytest.mark.parametrize("sign", ["none", "change", "progress", "fault", "age", "no signs are known"])
def test_a_line_is_built_anew_at_each_sign(sign: str, monkeypatch: pytest.MonkeyPatch) -> None:
    status, progress = StorageStatus(name="n", member="m", state=StorageState.CURRENT), 0
    signs = None if sign == "no signs are known" else lambda: progress
    line = StatusLine(Surface(status=lambda: status, ready=lambda: True, progress=signs))
    before = line.render(0, 100.0)
    status, progress = replace(status, message="news"), int(sign == "progress")
    if sign == "fault":
        monkeypatch.setattr(server, "describe_faults", lambda: {"a task": "has ended"})
    after = line.render(int(sign == "change"), 100.0 + (REBUILD_S if sign == "age" else SETTLE_S))
    assert after == (before if sign == "none" else status.to_json().encode() + b"\n")
