"""Ledgers that are kept by the drivers of applications, which count every failed login and statement as an error."""

from collections.abc import Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from borealis_local.ledger.book import parse_attempts, summarise

from e2e.workload import ClientPod, Ledger, side_by_side

DRIVERS = ("jdbc", "psycopg", "asyncpg")
SOURCES = Path(__file__).parent / "drivers"
JAVA = ("java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", "/opt/java/postgresql.jar")


@dataclass(slots=True, kw_only=True)
class Application(Ledger):
    """A ledger by one of DRIVERS. The ledger's table must exist."""

    driver: str

    def _command(self) -> list[str]:
        source = SOURCES / ("Client.java" if self.driver == "jdbc" else "client.py")
        self.client.shell('printf %s "$1" >"$2"', source.read_text(), source.name)
        if self.driver != "jdbc":
            return ["python", source.name, self.driver, self.url, self._book]
        uri = urlsplit(self.url)
        url = f"jdbc:postgresql://{uri.hostname}:{uri.port}{uri.path}?user={uri.username}&password={uri.password}"
        return [*JAVA, source.name, url, self._book]

    def _summarise(self, output: str) -> dict[str, Any]:
        summary = summarise(parse_attempts(self.client.shell('cat "$1"', self._book).splitlines()))
        return {"unknown": summary.unknown, "refused": summary.refused, "errors": dict(summary.errors)}


def applications(client: ClientPod, url: str, name: str) -> AbstractContextManager[Sequence[Ledger]]:
    """Return a block in which one application of each driver runs."""
    return side_by_side([Application(client=client, url=url, name=f"{name}-{each}", driver=each) for each in DRIVERS])
