"""The view of `borealis status` says what is wrong once, and fits its width whatever the cluster is like."""

from dataclasses import replace

import pytest
from borealis_manage.cli.status_view import Canvas, draw, draw_list, render
from borealis_manage.operations.status.assembly import assemble
from borealis_manage.operations.status.overview import Health

pytestmark = pytest.mark.slow

UNICODE = Canvas(ascii=False)
LONG = "a-name-of-forty-characters-as-the-crd-all"


def view(shop, canvas=UNICODE):
    return render(draw(assemble(shop.observation()), canvas), canvas).plain


def words(shop):
    return " ".join(view(shop).split())


def test_a_healthy_cluster(shop):
    expected = """\
● shop is available                          PostgreSQL 17 in namespace default

╭─────────────────────────┬─────────────────────────┬─────────────────────────╮
│ zone-a                  │ zone-b                  │ zone-c                  │
├─────────────────────────┼─────────────────────────┼─────────────────────────┤
│ ● instance-1     WRITER │ ● instance-2   lag 8 ms │ ● instance-3  lag 12 ms │
├─────────────────────────┼─────────────────────────┼─────────────────────────┤
│ ● storage-0     current │ ● storage-1     current │ ● storage-2     current │
│ ● storage-3     current │ ● storage-4     current │ ● storage-5     current │
╰─────────────────────────┴─────────────────────────┴─────────────────────────╯
  Quorum     ●●●●●● 6 of 6 copies (commits need 4: a whole zone may fail)
  Writer     shop.default.svc:5432 (epoch 2)
  Readers    shop-ro.default.svc:5432 (2 of 2 ready)
  Volume     34.1 GiB (fullest disk 41%, durable LSN 0/40000000)
  Backtrack  2026-02-28T12:00:00Z to now (keeps 1 day)
  Backup     2026-02-22T12:00:00Z to 2026-03-01T11:59:55Z (keeps 7 days)
             s3://backups/shop"""
    assert view(shop) == expected


def test_the_writers_cache_is_shown_and_that_of_a_reader_if_it_is_notable(shop):
    for number, (hit_ratio, spilled) in enumerate(((0.97, 3 << 30), (0.99, 0), (0.5, 0)), 1):
        figures = {"cache_size_bytes": 400 << 20, "cache_used_bytes": 390 << 20}
        figures |= {"cache_hit_ratio": hit_ratio, "spilled_bytes": spilled}
        shop.gauges[f"shop-instance-{number}-abcde"] |= {f"borealis_instance_{k}": v for k, v in figures.items()}
    expected = """
  Cache      390 MiB of 400 MiB (instance-1, 97% hits, 3.0 GiB spilled)
             390 MiB of 400 MiB (instance-3, 50% hits)
  Backtrack"""
    assert expected in view(shop)
    assert assemble(shop.observation()).to_object()["zones"][1]["instances"][0]["cache"]["hitRatio"] == 0.99


def test_a_stopped_cluster_has_no_fault_but_a_lost_disk(shop):
    shop.status |= {"status": "stopped", "writer": "", "readers": 0, "storage": "0/6"}
    shop.condition("Ready", "Stopped", "spec.stopped is true")
    shop.objects["pods"].clear()
    shop.gauges.clear()
    for node in shop.status["storageNodes"]:
        node["state"] = "stopped"
    for instance in shop.objects["dbinstances"]:
        instance["status"] |= {"status": "stopped", "role": "stopped", "pod": ""}
    overview = assemble(shop.observation())
    assert (overview.health, overview.findings) == (Health.OK, ())
    assert "shop is stopped" in words(shop)
    assert "`borealis start shop` starts it" in words(shop)
    shop.status["storageNodes"][2]["message"] = "has lost its claim"
    assert [each.subject for each in assemble(shop.observation()).findings] == ["storage-2"]


def test_restarts_that_wait_for_the_window_are_no_warning(shop):
    shop.spec["preferredMaintenanceWindow"] = "sun:03:00-sun:04:00"
    entry = {"description": "engine image e:2", "state": "scheduled", "applyTime": "2026-03-08T03:00:00Z"}
    shop.status["pendingMaintenance"] = [entry]
    shop.condition("StorageUpToDate", "Scheduled", "waits for the maintenance window")
    assert assemble(shop.observation()).health is Health.OK
    assert words(shop).endswith("Window sun:03:00-sun:04:00 (UTC) Pending engine image e:2 (at 2026-03-08T03:00:00Z)")


def test_a_scheduled_deletion_is_a_warning(shop):
    message = "the cluster is deleted with its data at 2026-03-01T13:00:00Z"
    shop.status["conditions"].append({"type": "DeletionScheduled", "status": "True", "message": message})
    assert assemble(shop.observation()).health is Health.WARNING
    assert message in words(shop)


def test_custom_endpoints_and_lagging_readers_are_shown(shop):
    shop.status["laggingReaders"] = [{"pod": "shop-instance-2-abcde"}]
    shop.status["customEndpoints"] = [
        {"name": name, "endpoint": f"shop-custom-{name}.default.svc", "members": members}
        for name, members in (("a", ["shop-instance-2", "mine"]), ("b", []))
    ]
    assert "(2 of 2 ready, 1 left out for lag) Custom shop-custom-a.default.svc:5432 (instance-2, mine)" in words(shop)
    assert "Custom shop-custom-b.default.svc:5432 (no member serves)" in words(shop)
    shop.status["laggingReaders"].append({"pod": "shop-instance-3-abcde"})
    assert "2 left out for lag, leads to the writer" in words(shop)


def test_the_proxy_of_a_paused_cluster_is_not_shown_as_failed(shop):
    shop.status |= {"status": "paused", "proxyEndpoint": "shop-proxy.default.svc"}
    assert "Proxy shop-proxy.default.svc:5432 (a connection resumes the cluster)" in words(shop)


def test_the_proxy_is_shown_with_its_state(shop):
    shop.status["proxyEndpoint"] = "shop-proxy.default.svc"
    assert "Proxy shop-proxy.default.svc:5432 (not ready)" in words(shop)
    shop.status["conditions"].append({"type": "ProxyReady", "status": "True", "reason": "Ready", "message": ""})
    assert "Proxy shop-proxy.default.svc:5432 (ready)" in words(shop)


def test_an_encrypted_cluster_shows_its_key_and_says_when_that_stops_it(shop):
    shop.spec["kmsKeyId"] = "vault://transit/shop"
    shop.status |= {"encryption": {"keyVersion": "v2"}, "status": "inaccessible-encryption-credentials-recoverable"}
    assert "Encrypted vault://transit/shop (version v2)" in words(shop)
    assert "shop is stopped until its key is back" in words(shop)


def test_a_zone_that_is_down_is_one_finding_also_in_ascii(shop):
    shop.lose("zone-b")
    expected = """\
! shop is available, but zone-b is down      PostgreSQL 17 in namespace default

+-------------------------+-------------------------+-------------------------+
| zone-a                  | zone-b             DOWN | zone-c                  |
+-------------------------+-------------------------+-------------------------+
| + instance-1     WRITER | x instance-2  no answer | + instance-3  lag 12 ms |
+-------------------------+-------------------------+-------------------------+
| + storage-0     current | x storage-1   no answer | + storage-2     current |
| + storage-3     current | x storage-4   no answer | + storage-5     current |
+-------------------------+-------------------------+-------------------------+
  Quorum     ####.. 4 of 6 copies (commits need 4: no more may fail)
  Writer     shop.default.svc:5432 (epoch 2)
  Readers    shop-ro.default.svc:5432 (1 of 2 ready)
  Volume     34.1 GiB (fullest disk 41%, durable LSN 0/40000000)
  Backtrack  2026-02-28T12:00:00Z to now (keeps 1 day)
  Backup     2026-02-22T12:00:00Z to 2026-03-01T11:59:55Z (keeps 7 days)
             s3://backups/shop

x zone-b is down  for 40 s
  storage-1, storage-4 and instance-2 do not answer; the other zones have a
  quorum
> bring its Kubernetes nodes back, and the copies catch up automatically:
  kubectl get nodes node-1 node-4"""
    assert view(shop, Canvas()) == expected


def lose_quorum(shop):
    shop.lose(shop.status["storageNodes"][1]["zone"])
    shop.status["storageNodes"][0].update(state="failed", message="is failed (fsync: EIO)")
    shop.status["status"] = "failing-over"
    for kind in ("Ready", "WriterAvailable"):
        shop.condition(kind, "NoWriter", "no instance is the writer")


def replace_a_member(shop):
    old = shop.status["storageNodes"][0]
    old.update(state="disk-lost", message=f"has an empty disk; {shop.name}-storage-12 takes its place")
    shop.add_node(12, old["zone"], state="catching-up", message=f"takes the place of {old['name']}")
    shop.gauges[f"{shop.name}-storage-12"]["borealis_storage_flush_lsn"] -= 300 << 20
    shop.condition("StorageHealthy", "Degraded", "5 of 6 storage nodes are current: a long list")
    shop.condition("StorageReplacement", "Joining", f"{shop.name}-storage-12 takes the place of {old['name']}", "True")


def add_page_nodes(shop):
    for number in range(6, 42):
        shop.add_node(number, shop.status["storageNodes"][number % 3]["zone"], pagesOnly=True, state="empty")
    shop.status["storageNodes"][7].update(state="not-responding", message="does not answer")


def create(shop):
    shop.status.update(status="creating", epoch=0, writer="", readers=0)
    shop.gauges.clear()
    for node in shop.status["storageNodes"]:
        node.update(state="not-responding", message="has not been heard yet")
    for instance in shop.objects["dbinstances"]:
        del instance["status"]
    shop.condition("Ready", "NoWriter", "waiting for the volume")
    shop.condition("ParametersApplied", "Pending", "no instance runs")


def delete(shop):
    shop.cluster["metadata"]["deletionTimestamp"] = "2026-03-01T11:00:00Z"
    shop.objects["dbinstances"].clear()
    shop.condition("Ready", "Deleting", "the cluster is being deleted, and its instances are stopped for good")
    shop.condition("WriterAvailable", "NoWriter", "no instance is the writer")
    shop.condition("SnapshotsExist", "SnapshotsExist", "Snapshot monday holds the volume: delete it", "True")


def forget_status(shop):
    del shop.cluster["status"]
    shop.objects = {plural: [] for plural in shop.objects}


def downgrade(shop):
    members = [{key: node[key] for key in ("name", "zone", "state")} for node in shop.status["storageNodes"]]
    shop.cluster["status"] = {"status": "available", "epoch": 2, "storage": "6/6", "members": members}
    shop.cluster["spec"] = {}
    for instance in shop.objects["dbinstances"]:
        del instance["status"]["zone"]


def write_odd_words(shop):
    shop.condition("BackupReady", "BackupFailed", "[red]\x1b[2J 数据库 :smile:\n" + "x" * 200)


TROUBLES = [lose_quorum, replace_a_member, add_page_nodes, create, delete, forget_status, downgrade, write_odd_words]


@pytest.mark.parametrize("trouble", TROUBLES)
@pytest.mark.parametrize("zones", [1, 3, 4])
def test_it_fits_with_long_names_and_fifteen_readers(make_shop, trouble, zones):
    names = [f"{LONG}-europe-west4-{letter}" for letter in "abcd"[:zones]]
    shop = make_shop(LONG, namespace="n" * 63, zones=names, readers=15)
    trouble(shop)
    overview = assemble(shop.observation())
    for canvas in (UNICODE, Canvas(), replace(UNICODE, width=40)):
        for drawn in (draw(overview, canvas), draw_list([overview], canvas, namespaces=True)):
            lines = render(drawn, canvas).split()
            assert max(line.cell_len for line in lines) <= canvas.width
            assert all(line.plain.isprintable() and (line.plain.isascii() or not canvas.ascii) for line in lines)
    shown = view(shop)
    for zone in overview.zones:
        assert zone.name[-6:] in shown
        assert all(f"{each.name.removeprefix(f'{LONG}-')} " in shown for each in (*zone.instances, *zone.copies))


def test_a_lost_quorum_comes_first_and_the_missing_writer_is_said_once(shop):
    lose_quorum(shop)
    overview = assemble(shop.observation())
    assert overview.health is Health.FAILED
    assert [each.subject for each in overview.findings] == ["Quorum", "zone-b is down", "storage-0", "Ready"]
    assert "●●●○○○ 3 of 6 copies (commits need 4: they wait)" in words(shop)
    assert "borealis logs shop storage-0" in words(shop)


def test_a_joining_copy_shows_its_lag_and_does_not_count(shop):
    replace_a_member(shop)
    assert "300 MiB behind" in words(shop)
    shop.status["storageNodes"][-1]["state"] = "current"
    assert "storage-12 joining" in words(shop)
    assert "5 of 6 copies (commits need 4: 1 more may fail)" in words(shop)


def test_page_nodes_that_are_well_are_counted_and_the_others_named(shop):
    add_page_nodes(shop)
    assert "● 12 page nodes │ ● 11 page nodes │ ● 12 page nodes" in words(shop)
    assert "✗ storage-7 no answer" in words(shop)
    assert "6 of 6 copies" in words(shop)


def test_a_new_cluster_is_no_failure(shop):
    create(shop)
    overview = assemble(shop.observation())
    assert (overview.health, [each.message for each in overview.findings]) == ("warning", ["waiting for the volume"])
    assert [(zone.name, zone.down) for zone in overview.zones][-2:] == [("zone-c", False), ("", False)]


def test_a_deletion_says_what_it_waits_for(shop):
    delete(shop)
    assert "▲ shop is being deleted" in words(shop)
    assert "no instance is the writer" not in words(shop)
    assert "Snapshot monday holds the volume" in words(shop)


def test_the_status_of_the_first_release_shows_zones_and_quorum(shop):
    downgrade(shop)
    overview = assemble(shop.observation())
    assert (overview.health, overview.quorum.current) == ("ok", 6)
    assert [(len(zone.instances), len(zone.copies)) for zone in overview.zones] == [(1, 2)] * 3


def test_stand_ins_promise_no_zone(shop):
    shop.condition("ThreeZones", "StandIns", "Kubernetes nodes stand in for zones")
    assert "2 more may fail" in words(shop)


def test_a_status_that_has_outlived_its_operator_is_not_believed(make_shop):
    shop = make_shop(namespace="prod")
    ready = shop.objects["pods"][0]["status"]["conditions"][0]
    ready.update(status="False", lastTransitionTime="2026-03-01T11:00:00Z")
    assert assemble(shop.observation()).health is Health.OK, "the pod answers, so only its kubelet is in trouble"
    del shop.gauges["shop-storage-0"]
    assert "✗ storage-0 not-ready" in words(shop)
    assert "5 of 6 copies" in words(shop)
    assert "borealis logs shop operator -n prod" in words(shop)


def test_long_work_is_shown_with_its_estimate(shop):
    repair = {"work": "repair", "pod": "shop-storage-3", "step": "fetching pages", "percent": 40}
    shop.status["progress"] = [{**repair, "remainingSeconds": 7500, "advancing": True}]
    assert "Progress repair: fetching pages (storage-3, 40%, about 2 h 5 min left)" in words(shop)
    shop.status["progress"] = [repair]
    assert "(storage-3, 40%, no recent progress)" in words(shop)
