"""The operator reports replication slots, and has the volume keep its log for outside consumers."""

from dataclasses import replace

from borealis_engine.contract.consumers import REPORTED_S, Consumers, SlotStatus
from borealis_engine.contract.status import InstanceStatus, Role
from borealis_operator.observe.link import essence
from borealis_operator.plan.retention.notice import NOTICE_S
from borealis_operator.plan.storage.consumers import STEP

from ..schemas import admit
from ..stage import KEY, change, told, volume_of

SLOT = SlotStatus(name="cdc", database="app", active=True, lag=10, retained=20, limit=100)


async def report(stage, part, **consumers):
    """Change what the pods whose names contain `part` say of their consumers."""
    for pod in (stage.pod(name) for name in stage.named("Pod") if part in name):
        uid = pod["metadata"]["uid"]
        stage.world.statuses[uid] = replace(stage.world.statuses[uid], consumers=Consumers(**consumers))
    await stage.settle()


async def test_slots_are_listed_and_a_warning_comes_before_the_loss(running):
    async def judge(slot):
        await report(running, running.status["writer"], slots=(slot,))
        return told(running)["SlotsHealthy"]

    assert "SlotsHealthy" not in told(running)
    assert (await judge(SLOT))["status"] == "True"
    [listed] = running.status["replicationSlots"]
    assert (listed["name"], listed["state"], listed["lagBytes"]) == ("cdc", "active", 10)
    cluster = running.kube.objects["DBCluster", KEY.namespace, KEY.name]
    assert admit({"apiVersion": "borealis.dev/v1alpha1", **cluster}) == []

    assert (await judge(replace(SLOT, retained=76)))["reason"] == "SlotNearLimit"
    assert "SlotNearLimit" in running.events()
    assert "cdc (wal2json); list it" in (await judge(replace(SLOT, plugin="wal2json", lacks_plugin=True)))["message"]
    assert "cdc is invalidated: a backtrack" in (await judge(replace(SLOT, invalidated="a backtrack")))["message"]
    assert (await judge(replace(SLOT, dropped="it kept too much")))["reason"] == "SlotLost"
    assert told(running)["Ready"]["status"] == "True"


async def test_a_dropped_slot_is_reported_for_an_hour_also_by_the_next_writer(running):
    await report(running, running.status["writer"], slots=(SlotStatus(name="cdc", dropped="it kept too much"),))
    running.world.die(running.writer_pod()["metadata"]["uid"])
    await running.settle()
    await report(running, running.status["writer"])
    assert "cdc was dropped: it kept too much" in told(running)["SlotsHealthy"]["message"]
    running.now += REPORTED_S
    await running.settle()
    assert "SlotsHealthy" not in told(running)
    assert not running.status.get("replicationSlots")


def test_the_risk_of_a_slot_calls_for_a_pass_and_its_lag_does_not():
    def read(**changes):
        consumers = Consumers(slots=(replace(SLOT, **changes),))
        return essence(InstanceStatus(name="i", role=Role.WRITER, consumers=consumers))

    assert read() == read(lag=11, retained=21) != read(retained=76)


async def test_the_volume_keeps_the_binlog_that_any_server_offers(stage):
    stage.declare({"engine": "mysql", "readers": 1, "binlogRetention": 2, "backup": {"url": "s3://b"}})
    await stage.settle()
    assert volume_of(stage).binlog_retention == 7200
    await report(stage, "-instance-", needed_lsn=3 * STEP + 5)
    await report(stage, "-instance-", needed_lsn=9 * STEP)
    assert volume_of(stage).consumed_from == 3 * STEP  # the next instance begins with the materializer's image
    await report(stage, "-materializer", needed_lsn=5 * STEP)
    assert volume_of(stage).consumed_from == 5 * STEP
    change(stage, binlogRetention=0)
    await stage.settle()
    stage.now += NOTICE_S
    await stage.settle()
    assert (volume_of(stage).binlog_retention, volume_of(stage).consumed_from) == (0, 0)


async def test_postgresql_has_no_binlog_retention(running):
    change(running, binlogRetention=2)
    await running.settle()
    assert "spec.binlogRetention: PostgreSQL has no binlog" in told(running)["Reconciled"]["message"]
