"""The tours: for each engine, one cluster passes through the tests of this folder, which are its stops.

After a stop has failed, the next one gets a new cluster, so that each failure has its own cause.
"""

import shutil
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from tests.repository import ROOT

from .tour import Tour, start_tour

KEPT_LOGS = ROOT / ".stamps" / "tour"
ENGINES = {"postgresql": (), "mysql": pytest.mark.mysql}


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    only = metafunc.definition.get_closest_marker("engine")
    names = only.args if only else ENGINES
    metafunc.parametrize("engine", [pytest.param(name, marks=ENGINES[name]) for name in names], scope="session")


@pytest.fixture(scope="session")
def intact(engine: str) -> Iterator[list[Tour]]:
    """Yield a list that holds the tour between two stops, unless the first of them has failed."""
    held: list[Tour] = []
    yield held
    for each in held:
        each.stack.close()


@pytest.fixture
def tour(request: pytest.FixtureRequest, engine: str, intact: list[Tour]) -> Iterator[Tour]:
    """Yield the running tour, and audit its ledger after the stop."""
    failures = request.session.testsfailed
    with ExitStack() as after_failure:
        if intact:
            running = intact.pop()
            after_failure.push(running.stack)
        else:
            running = start_tour(engine, after_failure.enter_context(ExitStack()))
        after_failure.callback(keep_logs, running, request.node.name)
        yield running
        if request.session.testsfailed == failures:
            running.check()
            after_failure.pop_all()
            intact.append(running)


@pytest.fixture
def shop(tour: Tour):
    return tour.shop


def keep_logs(tour: Tour, stop: str) -> None:
    folder = KEPT_LOGS / stop
    if folder.exists():
        shutil.rmtree(folder)
    for logs in tour.shop.scratch.glob("*/logs"):
        shutil.copytree(logs, folder / logs.parent.name)
    print(f"The logs of all pods are in {folder}")  # noqa: T201
