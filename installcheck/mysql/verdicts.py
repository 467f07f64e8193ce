"""The parts of a run, and what counts as a failure in them.

A test that fails on Borealis is skipped if a stated refusal explains it, or if it fails on a plain mysqld too.
"""

import os
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import cache, partial
from itertools import product
from pathlib import Path
from typing import Final

from borealis_engine.contract.engines import MYSQL
from borealis_engine.engines.mysql.binaries import find_mysql
from borealis_engine.engines.mysql.creation import GENERATES_KEYS
from borealis_local.local_cluster import LocalCluster
from borealis_local.sessions import CONNECT_S
from borealis_local.soak.small_disks import SMALL_DISKS
from borealis_local.soak.startup import start_cluster
from borealis_manage.mysql_uri import parse_mysql_uri

from installcheck.mysql.apps import ABOUT_SQL, WITH_MODELS
from installcheck.mysql.clients import DUMPS, Clients
from installcheck.mysql.copies import Copies
from installcheck.mysql.downloads import GUESTS, Downloads
from installcheck.mysql.plain import plain_server
from installcheck.mysql.refusals import find_refusal
from installcheck.mysql.suites import WHOLE, Django, GoDriver, Outcomes, Sqlalchemy, Suite
from installcheck.report import explain, has_same_writer, progress, say
from installcheck.small_cache import has_cycled_pages, shrink_caches
from installcheck.source import Unavailable

READERS: Final = 1
SPEC: Final = {
    "engine": MYSQL.name, "readers": READERS, "databaseName": "app", "storage": {"size": "50Gi"},
    "parameters": {"local_infile": "ON"},
}  # fmt: skip
SMALL_SPEC: Final = {**SPEC, **SMALL_DISKS, "parameters": {"local_infile": "ON", "innodb_buffer_pool_size": "32M"}}
_CHEAPLY: Final = "?ssl-mode=DISABLED"  # a comparison opens four sessions
_BACKEND: Final = "backend and not (memory_intensive or timing_intensive or mypy)"
SUITES: Final[Mapping[str, Sequence[Suite]]] = {
    "go": [GoDriver()],
    # An INSERT reports the generated key as its ID, as docs/guides/mysql.md states
    "go-generated-keys": [GoDriver(expected_failures={"TestCRUD": "expected InsertId 0, got 1"})],
    "sqlalchemy": [Sqlalchemy("pymysql", [path]) for path in ("test/dialect/mysql", "test/dialect/test_suite.py")],
    "django": [Django(apps.split()) for apps in ABOUT_SQL],
    "sqlalchemy-more": [Sqlalchemy("mysqldb", [f"test/{each}"], _BACKEND) for each in ("engine", "sql", "ext", "orm")],
    "django-more": [Django(apps.split()) for apps in WITH_MODELS],
}
WITH_GENERATED_KEYS: Final = ("go-generated-keys",)  # as on a cluster that release 0.4.0 has created
PARTS: Final = ("clients", *SUITES)


def run_parts(place: Path, parts: Sequence[str], *, encrypted: bool, small_cache: bool) -> tuple[int, int, int]:
    """Run these parts in turn on one new cluster. Return how many tests passed, failed, and were skipped."""
    binaries = find_mysql(os.environ)
    local = LocalCluster(state=place / "state", scratch=place, name="suites")
    with ExitStack() as stack:
        stack.callback(local.borealis, "local", "down", "--purge")
        start_cluster(local, SMALL_SPEC if small_cache else SPEC, encrypted=encrypted)
        local.until(lambda: local.healthy(READERS), "the cluster does not become whole")
        progress(f"MySQL {binaries.version}, {'encrypted' if encrypted else 'not encrypted'}")
        epoch = local.status()["epoch"]
        counts = Counter[str]()
        is_small = small_cache and shrink_caches(local)
        judge = Judge(
            clients=Clients(binaries=binaries, writer=local.uri(), reader=local.uri(reader=True)),
            downloads=Downloads(place),
            plain=cache(lambda: stack.enter_context(plain_server(binaries, place))),
        )
        for part in parts:
            _generate_keys(local, on=part in WITH_GENERATED_KEYS)
            counts += judge.run_part(part)
        local.until(lambda: local.healthy(READERS), "the cluster is not whole after the suites")
        counts["failed"] += is_small and not has_cycled_pages(local, rebases=False)
        counts["failed"] += not has_same_writer(local, epoch)
        if counts["failed"]:
            explain(local, place)
    return counts["passed"], counts["failed"], counts["skipped"]


def _generate_keys(local: LocalCluster, *, on: bool) -> None:
    local.patch({"parameters": {GENERATES_KEYS: "ON" if on else None}})
    local.until(lambda: local.ask(f"select @@{GENERATES_KEYS}") == [on], f"{GENERATES_KEYS} has not changed")


def sort_failures(outcomes: Outcomes, run_plain: Callable[[Sequence[str]], Outcomes]) -> Counter[str]:
    """Print each failure with its verdict, and return the counts of the run."""
    refusals = {test: find_refusal(errors) for test, errors in outcomes.failed.items() if test != WHOLE}
    unexplained = [test for test, refusal in refusals.items() if not refusal]
    on_plain = run_plain(unexplained).failed if unexplained else {}
    counts = Counter(passed=len(outcomes.passed), skipped=len(outcomes.skipped))
    for test, errors in outcomes.failed.items():
        if refusals.get(test):
            verdict = "refused"
            why = refusals[test]
        elif test in unexplained and test in on_plain:
            verdict = "failed on plain too"
            why = f"{_last_line(errors)} | there: {_last_line(on_plain[test])}"
        else:
            verdict = "failed"
            why = "\n".join(errors)[-4000:]
        say(f"{verdict}: {test}: {why}")
        counts[verdict] += 1
    return counts


@dataclass(frozen=True, slots=True, kw_only=True)
class Judge:
    """Runs parts against the cluster."""

    clients: Clients
    downloads: Downloads
    plain: Callable[[], str]  # starts the plain server when it is first needed

    def run_part(self, part: str) -> Counter[str]:
        """Return the counts of a part. Tests that are excused count as skipped, and so does a part that is left out."""
        counts = Counter[str]()
        try:
            if part == "clients":
                self._check_clients(counts)
            for suite in SUITES.get(part, ()):
                counts += self.run_suite(suite)
        except Unavailable as reason:
            say(f"left out: the rest of {part} cannot be had here: {reason}")
            counts["failed" if os.environ.get("CI") == "true" else "skipped"] += 1
        progress(f"{part}: {_render(counts)}")
        counts["skipped"] += counts["refused"] + counts["failed on plain too"]
        return counts

    def run_suite(self, suite: Suite) -> Counter[str]:
        """Run a suite, and count it as one more failure if reader and writer have differed meanwhile."""
        writer = self.clients.writer
        with parse_mysql_uri(writer).connect(seconds=CONNECT_S) as session:
            copies = Copies(writer=writer + _CHEAPLY, reader=self.clients.reader + _CHEAPLY, session=session)
            outcomes = suite.run(self.downloads, writer, copies.compare)
        counts = sort_failures(outcomes, lambda tests: suite.run(self.downloads, self.plain(), lambda _: None, tests))
        for line in copies.differences[:20]:
            say(f"failed: the reader differs {line}")
        counts.update(failed=bool(copies.differences), comparisons=copies.comparisons)
        progress(f"{suite}: {_render(counts)}")
        return counts

    def _check_clients(self, counts: Counter[str]) -> None:
        for name, check in self._list_checks():
            try:
                check()
            except AssertionError as error:
                say(f"failed: {name}: {error}")
                counts["failed"] += 1
            else:
                say(f"passed: {name}")
                counts["passed"] += 1

    def _list_checks(self) -> Iterator[tuple[str, Callable[[], None]]]:
        clients = self.clients
        downloads = self.downloads
        ways = {"with TLS": True, "without TLS": False}
        for way, tls in ways.items():
            yield f"mysql {way}", partial(clients.check_mysql, tls=tls)
        for flags, source in product(DUMPS, ("writer", "reader")):
            name = " ".join(["mysqldump", *flags, "from the", source])
            yield name, partial(clients.check_mysqldump, flags, from_reader=source == "reader")
        for (name, command, folder), (way, tls) in (
            (driver, way) for driver in _list_drivers(downloads) for way in ways.items()
        ):
            yield f"{name} {way}", partial(clients.check_driver, command, tls=tls, folder=folder)


def _list_drivers(downloads: Downloads) -> Iterator[tuple[str, Sequence[str], Path | None]]:
    yield "PyMySQL", [downloads.python, str(GUESTS / "driver.py"), "pymysql"], None
    yield "mysqlclient", [downloads.python, str(GUESTS / "driver.py"), "MySQLdb"], None
    yield "Connector/J", ["java", "--class-path", str(downloads.connector), str(GUESTS / "Driver.java")], None
    yield "go-sql-driver", [*downloads.go, "run", "./guest"], downloads.go_driver


def _last_line(errors: Sequence[str]) -> str:
    return errors[-1].strip().rpartition("\n")[2][:200]


def _render(counts: Counter[str]) -> str:
    return ", ".join(f"{number} {name}" for name, number in counts.items() if number)
