"""The working tree opens all that an earlier release has stored for an encrypted global database of either engine.

That release's own programs write the data: the disks and objects of two regions, a backup with a Snapshot, and an
audit log. Then the regions are upgraded one after the other.
"""

import json
import shutil
import sys
from pathlib import Path
from typing import Any

import pytest
from borealis_engine.contract.names import ENV_HASTY_IMAGES
from borealis_engine.engines.postgres.testing import place
from borealis_engine.testing.dialect import DIALECTS
from borealis_engine.testing.programs import require_pgaudit
from borealis_engine.testing.waiting import eventually_sync
from borealis_local.regions.database import NAME, SMALL, GlobalDatabase, run_regions
from borealis_local.regions.region import Region
from borealis_local.regions.wire import Order
from borealis_local.soak.startup import ENCRYPTED
from borealis_local.statuses import StatusReader
from borealis_manage.operations.clusters import cluster_path, object_path, render_object

from tests.exporting import export, running_stock, save_remains
from tests.releases import ROOT, V0_2, V0_3, V0_4, extract, install_whole, runs_release

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.long]
DATABASE = SMALL["databaseName"]
ENGINES = [pytest.param("postgresql", marks=pytest.mark.postgres), pytest.param("mysql", marks=pytest.mark.mysql)]
SPEC = {**SMALL, **ENCRYPTED, "storage": {**SMALL["storage"], "replayTarget": "1s"}}
CREATE = "create table kept (id int primary key, line text)"
FILL = """insert into kept with recursive n (i) as (select 0 union all select i + 1 from n where i < 99)
    select 100 * a.i + b.i, repeat(md5(concat(a.i, '-', b.i)), 40) from n a, n b"""  # 13 MB
ROWS = "select concat(id, ' ', md5(line)) from kept order by id"


def read_audit_log(region: Region) -> list[dict[str, Any]]:
    return [json.loads(line) for line in region.local.borealis("logs", NAME, "--audit", "-o", "json").splitlines()]


def replicate(both: GlobalDatabase, statement: str) -> list[str]:
    """Commit in the primary, and return its rows once the secondary has the same."""
    both.primary.local.ask(statement)
    rows = both.primary.local.ask(ROWS)
    both.until(lambda: both.secondary.peek(ROWS) == rows, "the secondary has other rows")
    return rows


def restore(both: GlobalDatabase, name: str, engine: str, source: dict[str, Any]) -> list[str]:
    """Return the rows of a new cluster in the primary's region, and delete it."""
    client = both.primary.client
    path = cluster_path("default", name)
    client.apply(
        render_object("DBCluster", name, {**SMALL, **ENCRYPTED, "engine": engine, "source": source}), "default"
    )
    both.until(lambda: client.find(path).get("status", {}).get("status") == "available", f"{name} is not restored")
    rows = both.primary.local.ask(ROWS, name)
    client.request("DELETE", path)
    return rows


def store_data(both: GlobalDatabase, engine: str) -> list[str]:
    """Have the rows in a page image, in a secondary and in a Snapshot in the store. Return them."""
    eu = both.primary
    statuses = StatusReader.of(both.primary.client, NAME)
    eu.local.ask(CREATE)
    eu.local.ask(FILL)
    filled = max(each.durable_lsn for each in statuses.instances())

    def has_image() -> bool:
        eu.local.ask(DIALECTS[engine].write_filler)  # only more log makes an image due
        return any(image.complete and image.redo_lsn >= filled for node in statuses.storage() for image in node.images)

    eventually_sync(has_image, lambda: both.explain("no page image has the rows"), seconds=120, every=1)
    both.join()
    eu.client.apply(render_object("Snapshot", "old", {"clusterName": NAME}), "default")
    path = f"{object_path('snapshots', 'default')}/old"
    both.until(lambda: "backup" in eu.client.find(path).get("status", {}), "the Snapshot does not reach the store")
    return eu.local.ask(ROWS)


@pytest.mark.parametrize("engine", ENGINES)
@pytest.mark.parametrize("release", [V0_2, V0_3, V0_4])
def test_regions_backup_snapshot_and_audit_log_open_whole(release: str, engine: str, request, monkeypatch) -> None:
    if engine == "mysql":
        monkeypatch.setenv("MYSQL_BIN", str(Path(request.getfixturevalue("mysql_binaries").path("mysqld")).parent))
    else:
        require_pgaudit(request.getfixturevalue("binaries").path("postgres"))
    tree = extract(release)
    today = sys.executable
    with place() as scratch:
        (store := scratch / "store").mkdir()
        spec = {**SPEC, "engine": engine, "backup": {"url": store.as_uri()}, "audit": {"classes": ["ddl"]}}
        earlier = str(install_whole(tree, scratch / "python"))
        monkeypatch.setattr(sys, "executable", earlier)  # `LocalCluster` runs the command that lies beside it
        with run_regions(scratch, spec, env={ENV_HASTY_IMAGES: "true"}) as both:
            eu, us = both.regions
            in_snapshot = store_data(both, engine)
            rows = replicate(both, "delete from kept where id < 10")
            assert (len(in_snapshot), len(rows)) == (10_000, 9_990)
            both.until(lambda: CREATE in str(read_audit_log(eu)), "the audit log does not reach the store")
            records = read_audit_log(eu)
            assert (runs_release(eu.supervisor, tree), runs_release(us.supervisor, tree)) == (True, True)
            monkeypatch.setattr(sys, "executable", today)

            both.order(Order.CUT, Order.RESET)  # so the secondary has only its own disks
            us.local.borealis("local", "down")
            us.restart()
            both.until(lambda: us.peek(ROWS) == rows, "the secondary does not serve what it has stored")
            assert runs_release(us.supervisor, ROOT)
            both.order(Order.HEAL)
            rows = replicate(both, "insert into kept values (1, 'from the earlier release to this one')")

            both.primary.local.await_backup()
            eu.local.borealis("local", "down")
            untouched = shutil.copytree(store, scratch / "untouched")
            eu.restart()
            both.settle()
            assert runs_release(eu.supervisor, ROOT)
            assert eu.local.ask(ROWS) == rows
            replicate(both, "insert into kept values (2, 'after the upgrade')")
            assert us.place().get("rebuilds", 0) == 0

            found = read_audit_log(eu)
            assert [each for each in found if each in records] == records
            both.primary.local.await_backup()
            assert "all good" in eu.local.borealis("backup", "verify", NAME)
            backup = {"url": untouched.as_uri(), "cluster": NAME, "uid": eu.read()["metadata"]["uid"]}
            assert restore(both, "from-backup", engine, {"backup": backup}) == rows
            assert restore(both, "from-snapshot", engine, {"snapshot": "old"}) == in_snapshot

            remains = save_remains(eu.local, untouched, scratch / "home")
            exported = export(eu.local, scratch / "home/data", *remains, f"--uid={backup['uid']}")
            assert "has not recorded its processor architecture" in exported["warnings"][0]
            with running_stock(exported) as stock:
                assert stock.ask(ROWS, database=DATABASE) == rows

            both.switch_over()
            assert len(replicate(both, "insert into kept values (3, 'in the new primary')")) == len(rows) + 2
