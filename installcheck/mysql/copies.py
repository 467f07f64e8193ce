"""Compares reader and writer between the tests of a suite, while the tables that it will drop still have their rows."""

from dataclasses import dataclass, field
from typing import Final

from borealis_local.checksums import await_replay, list_differences, read_checksums
from borealis_local.sessions import ask_mysql
from pymysql import Connection

FOLLOW_S: Final = 600
_COMMITTED: Final = "select @@gtid_executed"


@dataclass(kw_only=True)
class Copies:
    """The two endpoints, and what their comparisons have found."""

    writer: str
    reader: str
    session: Connection  # with the writer. Most tests commit nothing, and a new session would cost more than they do
    comparisons: int = 0
    differences: list[str] = field(default_factory=list)
    _compared: object = None

    def compare(self, test: str) -> None:
        """Compare all tables, unless nothing was committed since the last time."""
        if (committed := ask_mysql(self.session, _COMMITTED)) == self._compared:
            return
        assert await_replay(self.writer, self.reader, seconds=FOLLOW_S), f"the reader does not follow after {test}"
        found = list_differences(read_checksums(self.writer), read_checksums(self.reader))
        if not found or ask_mysql(self.session, _COMMITTED) == committed:  # else a thread of the test still writes
            self._compared = committed
            self.comparisons += 1
            self.differences += [f"after {test}: {line}" for line in found]
