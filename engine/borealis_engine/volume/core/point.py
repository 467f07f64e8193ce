"""The recovery target of a restore, a clone or a backtrack."""

from dataclasses import dataclass
from datetime import datetime

from borealis_engine.contract.names import IMAGE_POINT
from borealis_engine.contract.volume import Lsn, parse_lsn


@dataclass(frozen=True, slots=True, kw_only=True)
class Point:
    """A recovery target in a volume's log. Without an LSN or a time, it is the end of the log."""

    lsn: Lsn | None = None
    time: datetime | None = None  # the database has all commits up to this time, and no later one
    image: str = ""  # name of a Snapshot's own image, which has its own log

    @classmethod
    def parse(cls, text: str) -> Point:
        """Parse `latest`, an LSN (`X/X`), a time (RFC 3339) or `image:NAME`. Raise ValueError for anything else."""
        if text == "latest":
            return cls()
        if text.startswith(IMAGE_POINT):
            return cls(image=text.removeprefix(IMAGE_POINT))
        if "/" in text:
            return cls(lsn=parse_lsn(text))
        found = datetime.fromisoformat(text.replace("Z", "+00:00"))
        if found.tzinfo is None:
            raise ValueError(f"{text} has no time zone: append Z for UTC")
        return cls(time=found)
