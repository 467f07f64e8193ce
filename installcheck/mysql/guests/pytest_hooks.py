"""A plugin of pytest for SQLAlchemy's suite, which has the copies compared before each test's teardown."""

import json
import os
from collections.abc import Generator
from pathlib import Path

import pytest
import runner_link


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> Generator[None]:
    """Keep the tests that the runner names. The command line cannot: SQLAlchemy makes their classes in this hook."""
    yield
    if only := set(json.loads(Path(os.environ["ONLY_TESTS"]).read_text())):
        items[:] = [item for item in items if item.nodeid in only]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    try:
        yield
    finally:
        runner_link.compare(item.nodeid)


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    if report.when == "call" or not report.passed:
        runner_link.report(report.nodeid, report.outcome, report.longreprtext)
