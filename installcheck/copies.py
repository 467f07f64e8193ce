"""Checks what a suite has left on the writer, on the reader and in a restore: with pg_amcheck, and by their dumps."""

import difflib
import os
import subprocess
from dataclasses import dataclass, replace
from typing import Final
from urllib.parse import urlsplit

from borealis_engine.engines.postgres.binaries import Binaries
from borealis_local.local_cluster import LocalCluster
from borealis_manage.operations.clusters import cluster_path, render_object
from borealis_manage.operations.sql.endpoints import is_usable

from installcheck.report import progress, say
from installcheck.suite import ROLE, SUITE_S

DATABASES: Final = {"regress": "regression", "isolation": "isolation_regression"}  # by suite
# The WAL has each sequence ahead of its page, and each dump has a random key
_VARYING: Final = ("SELECT pg_catalog.setval(", "\\restrict ", "\\unrestrict ")


@dataclass(frozen=True, slots=True, kw_only=True)
class Copies:
    """The copies of the database of one suite, whose name is that of the cluster."""

    local: LocalCluster
    binaries: Binaries
    password: str  # of ROLE

    def check(self) -> tuple[int, int]:
        """Return how many checks passed and failed."""
        local = self.local
        self._run("psql", local.uri(), "--command=create extension amcheck").check_returncode()
        [end] = local.ask("select pg_current_wal_flush_lsn()")
        restore = self._begin_restore()
        expected = self._dump(local.uri())
        verdicts = [self._is_intact("writer", local.uri())]

        replayed = f"select pg_last_wal_replay_lsn() >= '{end}' and pg_is_in_recovery()"
        local.until(lambda: local.ask(replayed, reader=True) == [True], "the reader lags", seconds=SUITE_S, every=1)
        verdicts += self._check_copy("reader", local.uri(reader=True), expected)

        client = local.client()
        path = cluster_path("default", restore.name)
        restore.until(lambda: is_usable(client, client.request("GET", path)), "no restore", seconds=SUITE_S, every=1)
        verdicts += self._check_copy("restore", restore.uri(), expected)
        client.request("DELETE", path)
        progress(f"{local.name}: {sum(verdicts)} of {len(verdicts)} checks of writer, reader and restore passed")
        return verdicts.count(True), verdicts.count(False)

    def _begin_restore(self) -> LocalCluster:
        restore = replace(self.local, name=f"{self.local.name}-restore")
        spec = self.local.spec()
        storage = {"profile": "development", "size": spec["storage"]["size"]}
        spec |= {"readers": 0, "source": {"cluster": self.local.name}, "storage": storage}
        self.local.client().apply(render_object("DBCluster", restore.name, spec), "default")
        return restore

    def _check_copy(self, role: str, uri: str, expected: list[str]) -> list[bool]:
        differences = list(difflib.unified_diff(expected, self._dump(uri), "writer", role, lineterm=""))
        if differences:
            say("\n".join([f"failed: {self.local.name}: the {role} has other rows", *differences[:200]]))
        return [not differences, self._is_intact(role, uri)]

    def _is_intact(self, role: str, uri: str) -> bool:
        done = self._run("pg_amcheck", uri, "--heapallindexed")
        if done.returncode:
            say(f"failed: {self.local.name}: pg_amcheck on the {role}:\n{(done.stdout + done.stderr)[-20_000:]}")
        return not done.returncode

    def _dump(self, uri: str) -> list[str]:
        done = self._run("pg_dump", uri, "--no-unlogged-table-data")
        assert not done.returncode, done.stderr
        return [line for line in done.stdout.split("\n") if not line.startswith(_VARYING)]

    def _run(self, program: str, uri: str, *words: str) -> subprocess.CompletedProcess[str]:
        """Run a client program as the superuser, on the suite's database at the address of `uri`."""
        address = urlsplit(uri)
        where = [f"--host={address.hostname}", f"--port={address.port}", f"--username={ROLE}"]
        return subprocess.run(
            [self.binaries.path(program), *where, *words, DATABASES[self.local.name]],
            env={**os.environ, "PGPASSWORD": self.password, "PGSSLMODE": "disable"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="backslashreplace",
            timeout=SUITE_S,
            check=False,
        )
