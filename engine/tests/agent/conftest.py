"""These tests define what an SQL engine is: each runs real agents once for each engine of `testing.dialect`.

A test that needs a feature of one engine has the marker `engine`, which names that one.
"""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from borealis_engine.contract.engines import MYSQL
from borealis_engine.contract.names import ENV_ENGINE
from borealis_engine.engines.postgres.testing import place
from borealis_engine.testing.agents import Agent
from borealis_engine.testing.dialect import DIALECTS, Dialect
from borealis_engine.testing.forked import ENV_CONSTANTS
from borealis_engine.testing.prepared_image import prepare_image

SHOWN_CHARACTERS = 6000
# Shorter pauses between two rounds of background work, and after a failure. No step gets less time for its work.
HURRIED = {
    "instance.agent.attachment.REPLAY_REST_S": 1.0,
    "instance.agent.imaging.imaging.RETRY_S": 0.3,
    "instance.agent.imaging.materializer.WATCH_S": 0.2,
    "instance.agent.instance.RESTORE_S": 0.5,
    "instance.agent.failover.writer_endpoint.QUIET_S": 0.1,
    "offsite.backup.log_copier.ASK_S": 0.2,
    "offsite.backup.log_copier.MARK_S": 0.2,
    "offsite.backup.log_copier.SKEW_S": 0.0,  # all processes have one clock
    "offsite.backup.log_copier.WAIT_S": 0.2,
    "offsite.backup.maker.AGAIN_S": 0.5,
    "offsite.backup.maker.LOOK_S": 0.5,
    "offsite.backup.maker.WATCH_S": 0.2,
    "volume.client.borrowing.AGAIN_S": 0.3,
    "volume.client.log.retention.LOOK_S": 0.5,
    "service.rest.REST_S": 1.0,
    "storage.server.bulk_reads.FEED_SILENCE_S": 0.3,
}


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "engine" in metafunc.fixturenames:
        only = metafunc.definition.get_closest_marker("engine")
        names = only.args if only else DIALECTS
        engines = [pytest.param(name, marks=[pytest.mark.mysql] if name == MYSQL.name else []) for name in names]
        metafunc.parametrize("engine", engines, indirect=True, scope="module")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    """Show the end of each agent's log with a failure, because the fixture deletes the logs."""
    report = yield
    agents = item.funcargs.get("agents") if report.failed and item.funcargs else None
    for agent in agents if isinstance(agents, list) else ():
        if isinstance(agent, Agent) and agent.log_path.exists():
            report.sections.append((f"log of {agent.name}", agent.log()[-SHOWN_CHARACTERS:]))
    return report


@pytest.fixture(scope="module")
def engine(request: pytest.FixtureRequest) -> Iterator[str]:
    """Have every agent that a test starts run this engine; skip the test where it is not installed."""
    request.getfixturevalue("mysql_binaries" if request.param == MYSQL.name else "binaries")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(ENV_ENGINE, request.param)
        yield request.param


@pytest.fixture
def dialect(engine: str) -> Dialect:
    return DIALECTS[engine]


@pytest.fixture
def folder(folder: Path, engine: str) -> Path:
    """The first volume that is created here begins with a prepared image, which saves each test a second."""
    prepare_image(folder, engine)
    return folder


@pytest.fixture(scope="module")
def shared_folder(engine: str) -> Iterator[Path]:
    """Return a folder like `folder`, for a volume that several tests of a module share."""
    with place() as path:
        prepare_image(path, engine)
        yield path


@pytest.fixture(scope="module")
def hurried() -> Iterator[None]:
    """Have all programs that a test starts use HURRIED."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(ENV_CONSTANTS, json.dumps(HURRIED))
        yield
