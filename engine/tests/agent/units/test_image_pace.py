"""When page images are due, against a model of a load."""

import math
from dataclasses import replace

import pytest
from borealis_engine.contract.volume import Member, VolumeConfig
from borealis_engine.instance.agent.imaging.image_pace import ImagePace
from borealis_engine.instance.agent.writer.write_limit import choose_allowed_backlog
from borealis_engine.instance.images.replay_rate import MIB, ReplayRate

MEMBERS = tuple(Member(id=f"m{n}", name=f"n{n}", zone="abc"[n % 3], weight=50) for n in range(6))
GIVEN = VolumeConfig(cluster_uid="u", generation=1, revision=1, sealed=True, members=MEMBERS)
BY_COST = replace(GIVEN, paced_by_cost=True)
SMALL_CLAIMS = replace(BY_COST, members=tuple(replace(member, weight=1) for member in MEMBERS))


def make_pace(config, database=300, replay=4):
    return ImagePace(ReplayRate(replay * MIB), lambda: config, database=database * MIB, alignment=4 * MIB, buffers=0)


def find_first_image(config, *, database=300, replay=4, log=0.25, pages=4, lasts=math.inf):
    """Return the second of the first image. Sizes are MiB, and rates MiB a second."""
    pace = make_pace(config, database, replay)
    for now in range(2000):
        pace.written = int(min(pages * min(now, lasts), database) * MIB)
        pace.observe(now, int(log * min(now, lasts) * MIB))
        if pace.is_due(0, least_replay_s=3):
            return now
    return None


LOADS = {
    "a given target holds at any cost": (GIVEN, {}, 81),
    "hot pages wait for the longest replay": (BY_COST, {}, 481),
    "or until the log outweighs them": (BY_COST, {"replay": 16}, 600),
    "or fills its share of a claim": (SMALL_CLAIMS, {"replay": 16}, 513),
    "or the load ends": (BY_COST, {"lasts": 100}, 110),
    "a light load gets one for 64 MiB": (BY_COST, {"log": 1 / 16}, 1030),
    "a short one needs no image": (BY_COST, {"lasts": 50}, None),
    "a bulk load is cheap": (BY_COST, {"log": 4}, 6),
    "scattered changes come in portions": (BY_COST, {"database": 9000, "replay": 1}, 32),
    "unless those take too much time": (BY_COST, {"database": 9000, "replay": 1, "pages": 100}, 121),
}


@pytest.mark.parametrize(("config", "load", "second"), LOADS.values(), ids=LOADS)
def test_an_image_comes_when_it_is_worth_its_cost(config, load, second):
    assert find_first_image(config, **load) == second


def test_a_demand_is_met_once_replay_is_there_and_only_if_it_saves_time():
    pace = make_pace(BY_COST)
    pace.wanted = 41 * MIB
    pace.observe(0, 40 * MIB)
    assert pace.measure_saving(0) == 10
    assert not pace.is_demanded(0, imaged=0)
    pace.observe(1, 40 * MIB)
    assert pace.is_demanded(0, imaged=0)
    assert not pace.is_demanded(0, imaged=41 * MIB)
    assert not pace.is_demanded(36 * MIB, imaged=36 * MIB)


def test_scattered_updates_do_not_shrink_the_allowance_of_a_batch_job():
    allowed = [choose_allowed_backlog(each, MIB, worthwhile_log=64 * MIB) for each in (BY_COST, GIVEN, SMALL_CLAIMS)]
    assert allowed == [512 * MIB, 128 * MIB, 128 * MIB]
