"""An incident, as the alerts, the status, the load and the console show it. The load outlasts a stop."""

import tarfile
from urllib.parse import urlsplit

import pytest
from borealis_manage.console.logins import OwnLogins
from borealis_manage.console.server import Console

from tests.console import Browser, read_text, serving
from tests.prometheus import scraping

from ..cluster.incidents import USER, Incident, running_application

pytestmark = pytest.mark.tour


def test_a_blocking_session(tour, shop, tmp_path):
    shop.patch({"monitoring": {"intervalSeconds": 1, "thresholds": {"lockWait": "2s"}}})
    with scraping(shop, tmp_path, delay="2s") as prometheus, running_application(shop) as application:
        application.connect("create table locked (id int primary key)", "insert into locked values (1)")
        _, blocker = application.connect("begin", "update locked set id = 2")
        waiting, _ = application.start("update locked set id = 3")
        incident = Incident(shop, prometheus, "BorealisSessionsBlocked")
        incident.diagnose("SessionsBlocked", f"behind session {blocker} (user {USER}, database app")
        assert "update locked set id = ?" in [each["name"] for each in tour.show("top", "shop")["statements"]]
        assert incident.suggests("--terminate", ID=blocker)
        incident.run("--terminate", ID=blocker)
        waiting.result(60)
        incident.await_end()
    shop.patch({"monitoring": None})


def test_console_and_report(tour, shop, tmp_path):
    writer = shop.status()["writer"].rpartition("-")[0]
    logins = OwnLogins(shop.client())
    with serving(lambda origin: Console(logins, [origin])) as origin, Browser(origin, logins.base) as browser:
        browser.get(origin + logins.invite(), allow_redirects=False)
        assert writer.removeprefix("shop-") in read_text(browser.open("/namespaces/default/clusters/shop"))
    shop.borealis("report", "shop", f"--file={tmp_path / 'report.tgz'}")
    with tarfile.open(tmp_path / "report.tgz") as archive:
        text = "".join(archive.extractfile(each).read().decode() for each in archive)
    assert writer in text
    assert urlsplit(shop.uri()).password not in text


def test_stop_and_start_keep_the_load_history(tour, shop):
    sleep = "sleep" if tour.is_mysql else "pg_sleep"

    def run_and_measure():
        """Return the lower of the two instances' loads in the history."""
        for reader in (False, True):
            shop.ask(f"select {sleep}(3)", reader=reader)
        return min(measure("--instance=writer"), measure("--instance=reader"))

    def measure(*options):
        found = tour.show("top", "shop", "--since=3h", *options)
        assert sum(each["load"] for each in found["users"]) == pytest.approx(found["load"] or 0, rel=0.05, abs=0.002)
        return sum(each["load"] for each in found["statements"] if each["name"] == f"select {sleep}(...)")

    shop.until(run_and_measure, "the statement is not sampled")
    shop.borealis("stop", "shop")
    assert shop.names("pods") == []
    shop.borealis("start", "shop")
    assert measure() > 0
    tour.await_commit()
    tour.shop.await_backup()
