"""What a person on call has during a staged incident: Prometheus, `borealis status` and a runbook."""

import json
import re
import shlex
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import psycopg
from borealis_engine.engines.postgres.binaries import Binaries
from borealis_local import sessions
from borealis_local.local_cluster import LocalCluster
from borealis_manage.mysql_uri import is_mysql, parse_mysql_uri
from borealis_manage.operations.sessions.ending import Selection, end_sessions

from tests.prometheus import Prometheus
from tests.remedies.runbooks import Runbook, read_runbooks
from tests.suites import FULL

USER = "web"
PASSWORD = "a-password-of-the-application"
ALERT_S = 420 if FULL else 90


def wrap_initdb(binaries: Binaries, folder: Path, prepared: Path) -> Path:
    """Return a folder for PG_BIN whose initdb copies the data directory `prepared`, as long as that exists."""
    programs = folder / "bin"
    programs.mkdir(mode=0o755)
    for program in binaries.directory.iterdir():
        if program.name != "initdb":
            (programs / program.name).symlink_to(program)
    source = shlex.quote(str(prepared))
    copy = f'[ "$1" = --pgdata ] && [ -d {source} ] && exec cp -aT {source} "$2"'
    (programs / "initdb").write_text(f'#!/bin/sh\n{copy}\nexec {shlex.quote(binaries.path("initdb"))} "$@"\n')
    (programs / "initdb").chmod(0o755)
    return programs


@dataclass
class Incident:
    """One alert of a cluster. The commands have the privileges of the master user."""

    cluster: LocalCluster
    prometheus: Prometheus
    alert: str
    finding: dict[str, str] = field(default_factory=dict)

    @property
    def runbook(self) -> Runbook:
        """The alert's section of the runbooks."""
        return read_runbooks()[self.alert]

    def is_firing(self) -> bool:
        """Return whether Prometheus fires the alert."""
        labels = f'alertname="{self.alert}",dbcluster="{self.cluster.name}",alertstate="firing"'
        return bool(self.prometheus.query(f"ALERTS{{{labels}}}"))

    def diagnose(self, reason: str, cause: str) -> dict[str, Any]:
        """Wait for the alert, and require that the runbook's `borealis status` names the cause. Return its output."""

        def is_reported() -> bool:
            return any(it["reason"] == reason and cause in it["message"] for it in self.cluster.status()["conditions"])

        self.cluster.until(lambda: self.is_firing() and is_reported(), f"no {reason} by {cause}", seconds=ALERT_S)
        status = self._read_command(self.runbook.introduction, "borealis status", {})
        overview = json.loads(self.cluster.borealis(*status, "-o", "json"))
        [self.finding] = [each for each in overview["findings"] if each["subject"] == reason]
        print(self.finding)  # noqa: T201 (pytest shows it after a failure)
        assert cause in self.finding["message"]
        return overview

    def run(self, part: str, **values: object) -> None:
        """Run the runbook's command that contains `part`, with values for its words in capitals."""
        self.cluster.borealis(*self._read_command(self.runbook.text, part, values))

    def suggests(self, part: str, **values: object) -> bool:
        """Return whether the remedy in the status is that command of the runbook."""
        command = self._read_command(self.runbook.text, part, values)
        words = [it for it in command if it not in ("--namespace", "default", "--yes")]
        return shlex.split(self.finding["remedy"].split("`")[1]) == ["borealis", *words]

    def await_end(self) -> None:
        """Wait until the alert has ended."""
        self.cluster.until(lambda: not self.is_firing(), f"{self.alert} does not end", seconds=ALERT_S)

    def _read_command(self, text: str, part: str, values: dict[str, object]) -> list[str]:
        [line] = [each for each in text.splitlines() if each.startswith("borealis ") and part in each]
        instance = self.finding.get("message", "").removeprefix("on ").partition(",")[0]
        known = {"NAME": self.cluster.name, "NAMESPACE": "default", "INSTANCE": instance, **values}
        return shlex.split(re.sub("[A-Z]+", lambda word: str(known.get(word[0], word[0])), line))[1:]


class Application:
    """The sessions of USER, who is not the master user."""

    def __init__(self, cluster: LocalCluster, stack: ExitStack, threads: ThreadPoolExecutor) -> None:
        parts = urlsplit(cluster.uri())
        self.uri = parts._replace(netloc=f"{USER}:{PASSWORD}@{parts.netloc.rpartition('@')[2]}").geturl()
        self.is_mysql = is_mysql(self.uri)
        self._stack = stack
        self._threads = threads

    def connect(self, *statements: str) -> tuple[Any, int]:
        """Return the cursor and the id of a session that has run the statements, and stays open."""
        if self.is_mysql:
            connection = parse_mysql_uri(self.uri).connect(seconds=sessions.CONNECT_S)
            number = connection.thread_id()
        else:
            connection = psycopg.connect(self.uri, autocommit=True, application_name="checkout")
            number = connection.info.backend_pid
        cursor = self._stack.enter_context(closing(connection)).cursor()
        for statement in statements:
            cursor.execute(statement)
        return cursor, number

    def start(self, statement: str) -> tuple[Future[Any], int]:
        """Begin a statement in a new session. Return its outcome, and the session's id."""
        cursor, number = self.connect()
        return self._threads.submit(cursor.execute, statement), number

    def works(self) -> bool:
        """Return whether a new session can write. Raise the driver's error if it fails."""
        return sessions.ask(self.uri, "update orders set n = n + 1 where id = 1") == []


@contextmanager
def running_application(cluster: LocalCluster) -> Iterator[Application]:
    """End the application's sessions after a block, also those whose statements still run."""
    with ExitStack() as stack, ThreadPoolExecutor(8) as threads:
        try:
            yield Application(cluster, stack, threads)
        finally:
            end_sessions(cluster.client(), cluster.name, Selection(user=USER), terminate=True)
