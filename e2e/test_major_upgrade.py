"""A major upgrade between two images, of a cluster that the last release has made."""

from borealis_engine.contract.names import ENV_RUN_DIR, SUPERUSER

from e2e import last_release
from e2e.conftest import READERS
from e2e.database import Database
from e2e.images import MAJOR, Images, publish_image
from e2e.kind import Kind
from e2e.process import run
from e2e.release import Release
from e2e.report import Scenario
from e2e.user import User
from e2e.workload import ClientPod, Ledger

TARGET = "18"
VERSION = "select current_setting('server_version_num')::int / 10000"
# conda-forge's 18.6 is an earlier release than Debian's 17.12, which gives each column an option that 18.6 refuses
FOR_AN_EARLIER_RELEASE = f"""for name in app postgres template1; do
    psql -h "${ENV_RUN_DIR}" -U {SUPERUSER} -c "update pg_attribute set attoptions = null where attrelid >= 16384" $name
done"""
HELD_S = 120.0  # the proxy's limit for a client that waits


def test_clients_of_the_proxy_see_no_error(
    scenario: Scenario,
    cluster: Kind,
    user: User,
    client: ClientPod,
    release: Release,
    published: Images,
    database: Database,
) -> None:
    """PostgreSQL 17 upgraded to 18 under load through the proxy, and taken back."""
    later = publish_image(cluster, run("make", "--no-print-directory", "conda-image", timeout=900).split()[-1])
    with last_release.run_quickstart(cluster, published, release, database):
        client.ask(database.url(), "create table notes as select 'of the last release' note", "select 1")
        cluster.kubectl("apply", "--server-side", "--force-conflicts", "-f", "crds")
        release.install(published, f"engine.images.{TARGET}={later}", f"engine.defaultVersion={MAJOR}")
        database.patch_spec({"proxy": {"enabled": True}})
        database.wait_for_condition("ProxyReady", "True", "Ready", timeout=180)
        proxy = database.url(database.status()["proxyEndpoint"])
        with Ledger(client=client, url=proxy, name="major-upgrade", deadline=HELD_S) as ledger:
            cluster.kubectl("exec", database.status()["writer"], "--", "sh", "-ec", FOR_AN_EARLIER_RELEASE)
            scenario.figures["seconds_to_upgrade"] = user.time("upgrade", database.name, "--to", TARGET)
            ledger.wait_for_commits(50, timeout=60)
        ledger.audit(scenario)
        assert ledger.summary["refused"] == ledger.summary["unknown"] == 0, ledger.summary
        database.wait_until_whole(READERS, timeout=180)
        assert client.ask(database.reader_url(), f"{VERSION} || note from notes") == f"{TARGET}of the last release"

        scenario.figures["seconds_to_undo"] = user.time("upgrade", database.name, "--undo")
        assert client.ask(proxy, f"{VERSION} || note from notes") == f"{MAJOR}of the last release"
