"""A soak test of overlapping management operations, in one or two regions, with backup, encryption, proxy and audit.

Each cycle requests several operations at once under a write load, injects a fault, and kills the operator. It then
waits for the requested state, starts any stopped cluster, and checks each region against the recorded commits.
"""

import asyncio
import secrets
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import replace
from datetime import UTC, datetime
from itertools import count, islice
from typing import Final, assert_never

from borealis_engine.contract.engines import POSTGRESQL
from borealis_engine.testing.waiting import eventually_sync
from borealis_manage.kube.client import Object
from borealis_manage.operations import access, backtracks, clusters, snapshots
from borealis_manage.operations.regions import members, switchovers
from borealis_manage.operations.sql.endpoints import is_usable
from borealis_manage.operations.times import render_time

from borealis_local.ledger import clients
from borealis_local.ledger.book import Attempt, Outcome, summarise
from borealis_local.local_cluster import RECOVERY_S, LocalCluster
from borealis_local.regions.database import SMALL, GlobalDatabase
from borealis_local.regions.load import DEADLINE_S, run_clients
from borealis_local.regions.region import OPERATOR, PASSWORD, Region
from borealis_local.soak.cycles import Say
from borealis_local.soak.faults import draw_brief_faults
from borealis_local.soak.injection import Injector
from borealis_local.soak.logs import find_made
from borealis_local.soak.operations import oracle
from borealis_local.soak.operations.steps import SoakStep, StepKind, draw_cycles
from borealis_local.soak.report import Report
from borealis_local.soak.startup import ENCRYPTED

NAMES: Final = ("eu", "us")
RUN: Final = "operations"  # of the ledger
INTERVAL_S: Final = 0.05  # between two commits of a client
BACK_S: Final = 5.0  # a backtrack goes at most this far
SETTLE_S: Final = 240.0  # for all operations of a cycle, one after the other
BEGIN_S: Final = 30.0  # an admitted operation shows step `waiting` until the next pass, perhaps of a new operator
LOOK_S: Final = 0.25


def start_regions(states: Sequence[LocalCluster], report: Report, stack: ExitStack) -> list[Region]:
    """Start a DBCluster in each local mode installation in `states`. If there are two, form a global database.

    The simulated network links between the regions are closed when `stack` exits.
    """
    regions = [Region(name=name, local=local) for name, local in zip(NAMES, states, strict=False)]
    first = regions[0]
    store = states[0].scratch / "store"
    password = secrets.token_urlsafe(16)
    store.mkdir()
    for region in regions:
        region.start(password)
    spec = {**SMALL, "engine": report.engine, "readers": 1, "masterUserSecret": {"name": PASSWORD}}
    spec |= {"backtrackWindow": 72, "backup": {"url": store.as_uri()}, **(ENCRYPTED if report.encrypted else {})}
    spec["audit"] = {"classes": ["ddl", "role"]}
    if report.engine == POSTGRESQL.name:
        spec["proxy"] = {"enabled": True}
    first.apply(spec)
    first.local.until(lambda: is_usable(first.client, first.read()), "the cluster does not serve")
    asyncio.run(clients.prepare(first.local.uri(), patience=RECOVERY_S))
    if regions[1:]:
        GlobalDatabase(primary=first, secondary=regions[1], stack=stack).join()
    return regions


class OperationsSoak:
    """A soak test that requests several management operations at once, under load and faults, in one or two regions."""

    least_cycles = 1

    def __init__(self, regions: Sequence[Region], report: Report, say: Say, *, restores: bool) -> None:
        """Prepare the soak test. With `restores`, it ends by deleting the primary cluster and restoring its backup."""
        self.report = report
        self._regions = regions
        self._say = say
        self._restores = restores
        self._cycles = draw_cycles(report.seed, regions=len(regions))
        self._faults = islice(draw_brief_faults(report.seed), 2, None)  # the first two are the same for all seeds
        self._injectors = {each.name: Injector(each.local) for each in regions}
        self._books: dict[str, list[Attempt]] = {each.name: [] for each in regions}
        self._revisions = count(1)
        self._unexplained: dict[str, float] = {}  # since when each wait has lacked a reason
        self._began = 0.0  # of the present cycle

    def cycle(self) -> None:
        """Run one cycle and add what it found to the report; AssertionError if the operations do not settle."""
        self.report.cycles += 1
        self._await(self._find_unsettled)
        with run_clients(self._make_clients()):
            self._await_commit()
            self._began = time.time()
            self._take_steps(next(self._cycles))
            self._await(self._find_unstopped)
            self._await_commit()
            self._start_all()
            self._await(self._find_unsettled)
            self._await_commit()
        self._audit()

    def finish(self) -> None:
        """Check that the audit log has reached the store, and that the backup of a deleted cluster has every commit."""
        first = self._regions[0]
        primary = self._find_primary()
        self.report.images = sum(len(find_made(each.local.state)) for each in self._regions)
        if not self._restores:
            return
        first.local.until(lambda: "borealis_ledger" in first.local.borealis("logs", "--audit"), "no audit record")
        local = primary.local
        requests = self._list_requests(*self._regions)
        uid = clusters.backup_uid(primary.read())
        self._say(f"{primary.name}: delete the cluster, and restore its backup")
        local.borealis("delete", local.name, "--yes")
        local.borealis(
            "backup", "restore", local.name, "restored", "--url", primary.spec["backup"]["url"], "--uid", uid
        )
        login = access.find_login(primary.client, clusters.read_named(primary.client, "restored"), reader=False)
        self._compare("the restored backup", replace(login, database=SMALL["databaseName"]).uri, requests)

    def _take_steps(self, steps: Sequence[SoakStep]) -> None:
        try:
            for step in steps:
                of_primary = step.kind in (StepKind.BACKTRACK, StepKind.SWITCHOVER, StepKind.REGION_SWITCHOVER)
                region = self._find_primary() if of_primary else self._regions[int(step.choice * len(self._regions))]
                running = region.status().get("operation") or {}
                during = f", during {running['kind']} ({running.get('step')})" if "kind" in running else ""
                self._say(f"{region.name}: {step.kind}{during}")
                self._take(step, region)
                if step.kind not in (StepKind.FAULT, StepKind.KILL_OPERATOR):
                    self.report.operations[step.kind] += 1
                time.sleep(step.pause_s)
                self._check_waits()
        finally:
            for injector in self._injectors.values():
                injector.heal()

    def _take(self, step: SoakStep, region: Region) -> None:
        """Request one management operation, or cause one disruption, in a region.

        This uses the Kubernetes API directly and bypasses the CLI's checks, to test how the operator handles conflicts.
        """
        local = region.local
        client = region.client
        match step.kind:
            case StepKind.STOP:
                local.patch({"stopped": True})
            case StepKind.START:
                self._start_all()
            case StepKind.BACKTRACK:
                moment = datetime.fromtimestamp(max(self._began, time.time() - step.choice * BACK_S), UTC)
                backtracks.begin_backtrack(client, client.namespace, local.name, {"time": render_time(moment)})
            case StepKind.SWITCHOVER:
                local.patch({"failover": {"epoch": region.status()["epoch"]}})
            case StepKind.INSTANCE_ROLLOUT | StepKind.STORAGE_ROLLOUT:
                pods = "instance" if step.kind is StepKind.INSTANCE_ROLLOUT else "storage"
                local.patch({pods: {"resources": {"memory": f"{1024 + next(self._revisions)}Mi"}}})
            case StepKind.SNAPSHOT:
                name = snapshots.invent_name(local.name)
                spec = {"clusterName": local.name}
                client.create(snapshots.snapshot_path(client), clusters.render_object("Snapshot", name, spec))
            case StepKind.REGION_SWITCHOVER:
                member = members.read_member(client, local.name)
                switchovers.request_switchover(member, next(iter(member.peers)), None)
            case StepKind.FAULT:
                fault = next(self._faults)
                if met := self._injectors[region.name].inject(fault):
                    self.report.faults[f"{fault.action} {fault.target}"] += 1
                    self._say(f"{region.name}: {fault.action} {fault.target} {met}")
            case StepKind.KILL_OPERATOR:
                self.report.faults["kill operator"] += region.kill(OPERATOR)
            case _:
                assert_never(step.kind)

    def _start_all(self) -> None:
        for region in self._regions:
            region.local.patch({"stopped": None})

    def _find_primary(self) -> Region:
        """Return the current primary region, according to the region that has seen the latest change of primary."""
        places = (each.place() for each in self._regions)
        name = max(places, key=lambda place: place.get("term", 0)).get("primary", NAMES[0])
        return self._regions[NAMES.index(name)]

    def _make_clients(self) -> list[clients.LedgerClient]:
        """Return clients that insert rows through the writer endpoint and proxy of each region, even a secondary."""
        aims = [
            (region.name, access.find_login(region.client, region.read(), reader=False, endpoint=endpoint).uri)
            for region in self._regions
            for endpoint in ("", region.status().get("proxyEndpoint", ""))
        ]
        unused = 1 + max((each.id for each in self._attempts), default=0)
        return [
            clients.LedgerClient(
                url=uri,
                run=RUN,
                first=first,
                step=len(aims),
                deadline=DEADLINE_S,
                write=self._books[name].append,
                interval=INTERVAL_S,
            )
            for first, (name, uri) in enumerate(aims, unused)
        ]

    @property
    def _attempts(self) -> list[Attempt]:
        return [attempt for book in self._books.values() for attempt in book]

    def _await(self, find_open: Callable[[], Iterable[str]]) -> None:
        """Wait until `find_open` reports no unfinished work.

        Meanwhile, check that the cluster's status gives a reason for every operation that is waiting.
        """

        def is_done() -> bool:
            self._check_waits()
            return not any(find_open())

        def explain() -> str:
            return "\n".join([*find_open(), *(each.describe() for each in self._regions)])

        eventually_sync(is_done, explain, seconds=SETTLE_S, every=LOOK_S)

    def _await_commit(self) -> None:
        """Wait until the primary region acknowledges a new commit, unless its cluster has `spec.stopped` set."""
        since = time.time()

        def find_silence() -> Iterator[str]:
            primary = self._find_primary()
            acked = (each for each in reversed(self._books[primary.name]) if each.outcome is Outcome.ACKED)
            if not clusters.is_stopped(primary.read()) and not any(each.start > since for each in acked):
                yield "no region writes"

        self._await(find_silence)

    def _check_waits(self) -> None:
        lines = [
            f"{each.name}: {line}" for each in self._regions for line in oracle.find_unexplained_waits(each.read())
        ]
        now = time.monotonic()
        self._unexplained = {line: self._unexplained.get(line, now) for line in lines}
        self._find(line for line, since in self._unexplained.items() if now - since > BEGIN_S)

    def _find_unstopped(self) -> Iterator[str]:
        for region in self._regions:
            if clusters.is_stopped(live := region.read()) and clusters.phase_of(live) != "stopped":
                yield f"{region.name} does not stop: {live['status'].get('operation')}"

    def _find_unsettled(self) -> Iterator[str]:
        for region in self._regions:
            requests = self._list_requests(region)
            yield from (f"{region.name}: {line}" for line in oracle.find_unsettled(region.read(), requests))
        if len(writers := [each.name for each in self._regions if each.status().get("writer")]) != 1:
            yield f"these regions have a writer: {writers}"

    def _list_requests(self, *regions: Region) -> list[Object]:
        paths = [clusters.object_path(plural, "default") for plural in ("backtracks", "snapshots")]
        return [request for region in regions for path in paths for request in region.client.items(path)]

    def _audit(self) -> None:
        report = self.report
        summary = summarise(self._attempts)
        primary = self._find_primary()
        report.acked = summary.acked
        report.unknown = summary.unknown
        report.epochs = primary.status()["epoch"]
        report.longest_gap_s = round(summary.longest_gap, 1)
        requests = self._list_requests(*self._regions)
        self._find(oracle.find_broken(requests))
        self._find(oracle.find_second_writer(self._books, report.operations[StepKind.REGION_SWITCHOVER]))
        self._compare(primary.name, primary.local.uri(), requests)
        digest = "select concat(count(*), ' ', sum(id)) from borealis_ledger"
        rows = primary.local.ask(digest)
        self._await(
            lambda: (f"the readers of {each.name} differ" for each in self._regions if each.peek(digest) != rows)
        )
        report.travels["completed backtracks"] = sum(each["status"]["status"] == "completed" for each in requests)
        self._say(f"cycle {report.cycles}: settled, {primary.name} writes, {summary.acked} commits acknowledged")

    def _compare(self, name: str, uri: str, requests: Sequence[Object]) -> None:
        ids = asyncio.run(clients.read_ids(uri, RUN, patience=RECOVERY_S))
        lost, surplus = oracle.audit_rows(self._attempts, ids, requests)
        self.report.lost += len(lost)
        self._find([f"{name}: lost {lost[:9]}, too many {surplus[:9]}"] if lost or surplus else [])

    def _find(self, findings: Iterable[str]) -> None:
        for finding in findings:
            if finding not in self.report.findings:
                self.report.findings.append(finding)
                self._say(f"FOUND {finding}")
