"""A soak test of time travel: Snapshots, clones, restores and backtracks to random times, under injected faults.

Each resulting database is compared with the commits recorded up to its target time. At the end, the storage nodes must
have released all log and page images that they retained for these operations.
"""

import random
import time
from collections import defaultdict
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from borealis_manage.errors import OperationFailed
from borealis_manage.operations import clusters
from borealis_manage.operations.backtracks import INTERRUPTED, await_backtrack, begin_backtrack
from borealis_manage.operations.clusters import render_object
from borealis_manage.operations.times import render_time

from borealis_local.checksums import Checksums, read_checksums
from borealis_local.ledger.book import Attempt, Outcome, read_book
from borealis_local.ledger.past import Jump, audit_past, find_spans
from borealis_local.local_cluster import STEADY_RATE, LocalCluster
from borealis_local.sessions import ask
from borealis_local.soak.cycles import IMAGE_S, Say, Soak
from borealis_local.soak.faults import draw_brief_faults
from borealis_local.soak.load import Load
from borealis_local.soak.logs import find_made
from borealis_local.soak.report import Report
from borealis_local.soak.startup import read_volume
from borealis_local.soak.workload import Workload

NAME: Final = "quickstart"
SNAPSHOTS: Final = f"{clusters.GROUP}/namespaces/default/snapshots"
CALM: Final = 12  # backtracks without faults in each cycle
INSTANT: Final = 1e-5  # seconds; a status has times to the microsecond


class TravelSoak(Soak):
    """A time travel soak test. The cluster must be healthy, and have no backtrack window yet."""

    least_cycles = 2  # one with a clone, and one with a restore
    load_s = 15.0
    rate = 0  # of the ledgers, in commits a second; 0: no limit
    strike_s = 5.0  # of faults while a backtrack or a clone is under way

    def __init__(self, local: LocalCluster, workload: Workload, folder: Path, report: Report, say: Say) -> None:
        super().__init__(local, workload, folder, report, say)
        self._dice = random.Random(report.seed)
        self._ledgers = dict[str, list[Attempt]]()  # by run
        self._jumps = list[Jump]()
        self._snapshots = dict[str, float]()  # a time at which the database was as each has it
        self._checksums = dict[float, Checksums]()  # by those times, if copies can differ
        self._store = folder / "store"
        self._store.mkdir()
        local.patch({"backtrackWindow": 72, "backup": {"url": self._store.as_uri()}})
        local.until(lambda: "earliestRestorableTime" in local.status()["volume"], "there is no window")

    def cycle(self) -> None:
        """Write under injected faults, then clone or restore the cluster, and backtrack it."""
        book = self._write_under_faults()
        number = self.report.cycles
        if number % 2:
            target, at = self._draw_target(snapshot=self._workload.logical and number % 4 == 1)
            self._clone("clone", {**target} | ({} if "snapshot" in target else {"cluster": NAME}), at)
        else:
            self._restore(book)
        self._backtrack_under_load()
        for _ in range(CALM):
            self._backtrack_and_undo()
        self._end_cycle()

    def _write_under_faults(self) -> list[Attempt]:
        """Write under injected faults, wait for a page image, and take a Snapshot. Return the commit attempts."""
        self.report.cycles += 1
        number = self.report.cycles
        book = self._folder / f"book-{number}.jsonl"
        self._local.await_backup(seconds=IMAGE_S)
        with Load(self._local, self._workload, book, self.report.seed + number, rate=self.rate) as load:
            self._kill_writer()
            self._strike(time.monotonic() + self.load_s)
            load.ledger.await_commit(since=time.time())
            self._local.until(lambda: find_made(self._local.state), "no image is made", seconds=IMAGE_S)
        self.report.changes += load.changes.done
        self._find(load.changes.findings)
        self._say(f"the load has ended after {load.changes.done} changes")
        self._take_snapshot(f"cycle-{number}")
        return self._read(book)

    def _backtrack_under_load(self) -> None:
        book = self._folder / f"backtrack-{self.report.cycles}.jsonl"
        ledger = self._local.start_ledger(book, rate=self.rate)
        try:
            self._backtrack(*self._draw_target(), faults=True)
            ledger.await_commit(since=time.time())
        finally:
            ledger.stop()
        self._read(book)
        self._compare(NAME, time.time(), pages=True)

    def _end_cycle(self) -> None:
        self._find_alarms()
        self.report.epochs = int(self._local.status()["epoch"])

    def finish(self) -> None:
        """Remove the backtrack window and Snapshots, and wait until the volume has released their data."""
        self._local.patch({"backtrackWindow": 0})
        self._local.apply_retention()
        for name in self._snapshots:
            self._client.request("DELETE", f"{SNAPSHOTS}/{name}")

        def released() -> bool:
            config = read_volume(self._local)
            images = [sum(image.complete for image in node.images) for node in self._statuses.storage()]
            return not config.pins and not config.loans and images == [1] * len(config.members)

        self._local.until(released, "pins, loans or old images stay", seconds=IMAGE_S)
        self._await_collection(self._look_at_volume())
        self._say("no pin and no loan is left, and each storage node keeps one image")
        self._end_comparisons()

    def _read(self, book: Path) -> list[Attempt]:
        run, self._ledgers[run] = read_book(book)
        self.report.acked += sum(each.outcome is Outcome.ACKED for each in self._ledgers[run])
        return self._ledgers[run]

    def _take_snapshot(self, name: str) -> None:
        """Take a Snapshot and record its time. No writes run meanwhile, so its expected contents are known exactly."""
        self._client.request("POST", SNAPSHOTS, render_object("Snapshot", name, {"clusterName": NAME}))
        self._local.until(
            lambda: self._client.request("GET", f"{SNAPSHOTS}/{name}").get("status", {}).get("restorable"),
            f"Snapshot {name} is not taken",
        )
        at = self._snapshots[name] = time.time()
        if self._workload.logical:
            self._check_cluster(NAME)
            self._checksums[at] = read_checksums(self._url)

    def _draw_target(self, *, snapshot: bool = False) -> tuple[Mapping[str, str], float]:
        """Pick a random recovery target, and return its spec fields and its time.

        The target is usually the moment at which a recorded commit was acknowledged.
        """
        kind = self._dice.random()
        at = self._dice.choice(self._dice.choice([*self._ledgers.values()])).end + INSTANT
        if snapshot or kind < 0.1:
            name = self._dice.choice([*self._snapshots])
            return {"snapshot": name}, self._snapshots[name]
        moment = datetime.fromtimestamp(self._dice.uniform(at, time.time()) if kind < 0.3 else at, UTC)
        return {"time": render_time(moment)}, moment.timestamp()

    def _backtrack_and_undo(self) -> None:
        """Backtrack to a random target and verify the data. In a third of the cases, undo that and verify again."""
        target, to = self._draw_target()
        name = self._backtrack(target, to)
        self._compare(NAME, time.time(), like=to)
        if self._dice.random() < 1 / 3:
            self._backtrack({"undo": name}, self._jumps[-1].at - INSTANT)
            self._compare(NAME, time.time())

    def _backtrack(self, target: Mapping[str, str], to: float, *, faults: bool = False) -> str:
        """Run a Backtrack and return its name. With `faults` it may fail, but must then leave the data unchanged."""
        path = begin_backtrack(self._client, "default", NAME, target)
        if faults:
            time.sleep(self._dice.uniform(0.0, self.strike_s))
            self._strike(time.monotonic() + self.strike_s)
        try:
            left = await_backtrack(self._client, path, lambda _: None, timeout=IMAGE_S)["status"]["leftTime"]
        except OperationFailed as error:
            if not faults or error.reason == INTERRUPTED:
                raise
            self._count("failed backtrack", str(error))
        else:
            self._jumps.append(Jump(at=datetime.fromisoformat(left).timestamp(), to=to))
            self._count("undo" if "undo" in target else "backtrack", *target.values())
        return path.rpartition("/")[2]

    def _restore(self, book: list[Attempt]) -> None:
        """Restore the backup to the time of a random commit in `book`, and verify the result."""
        moment = datetime.fromtimestamp(self._dice.choice(book).end + INSTANT, UTC)
        self._clone("restore", self._name_backup(moment), moment.timestamp())

    def _name_backup(self, moment: datetime) -> Mapping[str, object]:
        """Wait until the backup is up to date, and return a `spec.source` that restores it to `moment`."""
        self._local.await_backup(seconds=IMAGE_S)
        return {"backup": {"url": self._store.as_uri(), "cluster": NAME}, "time": render_time(moment)}

    def _clone(self, kind: str, source: Mapping[str, object], at: float) -> None:
        """Clone or restore a cluster from `source` under injected faults, verify its data as of `at`, and delete it."""
        name = f"{kind}-{self.report.cycles}"
        mode = self._dice.choice(("copy", "copyOnWrite"))
        path = clusters.cluster_path("default", name)
        self._create_copy(name, {**source, "mode": mode})
        time.sleep(self._dice.uniform(0.0, 2 * self.strike_s))
        self._strike(time.monotonic() + self.strike_s)
        self._compare(name, at, like=at, pages=True)
        if mode == "copy":
            uid = self._client.request("GET", path)["metadata"]["uid"]
            self._local.until(
                lambda: not self._local.status().get("clones") and not [*self._store.glob(f"*/*/loans/{uid}/*")],
                f"{name} does not become independent",
            )
        self._count(kind, mode, str(source.get("time") or source["snapshot"]))
        self._client.request("DELETE", path)
        self._local.until(lambda: self._client.find(path) is None, f"{name} is not deleted")

    def _compare(self, name: str, at: float, *, like: float = 0.0, pages: bool = False) -> None:
        """Verify that the cluster `name` has exactly the rows that were committed as of the time `at`.

        If table checksums were recorded for a Snapshot at the time `like`, the cluster must match them too. With
        `pages`, also check its tables and indexes for corruption.
        """
        self._await_usable(name)
        rows = defaultdict[str, set[int]](set)
        spans = find_spans(at, self._jumps)
        for run, number in ask(self._local.uri(name), "select run, id from borealis_ledger"):
            rows[run].add(number)
        for run, book in self._ledgers.items():
            lost, risen = audit_past(book, rows[run], spans)
            self.report.lost += len(lost)
            if lost or risen:
                self._find([f"{name} at {at}, ledger {run}: lost {lost[:9]}, too many {risen[:9]}"])
        if like in self._checksums:
            self._compare_checksums(name, self._checksums[like])
        if pages:
            self._check_cluster(name)

    def _count(self, kind: str, *words: str) -> None:
        self.report.travels[kind] += 1
        self._say(f"{kind}: {' '.join(words)}")


class BriefTravelSoak(TravelSoak):
    """A minimal soak with one restore and one backtrack. It does not wait for the volume to release old data."""

    least_cycles = 1
    readers = 1
    load_s = 9.0
    rate = STEADY_RATE
    strike_s = 1.0

    def __init__(self, local: LocalCluster, workload: Workload, folder: Path, report: Report, say: Say) -> None:
        super().__init__(local, workload, folder, report, say)
        self._faults = draw_brief_faults(report.seed)

    def cycle(self) -> None:
        """Write under injected faults, restore the final state from the backup, and backtrack."""
        self._write_under_faults()
        at = max(self._snapshots.values())
        source = self._name_backup(datetime.fromtimestamp(at, UTC))
        self._create_copy("restore", {**source, "mode": "copyOnWrite"})
        self._compare("restore", at, like=at, pages=True)
        self._count("restore", "copyOnWrite", str(source["time"]))
        self._client.request("DELETE", clusters.cluster_path("default", "restore"))
        self._backtrack_under_load()
        self._end_cycle()

    def finish(self) -> None:
        """Record the number of page images in the report, and stop monitoring the replicas for divergence."""
        self.report.images = len(find_made(self._local.state))
        self._end_comparisons()
