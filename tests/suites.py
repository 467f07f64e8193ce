"""A plugin of pytest: the markers that follow from other markers. pyproject.toml describes them all."""

import os

import pytest

FULL = os.environ.get("DEPTH") == "full"  # a test that repeats itself runs more rounds


@pytest.hookimpl(tryfirst=True)  # before -m selects
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        markers = {marker.name for marker in item.iter_markers()}
        if "mysql" in markers or ("cluster" in markers and "smoke" not in markers):
            item.add_marker("long")


def count_rounds(*, short: int, full: int) -> int:
    """Return how often a test of ageing repeats its work: `ROUNDS` of the environment, or else by the depth."""
    return int(os.environ.get("ROUNDS") or (full if FULL else short))
