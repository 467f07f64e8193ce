"""The backtrack window pins images: enough to reach its start, few of old ones, and none that has lost its log."""

from itertools import pairwise

from borealis_engine.contract.status import ImageStatus
from borealis_operator.plan.storage.window import thin_out
from borealis_operator.render.objects import rfc3339

from ..stage import Stage, change, report_storage, volume_of


def image(lsn: int, made_at: float) -> ImageStatus:
    return ImageStatus(name=str(lsn), redo_lsn=lsn, end_lsn=lsn, made_at=made_at, size=1, complete=True)


async def pinned(stage: Stage) -> list[int]:
    await stage.settle()
    return [pin.lsn for pin in volume_of(stage).pins or ()]


async def test_the_pins_move_with_the_time(running: Stage) -> None:
    change(running, backtrackWindow=1)
    report_storage(running, log_start=10)
    assert await pinned(running) == [0]
    began = running.now
    running.now += 3000
    report_storage(running, images=(image(100, began), image(200, began + 1000), image(300, began + 3000)))
    assert await pinned(running) == [0, 100, 200, 300]
    running.now += 2000
    assert await pinned(running) == [200, 300]
    report_storage(running, log_start=250)  # older images stay for a clone, without their log
    running.now += 60
    assert await pinned(running) == [300]
    assert running.status["volume"]["earliestRestorableTime"] == rfc3339(began + 3000)
    change(running, backtrackWindow=0)
    assert await pinned(running) == [300]
    running.now += 3600
    assert await pinned(running) == []


async def test_neither_silence_nor_a_mistake_ends_the_window_but_full_disks_shorten_it(running: Stage) -> None:
    change(running, backtrackWindow=1)
    images = (image(100, running.now - 2000), image(200, running.now))
    report_storage(running, log_start=10, images=images)
    assert await pinned(running) == [100, 200]
    report_storage(running, log_start=0, images=())
    assert await pinned(running) == [100, 200]
    change(running, backtrackWindow="an hour")
    assert await pinned(running) == [100, 200]
    change(running, backtrackWindow=1)
    report_storage(running, log_start=10, images=images, bytes_used=90, bytes_free=10)
    assert await pinned(running) == [200]


async def test_a_jump_of_the_operators_clock_discards_nothing(running: Stage) -> None:
    change(running, backtrackWindow=1)
    images = (image(100, running.now - 2000), image(200, running.now - 1000), image(300, running.now))
    report_storage(running, log_start=10, images=images, clock=int(running.now))
    assert await pinned(running) == [100, 200, 300]
    running.now += 86400
    assert await pinned(running) == [100, 200, 300]
    report_storage(running, clock=int(running.now))
    assert await pinned(running) == [300]


def test_three_days_keep_few_images_and_no_gap_is_longer_than_half_its_age() -> None:
    kept = list[ImageStatus]()
    for now in range(0, 72 * 3600, 120):
        kept = thin_out([*kept, image(now, now)], now=now)
    assert len(kept) < 64
    assert all(b.made_at - a.made_at <= max(120, (now - a.made_at) / 2) for a, b in pairwise(kept))


def test_a_point_of_the_last_ten_minutes_has_an_image_shortly_before_it():
    kept = []
    for now in range(0, 3600, 5):
        kept = thin_out([*kept, image(now, now)], now=now)
    assert len(kept) < 64
    assert max(b.made_at - a.made_at for a, b in pairwise(kept) if now - a.made_at < 600) <= 20
