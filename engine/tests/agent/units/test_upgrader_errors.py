"""The upgrader reports why an attempt has failed."""

import pytest
from borealis_engine.instance.agent.upgrade.upgrader import explain_failure
from borealis_engine.service.host.errors import StartFailed


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (StartFailed("PostgreSQL ended with 1", "FATAL:  no memory"), "PostgreSQL ended with 1: FATAL:  no memory"),
        (StartFailed("PostgreSQL ended with 1", ""), "PostgreSQL ended with 1"),
        (StartFailed("MySQL ended with 1: no memory", "no memory"), "MySQL ended with 1: no memory"),
        (TimeoutError(), "TimeoutError"),
    ],
)
def test_a_failed_start_quotes_the_server_once(error, reason):
    assert explain_failure(error) == reason
