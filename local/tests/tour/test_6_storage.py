"""A table that is larger than the instances' caches, the repair of the volume, and its growth."""

import pytest
from borealis_engine.engines.mysql.testing.dialect import MysqlDialect
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_local.soak.logs import read_lines
from borealis_local.statuses import CORE, StatusReader

from installcheck.small_cache import BALLAST, shrink_caches

pytestmark = pytest.mark.tour


def test_a_table_larger_than_the_cache(tour, shop):
    def list_statuses():
        return [*tour.statuses().instances(), *tour.statuses().materializers()]

    def count_rebases():
        return sum("switched the disk cache" in line["message"] for line in read_lines(shop.state, writer))

    shop.until(lambda: sum(bool(each.cache and each.cache.size) for each in list_statuses()) == 3, "a pod is starting")
    writer = shop.status()["writer"]
    epoch = shop.status()["epoch"]
    rebases = count_rebases()
    assert shrink_caches(shop)
    rows = DiskSpace.of(shop.data_volume(writer)).free // 8192 + 1000  # each takes 8 KiB, and little of it is logged
    if tour.is_mysql:
        padding = ", ".join(f"c{number} char(255) not null default ''" for number in range(26))
        shop.ask(f"create table wide (id int primary key, s text, {padding}) charset latin1")
        numbers = MysqlDialect().series(1, rows)
        shop.ask(f"insert into wide (id, s) select i, repeat(md5(concat(i)), 14) from {numbers}")
    else:
        shop.ask("create table wide (id int primary key, s text) with (fillfactor = 10)")
        shop.ask(f"insert into wide select i, repeat(md5(i::text), 14) from generate_series(1, {rows}) i")
    shop.until(lambda: any(each.cache.spilled_pages for each in list_statuses() if each.name == writer), "no spill")
    if not tour.is_mysql:  # the pages of two MySQL servers differ, so a writer keeps its own
        shop.until(lambda: count_rebases() > rebases, "the writer does not switch to a new page image", every=1)
    tour.await_replay(shop)
    for reader in (False, True):
        assert shop.ask("select count(*) from wide where s = repeat(md5(concat(id)), 14)", reader=reader) == [rows]
    assert shop.status()["epoch"] == epoch
    shop.ask("drop table wide")
    for each in list_statuses():
        (shop.data_volume(each.name) / BALLAST).unlink()


def test_a_lost_disk_is_replaced(tour, shop):
    def list_current():
        return {each["id"] for each in shop.status()["members"] if each["state"] == "current"}

    lost = shop.status()["members"][0]
    epoch = shop.status()["epoch"]
    for kind in ("persistentvolumeclaims", "pods"):
        shop.client().request("DELETE", f"{CORE}/{kind}/{lost['name']}")
    shop.until(lambda: len(list_current() - {lost["id"]}) == 6, "the storage node is not replaced")
    tour.settle()
    shop.until(lambda: not shop.status()["volume"].get("blobsMissing"), "the pages are not copied")
    assert [each["zone"] for each in shop.status()["members"]].count(lost["zone"]) == 2
    assert shop.status()["epoch"] == epoch


@pytest.mark.engine("postgresql")  # the operator and the storage nodes do not know the engine
def test_a_volume_grows(tour):
    options = ("--dev", "--storage=200Mi", "--backtrack-window=1", "--engine-version=17")
    with tour.beside("growing", "create", "growing", *options) as growing:

        def has_grown():
            growing.ask("select pg_logical_emit_message(true, '', repeat('x', 4000000))")
            claim = growing.client().request("GET", f"{CORE}/persistentvolumeclaims/growing-storage-0")
            return claim["status"]["capacity"]["storage"] != "200Mi"

        growing.until(has_grown, "the claim is not expanded", every=0.5)
        statuses = StatusReader.of(growing.client(), "growing")
        growing.until(lambda: any(it.claim > 200 << 20 for it in statuses.storage()), "the node keeps its first size")
