"""A plugin of pytest: the markers that follow from other markers. pyproject.toml describes them all."""

import os

import pytest

FULL = os.environ.get("DEPTH") == "full"  # a test that repeats itself runs more rounds
SAMPLE = int(os.environ.get("SAMPLE") or 0)  # shifts the sample of each table; the gate passes the number of commits


@pytest.hookimpl(tryfirst=True)  # before -m selects
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    sampled: dict[str, list[pytest.Item]] = {}
    for item in items:
        markers = {marker.name for marker in item.iter_markers()}
        if markers & {"mysql", "tour", "nightly"} or ("cluster" in markers and "smoke" not in markers):
            item.add_marker("long")
        elif "sampled" in markers and "long" not in markers:
            sampled.setdefault(item.nodeid.partition("[")[0], []).append(item)
    for cases in sampled.values():
        marker = cases[0].get_closest_marker("sampled")
        _keep_sample(cases, *marker.args, **marker.kwargs)


def _keep_sample(cases: list[pytest.Item], count: int = 1) -> None:
    kept = {(SAMPLE + number * len(cases) // count) % len(cases) for number in range(count)}
    for index, case in enumerate(cases):
        if index not in kept:
            case.add_marker("long")


def count_rounds(*, short: int, full: int) -> int:
    """Return how often a test of ageing repeats its work: `ROUNDS` of the environment, or else by the depth."""
    return int(os.environ.get("ROUNDS") or (full if FULL else short))
