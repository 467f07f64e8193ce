"""Points in time as users write them on the command line."""

import re
from contextlib import suppress
from datetime import UTC, datetime, timedelta

from borealis_local.errors import CommandError

_AGO = re.compile(r"-(?=\d)(?:(?P<days>\d+)d)?(?:(?P<hours>\d+)h)?(?:(?P<minutes>\d+)m)?(?:(?P<seconds>\d+)s)?")


def parse_time(text: str, now: datetime) -> datetime:
    """Return the time in UTC that `text` means: RFC 3339, PostgreSQL's timestamptz, or before `now` as in `-1h30m`.

    CommandError for anything else. A time without a zone is refused: a guess could be wrong by hours.
    """
    with suppress(ValueError, OverflowError):
        if ago := _AGO.fullmatch(text):
            return now.astimezone(UTC) - timedelta(**{unit: int(n) for unit, n in ago.groupdict("0").items()})
        moment = datetime.fromisoformat(text.upper())
        if moment.tzinfo is not None:
            return moment.astimezone(UTC)
    raise CommandError(
        f'"{text}" is not a time: write RFC 3339 with a zone (2026-03-01T14:30:00Z), or how long ago (-90s, -5m, -1d2h)'
    )


def render_time(moment: datetime) -> str:
    """Return a time as RFC 3339 in UTC, with its microseconds if it has any."""
    return moment.astimezone(UTC).isoformat().replace("+00:00", "Z")
