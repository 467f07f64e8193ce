"""The gateway's pod, and the features that a cluster keeps without a writer."""

import pytest
from borealis_engine.contract.regions import RelayState
from borealis_operator.plan.lifecycle.departure import NOTICE_S
from borealis_operator.plan.regions.gateway import SILENT_S
from borealis_operator.render.objects import rfc3339

from ..cluster.test_final_backup import handle, metadata
from ..cluster.test_snapshots import declare, said
from ..maintenance.upgraded import NEW, OLD, WINDOW, ask_to_apply, images, is_asked, upgrade_chart
from ..pods.placed import deleted
from ..pods.test_architecture import equip
from ..stage import KEY, Stage, change, make_stage, volume_of
from .linked import BACKUP, Linked, ask, gateway_uid, gateways, is_idle, judged, peer


async def test_a_silent_gateway_is_replaced_unless_the_operator_hears_nobody(us: Stage) -> None:
    uid = gateway_uid(us)
    for each in us.world.statuses:
        us.world.unplug(each, silent_for=SILENT_S + 1)
    await us.settle()
    assert gateway_uid(us) == uid
    us.world.unplugged = {uid: SILENT_S + 1}
    await us.settle()
    assert (gateway_uid(us) != uid, judged(us, "GlobalReplication")) == (True, ("True", "Following"))


@pytest.mark.parametrize("kind", ["Pod", "Secret", "Service"])
async def test_lost_labels_are_put_back(eu: Stage, kind: str) -> None:
    (name,) = (name for name in eu.named(kind) if "gateway" in name)
    labels = eu.kube.objects[kind, KEY.namespace, name]["metadata"].pop("labels")
    await eu.settle()
    assert [each for each in eu.named(kind) if "gateway" in each] == [name]
    assert eu.kube.objects[kind, KEY.namespace, name]["metadata"]["labels"] == labels


async def test_a_lost_certificate_is_made_anew_and_the_pod_takes_it(eu: Stage) -> None:
    certificate = eu.status["global"]["certificate"]
    uid = gateway_uid(eu)
    eu.pod(gateways(eu)[0])["metadata"]["creationTimestamp"] = "2025-01-01T00:00:00Z"
    eu.kube.remove("Secret", KEY.namespace, "orders-gateway")
    await eu.settle()
    assert (eu.status["global"]["certificate"] != certificate, gateway_uid(eu) != uid) == (True, True)


async def test_a_peer_counts_as_heard_only_at_the_address_of_the_spec(us: Stage) -> None:
    ask(us, peers=[peer("eu") | {"address": "moved.example.com:7403"}])
    await us.reconciler.once(KEY)
    assert us.status["global"]["peers"][0]["state"] == "unreachable"
    await us.settle()
    assert us.status["global"]["peers"] == [{"region": "eu", "state": "primary"}]


async def test_the_address_is_that_of_the_load_balancer(eu: Stage) -> None:
    ask(eu, gateway={"type": "LoadBalancer"})
    await eu.settle()
    assert "address" not in eu.status["global"]
    service = eu.kube.objects["Service", KEY.namespace, "orders-gateway"]
    service["status"] = {"loadBalancer": {"ingress": [{"ip": "fd00::7"}]}}
    await eu.settle()
    assert (eu.status["global"]["address"], len(service["spec"]["ports"])) == ("[fd00::7]:7403", 1)


@pytest.mark.long
async def test_a_secondary_is_upgraded_in_its_window_storage_nodes_first(us: Stage) -> None:
    change(us, autoMinorVersionUpgrade=True, preferredMaintenanceWindow=WINDOW)
    upgrade_chart(us)
    await us.settle()
    assert images(us) == {OLD}
    ask_to_apply(us)
    await us.settle(80)
    assert (images(us), us.status["engineImage"], is_asked(us), us.world.asked) == ({NEW}, NEW, False, [])
    assert ["storage" in name for name in deleted(us)] == [True] * 6 + [False] * 4


async def test_a_secondary_takes_its_snapshot_stops_and_starts(us: Stage) -> None:
    declare(us)
    change(us, stopped=True)
    await us.settle()
    assert (us.status["status"], us.named("Pod"), said(us)["status"]) == ("stopped", [], "available")
    assert await is_idle(us)
    change(us, stopped=False)
    await us.settle()
    assert (us.status["status"], judged(us, "GlobalReplication")[1], us.world.asked) == ("available", "Following", [])


@pytest.mark.long
async def test_a_secondary_that_has_never_heard_its_primary_stops_and_starts(eu: Stage) -> None:
    both = Linked(eu, make_stage(), cut=True)
    both.us.declare({"backup": BACKUP, "global": {"region": "us", "primary": "eu", "peers": [peer("eu")]}})
    await both.settle()
    change(both.us, stopped=True)
    await both.settle()
    assert (both.us.status["status"], both.us.named("Pod")) == ("stopped", [])
    change(both.us, stopped=False)
    both.cut = False
    await both.settle()
    assert (both.us.status["status"], judged(both.us, "GlobalReplication")[1]) == ("available", "Following")


async def test_a_secondary_replaces_a_member(us: Stage) -> None:
    for kind in ("PersistentVolumeClaim", "Pod"):
        us.kube.remove(kind, KEY.namespace, "orders-storage-2")
    await us.settle()
    assert "orders-storage-6" in [member.name for member in volume_of(us).members]
    assert (us.status["storage"], judged(us, "GlobalReplication")[1]) == ("6/6", "Following")


async def test_a_secondary_keeps_its_architecture(us: Stage) -> None:
    equip(us, "arm64")
    us.now += 60
    await us.settle()
    assert us.status["architecture"] == "arm64"


async def test_the_deletion_of_a_secondary_without_a_database_waits_for_no_backup(us: Stage) -> None:
    us.world.gateway.divergence = RelayState.OUTDATED
    us.world.gateway.seeds = False
    change(us, backup=BACKUP)
    await us.settle()
    metadata(us)["deletionTimestamp"] = rfc3339(us.now)
    assert (await handle(us), judged(us, "ReplicationIncomplete")[1]) == (False, "NotifyingPeers")
    us.now += NOTICE_S
    assert await handle(us)
    assert us.named("Pod") + us.named("PersistentVolumeClaim") == []
