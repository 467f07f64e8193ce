"""The cycles of a soak test. Each injects faults under load, checks for lost commits, and verifies a new reader."""

import time
from collections.abc import Callable, Iterable, Mapping, Set
from pathlib import Path
from typing import Final

from borealis_manage.operations import clusters
from borealis_manage.operations.sql.endpoints import is_usable

from borealis_local.checksums import Checksums, list_differences, read_checksums
from borealis_local.local_cluster import LocalCluster
from borealis_local.soak.books import Books
from borealis_local.soak.comparisons import Comparisons
from borealis_local.soak.disks import find_orphans
from borealis_local.soak.faults import Target, draw_faults
from borealis_local.soak.injection import PODS, Injector, Pod, is_ready, name_of
from borealis_local.soak.load import Load
from borealis_local.soak.logs import find_alarms, find_attached, find_made
from borealis_local.soak.report import Report
from borealis_local.soak.startup import ENCRYPTED
from borealis_local.soak.workload import DATABASE, Workload
from borealis_local.statuses import StatusReader

CYCLE_S: Final = 30.0  # seconds of random faults
IMAGE_S: Final = 180.0  # a maker attaches, catches up, and compares the whole image on processors that others use
RESTART_EVERY: Final = 3  # the first of three cycles stops and starts all processes, instead of half its faults
Say = Callable[[str], None]


class Soak:
    """One soak test of a cluster, which must be healthy at the start."""

    least_cycles = 1  # however slow the machine is: the first one has every step
    readers = 2

    def __init__(self, local: LocalCluster, workload: Workload, folder: Path, report: Report, say: Say) -> None:
        """Prepare a soak test of the cluster `local`. The files that record commit outcomes are written to `folder`."""
        self.report = report
        self._local = local
        self._workload = workload
        self._folder = folder
        self._say = say
        self._injector = Injector(local)
        self._faults = draw_faults(report.seed)
        self._client = local.client()
        self._url = local.uri()
        self._books = Books(self._url)
        self._statuses = StatusReader.of(self._client, local.name)
        self._comparisons = Comparisons(local)
        if workload.logical:
            self._comparisons.start()

    def cycle(self) -> None:
        """Run one cycle and add its findings to the report. Raise AssertionError if the cluster does not recover."""
        self.report.cycles += 1
        number = self.report.cycles
        epoch = int(self._local.status()["epoch"])
        book = self._folder / f"book-{number}.jsonl"
        with Load(self._local, self._workload, book, self.report.seed + number) as load:
            self._kill_writer()
            restarts = number % RESTART_EVERY == 1
            self._strike(time.monotonic() + (CYCLE_S / 2 if restarts else CYCLE_S))
            if restarts:
                self._restart()
            load.ledger.await_commit(since=time.time())
            self._await_image()
        self._local.until(self._is_whole, "the cluster did not become whole")
        self._say("the load has ended, and the cluster is whole")
        self._audit(load, book)
        orphans = self._look_at_volume()
        self._check(self._attach())
        self._await_collection(orphans)
        self._find_alarms()
        self.report.epochs += int(self._local.status()["epoch"]) - epoch

    def finish(self) -> None:
        """Run the final checks. For MySQL, whose replicas can diverge, also compare a new clone with the writer."""
        if self._workload.logical:
            expected = read_checksums(self._url)
            self._create_copy("clone", {"cluster": self._local.name, "mode": "copyOnWrite"})
            self._check_cluster("clone")
            self._compare_checksums("clone", expected)
        self._end_comparisons()

    def _is_whole(self) -> bool:
        return self._local.healthy(self.readers)

    def _create_copy(self, name: str, source: Mapping[str, object]) -> None:
        """Create a DBCluster without readers that is cloned or restored from `source`."""
        spec = {"engine": self._workload.spec["engine"], "source": source, "readers": 0, "databaseName": DATABASE}
        spec |= ENCRYPTED if self.report.encrypted else {}
        self._client.request("POST", clusters.cluster_path("default"), clusters.render_object("DBCluster", name, spec))

    def _await_usable(self, name: str) -> None:
        path = clusters.cluster_path("default", name)
        self._local.until(
            lambda: is_usable(self._client, self._client.request("GET", path)),
            f"{name} does not become whole",
            seconds=IMAGE_S,
        )

    def _check_cluster(self, name: str) -> None:
        """Wait until a cluster is usable, then check all its tables and indexes."""
        self._await_usable(name)
        writer = self._client.request("GET", clusters.cluster_path("default", name))["status"]["writer"]
        self._find(self._workload.check_cluster(self._local, name, self._client.request("GET", f"{PODS}/{writer}")))

    def _compare_checksums(self, name: str, expected: Checksums) -> None:
        """Compare the table checksums of a cluster built from a page image with those recorded on the writer."""
        self._find(f"{name}: {line}" for line in list_differences(expected, read_checksums(self._local.uri(name))))
        self.report.compared += 1
        self._say(f"compared the checksums of {len(expected)} tables of {name} with those recorded on the writer")

    def _find_alarms(self) -> None:
        self._find(sorted({*find_alarms(self._local.state), *self._comparisons.findings} - set(self.report.findings)))

    def _end_comparisons(self) -> None:
        """Stop watching for diverged replicas. On MySQL, wait until a reader compares a table with the writer's."""
        if self._workload.logical:
            self._local.until(lambda: self._comparisons.seen, "no reader compares its tables with the writer's")
            self._comparisons.stop()
        self._find_alarms()

    def _strike(self, until: float) -> None:
        """Inject faults one after another until the deadline `until`, then undo any that are still active."""
        try:
            while time.monotonic() < until:
                fault = next(self._faults)
                if met := self._injector.inject(fault):
                    self.report.faults[f"{fault.action} {fault.target}"] += 1
                    duration = f" for {fault.seconds:g} s" if fault.lasts else ""
                    self._say(f"{fault.action} {fault.target} {met}{duration}")
                time.sleep(fault.pause_s)
        finally:
            self._injector.heal()

    def _kill_writer(self) -> None:
        fault, line = self._workload.kill_writer(self._local)
        self._say(line)
        self.report.faults[f"{fault} writer"] += 1

    def _restart(self) -> None:
        self._say("stop and start everything")
        self._local.borealis("local", "down")
        self._local.borealis("local", "up")
        self.report.faults["restart all"] += 1

    def _await_image(self) -> None:
        """Wait for a new page image under load, to show that the materializer has recovered from the faults."""
        self._say("fault injection has stopped, and commits continue")
        before = find_made(self._local.state)
        self._local.until(lambda: find_made(self._local.state) - before, "no image is made", seconds=IMAGE_S)
        self._say("images are made")

    def _await_collection(self, orphans: Set[Path]) -> None:
        """Wait until each orphaned blob has been deleted by its storage node, or is referenced by a page image."""
        try:
            self._local.until(lambda: not orphans & find_orphans(self._local.state).keys(), "blobs are not dropped")
        except AssertionError:
            left = sorted(map(str, orphans & find_orphans(self._local.state).keys()))
            self._find([f"{len(left)} blobs that no image names are not dropped, such as {path}" for path in left[:1]])

    def _audit(self, load: Load, book: Path) -> None:
        summary, lost, found = self._books.audit(book)
        report = self.report
        report.acked += summary.acked
        report.lost += lost
        report.unknown += summary.unknown
        report.longest_gap_s = max(report.longest_gap_s, round(summary.longest_gap, 1))
        report.changes += load.changes.done
        report.errors += load.changes.errors
        self._find([*found, *load.changes.findings])
        self._say(f"cycle {report.cycles}: {summary.acked} commits acknowledged, {load.changes.done} changes")

    def _look_at_volume(self) -> Set[Path]:
        """Record the number of page images and the storage in use in the report.

        Return the orphaned blobs: the files on storage nodes that no page image references.
        """
        report = self.report
        orphans = find_orphans(self._local.state)
        report.images = len(find_made(self._local.state))
        kept = max(each.flush_lsn - each.log_start for each in self._statuses.storage()) >> 20
        weight = sum(orphans.values()) >> 20
        report.most_log_mib = max(report.most_log_mib, kept)
        report.most_orphans_mib = max(report.most_orphans_mib, weight)
        self._say(f"{report.images} images so far, {kept} MiB of log, {weight} MiB of blobs that no image names")
        return orphans.keys()

    def _attach(self) -> Pod:
        """Delete a reader's pod, wait until its replacement is ready, and return the new pod."""
        before = {name_of(pod) for pod in self._injector.find_pods(Target.READER)}
        began = time.monotonic()
        self._local.client().request("DELETE", f"{PODS}/{min(before)}")

        def fresh() -> list[Pod]:
            pods = self._injector.find_pods(Target.READER)
            return [pod for pod in pods if name_of(pod) not in before and is_ready(pod)]

        self._local.until(lambda: fresh() and self._is_whole(), "no new reader became ready")
        self.report.attach_s.append(round(time.monotonic() - began, 1))
        reader = fresh()[0]
        if (image := find_attached(self._local.state, name_of(reader))[-1]) == "0":
            self._find([f"{name_of(reader)} replays all log, although there are images"])
        self.report.attached.append(image)
        return reader

    def _check(self, reader: Pod) -> None:
        """Run the consistency checks on a reader once it has caught up, and add any failures to the report."""
        self._find(self._workload.check_reader(self._local, reader, self._books))
        self._say(
            f"checked {name_of(reader)}, attached in {self.report.attach_s[-1]:g} s from {self.report.attached[-1]}"
        )

    def _find(self, findings: Iterable[str]) -> None:
        for finding in findings:
            self.report.findings.append(finding)
            self._say(f"FOUND {finding}")
