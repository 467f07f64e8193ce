"""The status and the metrics of an instance's cache."""

import asyncio
from dataclasses import replace

from borealis_engine.contract.status import InstanceStatus, Role
from borealis_engine.instance.agent.monitoring.cache_report import CacheReport, describe_cache
from borealis_engine.instance.agent.monitoring.counters import Counters
from borealis_engine.instance.agent.monitoring.metrics import make_registry
from borealis_engine.instance.cache.page_cache import CacheUsage

BEFORE = CacheUsage(
    size=900, used=800, spilled=0, reads=5000, misses=4000, evicted_pages=7, spilled_pages=0, waited_s=1.0
)
NOW = replace(BEFORE, spilled=300, reads=6000, misses=4050, evicted_pages=9, spilled_pages=2, waited_s=31.0)


def test_the_ratios_are_those_of_the_window():
    status = describe_cache(NOW, BEFORE, 300.0)
    assert (status.hit_ratio, status.wait_ratio, status.evicting) == (0.95, 0.1, True)
    idle = describe_cache(replace(NOW, reads=6010), NOW, 300.0)
    assert (idle.hit_ratio, idle.wait_ratio, idle.evicting) == (None, 0.0, False)


async def test_reads_alone_make_no_event_and_the_figures_end_with_the_replica(tmp_path):
    usage = BEFORE
    report = CacheReport(tmp_path, lambda: 1000)
    following = asyncio.create_task(report.follow(lambda: usage))
    await asyncio.sleep(0)
    idle = report.progress
    usage = replace(BEFORE, reads=9000)
    assert (report.status.hit_ratio, report.progress) == (1.0, idle)
    usage = replace(usage, refusal="the limit is reached")
    assert report.progress != idle
    following.cancel()
    await asyncio.wait([following])
    assert (report.status.size, report.status.refusal) == (0, "")


def test_the_metrics_have_size_hit_ratio_and_spilled_bytes():
    cache = describe_cache(replace(NOW, refusal="the limit is reached"), BEFORE, 300.0)
    registry = make_registry(lambda: InstanceStatus(name="i", role=Role.WRITER, cache=cache), Counters())
    names = ("cache_size_bytes", "cache_hit_ratio", "cache_misses_total", "spilled_bytes", "spill_refused")
    assert [registry.get_sample_value(f"borealis_instance_{name}") for name in names] == [900, 0.95, 4050, 300, 1]
