"""An upgrade between the images of two MySQL series, with a user's privileges alone."""

from collections.abc import Iterator
from dataclasses import replace

import pytest

from e2e import scripts
from e2e.database import Database
from e2e.images import Images, publish_image, refuse_large
from e2e.kind import Kind
from e2e.process import run, wait_until
from e2e.release import Release
from e2e.report import Scenario
from e2e.user import User
from e2e.workload import ClientPod, Ledger

pytestmark = pytest.mark.nightly

SMALL = ("--dev", "--storage", "2Gi", "--database", "app")
# On 9.7, MD5() needs a component that the image must have
NOTE = "select concat(substring_index(version(), '.', 2), ':', note) from notes where digest = md5(note)"


@pytest.fixture
def wiki(cluster: Kind, operator: Release, published: Images, database: Database) -> Iterator[Database]:
    """Add the image of MySQL 9.7 to the chart, and yield a DBCluster for the scenario to create."""
    run("make", "mysql-image", "MYSQL_SERIES=9.7", timeout=1800)
    names = run("make", "--no-print-directory", "image-names", "MYSQL_SERIES=9.7").split()
    [image] = [name for name in names if "engine-mysql" in name]
    refuse_large([image])
    operator.install(published, rf"engine.images.9\.7={publish_image(cluster, image)}")
    yield replace(database, name="wiki")
    cluster.kubectl("delete", "snapshots", "--all", "--wait=false")
    cluster.kubectl("delete", "dbcluster", "wiki", "--ignore-not-found", "--timeout=120s", timeout=130)
    operator.install(published)


def test_mysql_upgrade(wiki: Database, scenario: Scenario, cluster: Kind, user: User, client: ClientPod) -> None:
    """MySQL 8.4 upgraded to 9.7 under load, with a failover on 9.7, and taken back."""
    user.run("create", wiki.name, "--engine", "mysql", "--readers", "1", *SMALL)

    def ask(*statements: str) -> str:
        return client.python(scripts.MYSQL_STATEMENTS, wiki.url(), wiki.credentials()["ca.crt"], *statements).strip()

    ask("create table notes (note char(4) primary key, digest char(32))")
    assert ask("insert into notes values ('kept', md5('kept'))", NOTE) == "8.4:kept"
    with Ledger(client=client, url=wiki.url(), name="mysql-upgrade") as ledger:
        scenario.figures["seconds_to_upgrade"] = user.time("upgrade", wiki.name, "--to", "9.7")
        ledger.wait_for_commits(50, timeout=60)
        wiki.wait_until_settled(timeout=180)
        before = wiki.wait_until_whole(1, timeout=180)
        cluster.kubectl("delete", "pod", before["writer"], "--wait=false")
        wait_until("another instance is the writer", lambda: wiki.status()["epoch"] > before["epoch"], timeout=60)
        ledger.wait_for_commits(50, timeout=60)
    ledger.audit(scenario)
    assert ask(NOTE) == "9.7:kept"

    scenario.figures["seconds_to_undo"] = user.time("upgrade", wiki.name, "--undo")
    assert ask(NOTE) == "8.4:kept"
