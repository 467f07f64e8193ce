"""The comparison with a primary and two standbys: its tables' text, its figures, and the probe of its disks."""

import pytest
from borealis_engine.proto.pages import EXTENT, pack_pages

from benchmarks import results
from benchmarks.peer import accounts, disks, turns
from benchmarks.peer.turns import Turn
from benchmarks.processes import BenchmarkFailed

HOLDING = {"written_mb_s": 130.0, "writes_s": 3100.0, "reads_s": 2900.0}


def turn(tps: float, used: dict[str, float], behind: float = 0) -> Turn:
    return Turn(tps=tps, commits=1000, p99_ms=9, log_bytes=500_000, used=used, more={"behind_s": behind})


def test_accounts_have_pgbenchs_keys_and_branches_and_a_text_each() -> None:
    rows = [line.split(b"\t") for batch in accounts.render_rows(2, 84) for line in batch.splitlines()]
    assert [(int(aid), int(bid)) for aid, bid, _, _ in rows] == [(n + 1, n // 100_000 + 1) for n in range(200_000)]
    assert {len(row[3]) for row in rows} == {84}
    assert len({row[3] for row in rows[:10_000]}) == 10_000


def test_the_text_compresses_about_three_to_one() -> None:
    text = accounts.make_text()[: EXTENT // 8]
    assert 2.5 < len(text) / len(pack_pages(text)[0]) < 3.5


@pytest.mark.parametrize("part", ["standbys", "cloud"])
def test_turns_become_ratios_and_costs_of_a_commit_on_the_page(part: str) -> None:
    ours = [turn(300, {"postgres": 0.5, "agent": 0.25, "replay": 1}, 1), turn(100, {"postgres": 1.5}, 2)]
    theirs = [turn(100, {"postgres": 2}), turn(200, {"postgres": 2})]
    found = turns.summarise(part, {16: {"borealis": ours, "stock": theirs}})
    wanted = {
        "ratio": 1.75, "ratio.min": 0.5, "ratio.max": 3, "borealis.cpu.writer_ms": 1.125, "borealis.cpu.all_ms": 1.625,
        "stock.cpu.writer_ms": 2, "stock.wal_bytes": 500, "borealis.behind_s": 1.5,
    }  # fmt: skip
    assert {key: found[f"{part}.c16.{key}"] for key in wanted} == wanted
    others = {key: value for key, value in results.read().items() if not key.startswith(f"{part}.")}
    page = results.render_page(results.PAGE.read_text(), others | found)
    assert "| **Borealis / stock** | no measurable difference (0.5 to 3) |  |" in page
    assert "the writer's own** | 1.125 | 2 |" in page


def test_a_disks_counters_are_read() -> None:
    counters = disks.parse_counters("  10 1 4000 7  20 2 8000 9 0 0 0")
    assert counters == {"reads": 10, "writes": 20, "read_mb": 2.048, "written_mb": 4.096}


@pytest.mark.parametrize("key", HOLDING)
def test_a_disk_that_is_faster_than_its_limit_ends_the_part(key: str) -> None:
    disks.require_limits(HOLDING)
    with pytest.raises(BenchmarkFailed, match="does not hold"):
        disks.require_limits(HOLDING | {key: 2 * HOLDING[key]})
