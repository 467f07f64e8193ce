"""The log that a volume keeps for another region."""

import pytest
from borealis_engine.contract.regions import RelayState, Tip

from ..stage import Stage, told, volume_of
from ..storage.test_pages import GIB, START, hold, image
from .linked import gateway_uid, hears, peer, spec_of


async def pinned(stage: Stage) -> int | None:
    await stage.settle()
    return next((pin.lsn - START for pin in volume_of(stage).pins if pin.name == "Region/us"), None)


async def test_a_pin_moves_only_when_that_frees_an_image(eu: Stage) -> None:
    hold(eu, 1000, image(500, eu.now))
    hears(eu, "us", tip=Tip(end=START + 100))
    assert await pinned(eu) == 100
    revision = volume_of(eu).revision
    hears(eu, "us", tip=Tip(end=START + 499))
    assert (await pinned(eu), volume_of(eu).revision) == (100, revision)
    hears(eu, "us", tip=Tip(end=START + 600))
    assert await pinned(eu) == 600


async def test_an_absent_region_has_its_log_kept_up_to_a_quarter_of_a_claim(eu: Stage) -> None:
    hold(eu, 1000)
    assert await pinned(eu) == 0
    bound = min(member.weight for member in volume_of(eu).members) * GIB // 4
    eu.world.gateway.reports.clear()
    eu.world.unplug(gateway_uid(eu), silent_for=1.0)
    hold(eu, bound)
    assert await pinned(eu) == 0
    hold(eu, bound + 1)
    assert await pinned(eu) is None


@pytest.mark.parametrize("state", [RelayState.OUTDATED, RelayState.DIVERGED])
async def test_a_region_that_begins_anew_needs_no_log(eu: Stage, state: RelayState) -> None:
    hold(eu, 1000)
    assert await pinned(eu) == 0
    hears(eu, "us", state=state)
    assert await pinned(eu) is None


@pytest.mark.parametrize("mistake", [None, {"region": "eu"}, {"region": "eu", "peers": [peer("usa")]}])
async def test_a_removed_region_loses_its_access_at_once_and_its_log_after_an_hour(eu: Stage, mistake) -> None:
    hold(eu, 1000)
    assert await pinned(eu) == 0
    spec_of(eu)["global"] = mistake
    assert await pinned(eu) == 0
    assert volume_of(eu).regions.find_peer("us") is None
    assert "set it back to 'us'" in told(eu)["DeletionScheduled"]["message"]
    eu.now += 3500
    assert await pinned(eu) == 0
    eu.now += 100
    assert await pinned(eu) is None
