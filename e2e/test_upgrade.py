"""An upgrade from the last release, by the commands of docs/guides/upgrade.md."""

import time
from collections.abc import Iterator

import pytest
from borealis_engine.testing.waiting import DeadlinePassed

from e2e import last_release
from e2e.conftest import READERS
from e2e.database import Database
from e2e.images import Images
from e2e.kind import Kind
from e2e.process import ROOT, run
from e2e.release import Release
from e2e.report import Scenario
from e2e.user import User
from e2e.workload import ClientPod, Ledger
from tools.doc_commands import blocks

pytestmark = pytest.mark.core

LONGEST_GAP_S = 3.0
FAILOVER_S = 15.0  # for the one change of the writer, which on two cores depends on kube-proxy's share of them
# Words by which the manual's blocks are found
DEFINITIONS = "-f crds/"
COMPATIBILITY = "compatibleWith"
PODS = "maintenance apply"


@pytest.fixture
def old(cluster: Kind, published: Images, release: Release, database: Database) -> Iterator[Database]:
    with last_release.run_quickstart(cluster, published, release, database):
        yield database


def test_from_the_last_release(
    old: Database, scenario: Scenario, user: User, client: ClientPod, release: Release, published: Images
) -> None:
    """The last release upgraded under load as the manual says: definitions, chart, then pod by pod."""
    pods = old.pod_uids("storage") | old.pod_uids("instance")
    members = {node["id"] for node in old.status()["storageNodes"]}
    with Ledger(client=client, url=old.url(), name="last-release") as ledger:
        start = time.monotonic()
        _follow_manual(user, DEFINITIONS)
        _follow_manual(user, COMPATIBILITY)
        release.install(published)
        old.wait_for_condition("PodsCompatible", "True", "EarlierRelease", timeout=90)
        old.wait_for_condition("InstancesUpToDate", "True", timeout=30)
        ledger.wait_for_commits(50, timeout=60)
        assert old.pod_uids("storage") | old.pod_uids("instance") == pods, "the new operator has restarted a pod"
        scenario.figures["seconds_for_the_chart"] = round(time.monotonic() - start, 1)
        _follow_manual(user, PODS)
        scenario.figures["seconds_to_upgrade"] = round(time.monotonic() - start, 1)
        ledger.wait_for_commits(50, timeout=60)
    ledger.audit(scenario, longest_gap=FAILOVER_S)
    scenario.figures["gaps_above_3_s"] = gaps = ledger.find_gaps(LONGEST_GAP_S)
    old.wait_for_condition("PodsCompatible", "True", "Compatible", timeout=60)
    status = old.wait_until_whole(READERS, timeout=60)
    assert last_release.find_images(old) == {published.engine}
    assert {member["id"] for member in status["members"]} == members, "a storage node has lost its disk"
    if len(gaps) > 1:
        raise DeadlinePassed(f"commits paused more than once: {gaps} s")


def _follow_manual(user: User, words: str) -> None:
    """Run the block of the manual that has these words."""
    (block,) = (each for each in blocks(ROOT / "docs/guides/upgrade.md") if words in each.text)
    run("bash", "-c", block.text, timeout=400, env=user.variables)
