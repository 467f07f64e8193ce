"""Each major version of PostgreSQL as an image, and upgrades between the images with a user's privileges alone."""

from collections.abc import Iterator
from dataclasses import replace

import pytest

from e2e import last_release
from e2e.conftest import READERS
from e2e.database import Database
from e2e.images import MAJOR, Images, publish_major
from e2e.kind import Kind
from e2e.process import wait_until
from e2e.release import Release
from e2e.report import Scenario
from e2e.user import User
from e2e.workload import ClientPod, Ledger

pytestmark = pytest.mark.nightly

EARLIER = "16"
TARGET = "18"
NOTE = "select current_setting('server_version_num')::int / 10000 || ' ' || note from notes"
HELD_S = 120.0  # the proxy's limit for a client that waits
SMALL = ("--dev", "--storage", "2Gi", "--database", "app")


@pytest.fixture
def versions(cluster: Kind, operator: Release, published: Images, database: Database) -> Iterator[Database]:
    """Add images of other versions to the chart, and yield a DBCluster for the scenario to create."""
    images = [f"engine.images.{major}={publish_major(cluster, major)}" for major in ("15", "18", "19")]
    operator.install(published, *images, f"engine.defaultVersion={MAJOR}")
    yield replace(database, name="versions")
    cluster.kubectl("delete", "snapshots", "--all", "--wait=false")
    cluster.kubectl("delete", "dbcluster", "versions", "--ignore-not-found", "--timeout=120s", timeout=130)
    operator.install(published)


def test_each_version_fails_over(
    versions: Database, scenario: Scenario, cluster: Kind, user: User, client: ClientPod
) -> None:
    """PostgreSQL 15 upgraded to 18 and to 19 under load, with a failover on each version."""
    user.run("create", versions.name, "--engine-version", "15", "--readers", "1", *SMALL)
    client.ask(versions.url(), "create table notes as select 'kept' note", "select 1")
    with Ledger(client=client, url=versions.url(), name="versions") as ledger:
        _fail_over(cluster, versions, ledger)
        assert client.ask(versions.url(), NOTE) == "15 kept"
        for major in ("18", "19"):
            scenario.figures[f"seconds_to_{major}"] = user.time("upgrade", versions.name, "--to", major)
            _fail_over(cluster, versions, ledger)
            assert client.ask(versions.reader_url(), NOTE) == f"{major} kept"
    ledger.audit(scenario)


def _fail_over(cluster: Kind, database: Database, ledger: Ledger) -> None:
    database.wait_until_settled(timeout=180)
    before = database.wait_until_whole(1, timeout=180)
    cluster.kubectl("delete", "pod", before["writer"], "--wait=false")
    wait_until("another instance is the writer", lambda: database.status()["epoch"] > before["epoch"], timeout=60)
    ledger.wait_for_commits(50, timeout=60)
    database.wait_until_whole(1, timeout=180)


def test_an_earlier_minor_release_is_refused(
    versions: Database, scenario: Scenario, user: User, client: ClientPod
) -> None:
    """An upgrade to an image with an earlier minor release fails in the rehearsal, and no client notices.

    Since 17.12, each column has an option that 18.6 does not know.
    """
    user.run("create", versions.name, "--readers", "0", *SMALL)
    client.ask(versions.url(), "create table notes as select 'kept' note", "select 1")
    with Ledger(client=client, url=versions.url(), name="refused-upgrade") as ledger:
        with pytest.raises(AssertionError, match=r"(?s)pg_attver.*latest\s+minor\s+release"):
            user.run("upgrade", versions.name, "--to", "18")
        ledger.wait_for_commits(50, timeout=60)
    ledger.audit_undisturbed(scenario)
    assert client.ask(versions.url(), NOTE) == f"{MAJOR} kept"


def test_clients_of_the_proxy_see_no_error(
    scenario: Scenario,
    cluster: Kind,
    user: User,
    client: ClientPod,
    release: Release,
    published: Images,
    database: Database,
) -> None:
    """PostgreSQL 16 of the last release upgraded to 18 under load through the proxy, and taken back."""
    images = [f"engine.images.{major}={publish_major(cluster, major)}" for major in (EARLIER, TARGET)]
    with last_release.run_quickstart(cluster, published, release, database, major=EARLIER):
        client.ask(database.url(), "create table notes as select 'of the last release' note", "select 1")
        cluster.kubectl("apply", "--server-side", "--force-conflicts", "-f", "crds")
        release.install(published, *images, f"engine.defaultVersion={MAJOR}")
        database.patch_spec({"proxy": {"enabled": True}})
        database.wait_for_condition("ProxyReady", "True", "Ready", timeout=180)
        proxy = database.url(database.status()["proxyEndpoint"])
        with Ledger(client=client, url=proxy, name="major-upgrade", deadline=HELD_S) as ledger:
            scenario.figures["seconds_to_upgrade"] = user.time("upgrade", database.name, "--to", TARGET)
            ledger.wait_for_commits(50, timeout=60)
        ledger.audit_undisturbed(scenario)
        database.wait_until_whole(READERS, timeout=180)
        assert client.ask(database.reader_url(), NOTE) == f"{TARGET} of the last release"

        scenario.figures["seconds_to_undo"] = user.time("upgrade", database.name, "--undo")
        assert client.ask(proxy, NOTE) == f"{EARLIER} of the last release"
