"""When a writer asks for page images after a load."""

from borealis_engine.instance.agent.disk.rebasing import ImageRequests


def list_requests(spilled_until: int) -> list[int]:
    requests = ImageRequests()
    return [now for now in range(2000) if requests.is_due(min(now, spilled_until), now)]


def test_an_instance_that_has_spilled_nothing_never_asks() -> None:
    assert list_requests(spilled_until=0) == []


def test_a_few_requests_follow_the_last_spill() -> None:
    assert list_requests(spilled_until=100) == [110, 130, 220, 700]
