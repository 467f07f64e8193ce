"""Periodic jobs meet at the multiples of their periods."""

import pytest
from borealis_engine.service import grid


@pytest.mark.parametrize("period_ms", [100, 250, 2000])
def test_a_pause_ends_on_the_grid_and_a_timer_that_rings_early_skips_a_point(
    monkeypatch: pytest.MonkeyPatch, period_ms: int
) -> None:
    for now_ms in range(7000, 7000 + 2 * period_ms):
        monkeypatch.setattr(grid.time, "monotonic_ns", lambda now_ms=now_ms: now_ms * 1_000_000 + 999)
        pause_ms = round(1000 * grid.until_next(period_ms / 1000))
        assert (now_ms + pause_ms) % period_ms == 0
        assert grid.EARLY_MS < pause_ms <= period_ms + grid.EARLY_MS
