"""What the pages show of statuses that the tests write."""

import base64
import html
import re
import time
from datetime import UTC, datetime

import pytest
from borealis_engine.contract.insights import CHUNK_S, Figure, HistoryChunk, HistoryPage, WriterChange
from borealis_engine.contract.load import Load, LoadReport
from borealis_engine.contract.statistics import DatabaseSize, StatisticsReport
from borealis_manage.console.charts import draw_lines, draw_stack
from borealis_manage.operations import logs, pods
from borealis_manage.operations.insights.figures import FIGURES
from borealis_manage.operations.status.assembly import assemble
from borealis_manage.operations.status.overview import CacheSummary, Overview

from tests.console import list_paths, read_text

pytestmark = pytest.mark.slow
MARKUP = "<img src=x onerror=alert(1)>"
SINCE = "2026-03-01T12:00:00Z"


def complain(home, name, kind, message):
    said = {"type": kind, "status": "False", "reason": "NoWriter", "message": message, "lastTransitionTime": SINCE}
    home.report("DBCluster", name, status="failing-over", epoch=2, conditions=[said])


@pytest.mark.parametrize("engine", ["postgresql", "mysql"])
def test_every_page_is_shown_before_an_operator_has_acted(browser, home, engine):
    home.put("DBCluster", "new", engine=engine)
    for path, _ in list_paths(home.name, "new"):
        page = browser.open(path)
        assert (page.status_code < 500, "</html>" in page.text) == (True, True), path


def test_the_overview_of_a_primary_has_the_lag_of_each_region_that_answers(browser, home, shop):
    peers = [{"region": "us", "state": "following"}, {"region": "asia", "state": "unreachable"}]
    lags = [{"region": each["region"], "lagSeconds": 42} for each in peers]
    place = {"region": "eu", "role": "primary", "primary": "eu", "peers": peers}
    home.report("DBCluster", "shop", replication={"peers": lags}, **{"global": place})
    page = browser.open(shop).text
    assert "<td>following</td><td>42 s</td>" in page
    assert "<td>unreachable</td><td></td>" in page


def test_the_overview_names_the_pods_of_an_earlier_release(browser, home, shop):
    message = "all pods can communicate with each other; these run an earlier release: shop-storage-0"
    said = {"type": "PodsCompatible", "status": "True", "reason": "EarlierRelease", "message": message}
    upgrade = {"action": "upgrade", "state": "available", "description": "engine image e:2", "pods": ["shop-storage-0"]}
    home.report("DBCluster", "shop", conditions=[said | {"lastTransitionTime": SINCE}], pendingMaintenance=[upgrade])
    page = browser.open(shop).text
    assert "<dt>Earlier release</dt><dd>storage-0" in page
    assert "borealis maintenance apply shop" in page


def test_the_overview_has_the_cache_of_each_instance(browser, shop, monkeypatch):
    cache = CacheSummary(
        size_bytes=2 << 30, used_bytes=1 << 30, hit_ratio=0.975, spilled_bytes=3 << 30, spill_limit_bytes=8 << 30
    )
    monkeypatch.setattr(Overview, "caches", (("shop-instance-1", cache),))
    page = " ".join(browser.open(shop).text.split())
    assert "instance-1</th><td>1.0 GiB of 2.0 GiB</td> <td>97.5%</td> <td>3.0 GiB of 8.0 GiB</td>" in page


def test_the_list_has_the_worst_first_and_one_odd_cluster_spoils_only_its_row(browser, home, shop, monkeypatch):
    for name in ("wiki", "odd"):
        home.put("DBCluster", name)
    complain(home, "wiki", "Ready", "no instance is the writer")

    def fail_for_odd(seen):
        return assemble(seen) if seen.cluster["metadata"]["name"] != "odd" else seen.cluster["of a later release"]

    monkeypatch.setattr("borealis_manage.console.pages.clusters.assemble", fail_for_odd)
    page = browser.open("/", params={"namespace": home.name})
    assert re.findall(r"/clusters/(\w+)", page.text) == ["wiki", "odd", "shop"]
    assert "cannot read its status" in page.text
    found = browser.open("/", params={"search": f"{home.name} failing"})
    assert re.findall(r"/clusters/(\w+)", found.text) == ["wiki"]
    assert "Create the first one" in browser.open("/?namespace=empty").text


def test_markup_stays_text(browser, home, shop, monkeypatch):
    complain(home, "shop", "Ready", f"`{MARKUP}` {MARKUP}")
    home.put("DatabaseRole", "web", clusterName="shop")
    home.report(
        "DatabaseRole",
        "web",
        conditions=[
            {"type": "Ready", "status": "False", "reason": "No", "message": MARKUP, "lastTransitionTime": SINCE}
        ],
    )
    labels = {pods.COMPONENT: "instance", pods.INSTANCE: "shop-instance-1"}
    pod = {
        "metadata": {"name": "shop-instance-1-abcde", "labels": labels},
        "spec": {"containers": [{"name": "instance"}]},
    }
    report = LoadReport(recent=Load(total=1, statements={MARKUP: 1}), history=({MARKUP: 1.0},))
    line = logs.LogLine(source="shop-instance-1", time=datetime.now(UTC), text=MARKUP, entry=None)
    monkeypatch.setattr(pods, "list_pods", lambda *_: [pod])
    monkeypatch.setattr(pods, "read_probe", lambda _, __, path, *___: [report.to_json()] * (path != "/metrics"))
    monkeypatch.setattr(logs, "read_logs", lambda *_: [line])
    monkeypatch.setattr(pods, "pod_path", lambda _: "")
    typed = f"{shop}/actions/clone?name=%22%3E{MARKUP}"
    for path in (f"/?namespace={home.name}", shop, f"{shop}/databases", f"{shop}/performance", f"{shop}/logs", typed):
        text = browser.open(path).text
        assert ("&lt;img src=x" in text, "<img src=x" in text) == (True, False), path


def test_the_password_is_shown_only_on_request(browser, home, shop):
    data = {"password": base64.b64encode(b"opensesame").decode()}
    home.client.apply(
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "shop-master"}, "data": data}, home.name
    )
    page = browser.open(f"{shop}/connect?endpoint=readers")
    assert f"psql -h shop-ro.{home.name}.svc -p 5432 -U borealis" in page.text
    assert ("opensesame" in page.text, browser.send_form(f"{shop}/connect").text.count("opensesame")) == (False, 1)


def test_the_time_line_has_ranges_and_marks(browser, home, shop):
    home.put("DBCluster", "shop", backtrackWindow=2)
    change = {"from": "16", "to": "17", "time": SINCE}
    home.report("DBCluster", "shop", volume={"earliestRestorableTime": SINCE}, lastVersionChange=change)
    home.put("Snapshot", "before", {"status": "available", "time": SINCE}, clusterName="shop")
    page = browser.open(f"{shop}/time-travel")
    assert "Backtrack: from 2026-03-01 12:00:00 UTC" in page.text
    assert ("Upgrade from version 16 to 17" in read_text(page), "backtrack?snapshot=before" in page.text) == (
        True,
        True,
    )


def answer_as_writer(monkeypatch, answer):
    labels = {pods.COMPONENT: "instance", pods.INSTANCE: "shop-instance-1", pods.ROLE: "writer"}
    monkeypatch.setattr(pods, "list_pods", lambda *_: [{"metadata": {"name": "pod", "labels": labels}}])
    monkeypatch.setattr(pods, "read_probe", lambda *_: [answer.to_json()])


def test_databases_are_listed_whether_they_exist_or_are_declared(browser, home, shop, monkeypatch):
    for name in ("wiki", "later"):
        home.put("Database", name, clusterName="shop")
    assert re.search("Only declared databases.* wiki unknown", read_text(browser.open(f"{shop}/databases")))
    sizes = (DatabaseSize(name="app", size=3 << 30), DatabaseSize(name="wiki", size=1 << 20))
    answer_as_writer(monkeypatch, StatisticsReport(databases=sizes, more_databases=7))
    text = read_text(browser.open(f"{shop}/databases"))
    assert re.search("7 smaller .* app 3.0 GiB none wiki 1.0 MiB ▲ .* later unknown ▲", text), text


def test_the_first_view_has_the_history_and_a_column_leads_to_its_period(browser, shop, monkeypatch):
    start = int(time.time()) // CHUNK_S * CHUNK_S - 2 * CHUNK_S
    chunk = HistoryChunk(
        pod="shop-instance-1-abcde",
        start=start,
        figures={figure: [1] * 60 for figure in Figure},
        rankings={
            "waits": {MARKUP: [1] * 60},
            "statements": {"early": [1] * 30 + [0] * 30, "tardy": [0] * 30 + [1] * 30},
        },
        promotions=(WriterChange(time=start + 800, epoch=2),),
    )
    answer_as_writer(monkeypatch, HistoryPage(chunks={f"{start}-1-1": base64.b64encode(chunk.pack()).decode()}))
    page = browser.open(f"{shop}/performance").text
    assert (page.count('class="change"'), "No sample" in page, MARKUP in page) == (len(FIGURES) + 1, False, False)
    assert "The history of this period begins at" in page
    closer = browser.open(f"{shop}/performance" + html.unescape(re.search('data-link="([^"]*)"', page)[1])).text
    assert ("tardy" in page, "early" in closer, "tardy" in closer, "became" in closer) == (True, True, False, False)
    for until, note in (("noon", "is not a time"), ("-3d", "the last 24 hours")):
        assert re.search(f"{note}.* tardy", read_text(browser.open(f"{shop}/performance?until={until}")))


def test_a_line_is_broken_where_samples_are_missing_and_a_stack_adds_up():
    line = draw_lines(FIGURES[Figure.CONNECTIONS], {"a": {}, "b": {2: 0, 4: 15, 8: 5}}, (0, 100), 2)
    assert (line.paths, line.ticks) == ([(2, "M1.00 100.00h0L3.00 25.00M7.00 75.00h0")], ["20", "10", "0"])
    [column] = draw_stack("", {10: {str(wait): 1.0 for wait in range(8)}}, (0, 10), 5).columns
    assert (column.parts[-1], sum(height for *_, height in column.parts)) == ((6, 0, 37.5), 100)
