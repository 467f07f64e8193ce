"""A test global database of two regions, with a simulated WAN link in front of each gateway.

It is controlled only by applying manifests.
"""

import secrets
import shutil
import tempfile
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from borealis_engine.contract.names import GATEWAY_PORT
from borealis_engine.service.paths import exists
from borealis_engine.testing.waiting import eventually_sync

from borealis_local.local_cluster import RECOVERY_S, LocalCluster
from borealis_local.regions.link import Link, open_link
from borealis_local.regions.region import PASSWORD, Region
from borealis_local.regions.wire import Order

NAME: Final = "shop"  # of the DBCluster in both regions
SMALL: Final[Mapping[str, Any]] = {"readers": 0, "databaseName": "app", "storage": {"size": "2Gi"}}
POLL_S = 0.04


@dataclass(kw_only=True)
class GlobalDatabase:
    """The two regions of a test global database. `primary` is the one that was last asked to be the primary."""

    primary: Region
    secondary: Region
    stack: ExitStack  # ends the links
    links: dict[str, Link] = field(default_factory=dict)  # by the region whose gateway is behind it

    @property
    def regions(self) -> tuple[Region, Region]:
        """Both regions, the primary first."""
        return self.primary, self.secondary

    def join(self) -> None:
        """Create the secondary region's cluster with the primary's spec, and wait until it replicates and is ready."""
        first, second = self.regions
        first.declare()
        peers = [self.introduce(first)]
        place = {"region": second.name, "primary": first.name, "term": first.place()["term"], "peers": peers}
        second.apply({**first.spec, "global": place})
        first.declare(peers=[self.introduce(second)])
        self.settle()

    def introduce(self, region: Region) -> dict[str, str]:
        """Open a simulated link to a region's gateway, and return a `spec.global.peers` entry that points to it."""
        self.until(region.find_gateway_host, f"{region.name} gets no gateway")
        if region.name not in self.links:
            self.links[region.name] = self.stack.enter_context(open_link(region.find_gateway_host(), GATEWAY_PORT))
        address = self.links[region.name].address
        return {"region": region.name, "address": address, "certificate": region.place()["certificate"]}

    def order(self, *orders: Order) -> None:
        """Cut, reset or restore the simulated links in both directions."""
        for order in orders:
            for link in self.links.values():
                link.order(order)

    def settle(self) -> None:
        """Wait until the primary region has a writer, and the secondary region replicates from it and is available."""
        first, second = self.regions
        self.until(first.writes, f"{first.name} has no writer")
        self.until(lambda: second.follows(first.name), f"{second.name} does not follow")
        self.until(lambda: first.peek("select 1", reader=False), f"the writer of {first.name} does not serve")
        self.until(lambda: second.peek("select 1"), f"no reader of {second.name} serves")

    def next_term(self) -> int:
        """Return the `spec.global.term` for a new switchover or failover, which exceeds that of every region."""
        asked = (each.spec["global"].get("term", 1) for each in self.regions)
        return 1 + int(max(*asked, *(each.place().get("term", 0) for each in self.regions)))

    def begin_switchover(self) -> int:
        """Request a switchover to the secondary, and return its term without waiting."""
        term = self.next_term()
        self.primary.declare(primary=self.secondary.name, term=term, allowDataLossInTerm=None)
        return term

    def finish_switchover(self, term: int) -> bool:
        """Wait until the switchover request numbered `term` ends. Return True if it completed, False if abandoned."""
        old, new = self.regions

        def is_decided() -> bool:
            place = old.place()
            return bool(place.get("term", 0) >= term and not place.get("switchingTo"))

        self.until(is_decided, f"{old.name} does not decide on term {term}")
        if old.place()["primary"] == old.name:
            return False
        self.primary = new
        self.secondary = old
        self.until(new.writes, f"{new.name} gets no writer")
        new.declare(primary=new.name, term=term, allowDataLossInTerm=None)
        return True

    def switch_over(self) -> None:
        """Switch over to the secondary region, and wait until the old primary replicates from it."""
        assert self.finish_switchover(self.begin_switchover()), self.explain("the switchover was given up")
        self.settle()

    def fail_over(self) -> None:
        """Fail over to the secondary region, allowing data loss, and wait until that region has a writer."""
        term = self.next_term()
        self.primary, self.secondary = self.secondary, self.primary
        self.primary.declare(primary=self.primary.name, term=term, allowDataLossInTerm=term)
        self.until(self.primary.writes, f"{self.primary.name} does not take over")

    def until(self, condition: Callable[[], object], what: str, *, seconds: float = RECOVERY_S) -> None:
        """Wait until `condition` holds; AssertionError with `what` and the state of both regions after `seconds`."""
        eventually_sync(condition, lambda: self.explain(what), seconds=seconds, every=POLL_S)

    def explain(self, what: str) -> str:
        """Return a failure message: `what`, followed by the state of both regions."""
        return "\n".join([what, *(each.describe() for each in self.regions)])

    def keep_logs(self) -> str:
        """Copy the logs of both regions to a folder that outlives them, and return a sentence that names it."""
        kept = Path(tempfile.mkdtemp(prefix="borealis-regions-"))
        for region in self.regions:
            if exists(region.logs):
                shutil.copytree(region.logs, kept / region.name)
        return f"the logs of both regions are in {kept}"


@contextmanager
def run_regions(
    scratch: Path, spec: Mapping[str, Any] = SMALL, *, env: Mapping[str, str] | None = None
) -> Iterator[GlobalDatabase]:
    """Run the test regions `eu` and `us` during the block, and delete them afterwards.

    Initially, only `eu` has a running cluster; `GlobalDatabase.join` creates the one in `us`. An exception from the
    block gets a note about the regions' logs.
    """
    eu, us = (
        Region(name=name, local=LocalCluster(state=scratch / name / "state", scratch=scratch, name=NAME, env=env or {}))
        for name in ("eu", "us")
    )
    password = secrets.token_urlsafe(16)
    with ExitStack() as stack:
        stack.callback(_in_each, (eu, us), lambda region: region.local.borealis("local", "down", "--purge"))
        database = GlobalDatabase(primary=eu, secondary=us, stack=stack)
        try:
            _in_each((eu, us), lambda region: region.start(password))
            eu.apply({**spec, "masterUserSecret": {"name": PASSWORD}})
            database.until(lambda: eu.status().get("status") == "available", "eu does not become available")
            database.until(lambda: eu.peek("select 1", reader=False), "eu does not serve")
            yield database
        except Exception as error:
            error.add_note(database.keep_logs())
            raise


def _in_each(regions: tuple[Region, ...], work: Callable[[Region], object]) -> None:
    with ThreadPoolExecutor() as threads:
        for done in [threads.submit(work, region) for region in regions]:
            done.result()
