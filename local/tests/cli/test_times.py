"""Times on the command line."""

from datetime import UTC, datetime

import pytest
from borealis_local.cli.times import parse_time, render_time
from borealis_local.errors import CommandError

NOW = datetime(2026, 3, 2, 12, tzinfo=UTC)


@pytest.mark.parametrize(
    ("text", "meant"),
    [
        ("-5m", "2026-03-02T11:55:00Z"),
        ("-1d2h3m4s", "2026-03-01T09:56:56Z"),
        ("2026-03-01t14:30:00z", "2026-03-01T14:30:00Z"),
        ("2026-03-01 14:30:00.25+02", "2026-03-01T12:30:00.250000Z"),
    ],
)
def test_times_are_read(text: str, meant: str) -> None:
    assert render_time(parse_time(text, NOW)) == meant


@pytest.mark.parametrize("text", ["", "-", "-5", "5m", "-5M", "-9999999999d", "2026-03-01", "2026-03-01T14:30:00"])
def test_nothing_is_guessed(text: str) -> None:
    with pytest.raises(CommandError, match="RFC 3339 with a zone"):
        parse_time(text, NOW)
