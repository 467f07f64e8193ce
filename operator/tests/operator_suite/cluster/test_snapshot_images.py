"""A Snapshot trades its pin for a page image of its own, and is never without both."""

from dataclasses import replace
from typing import Any

import pytest
from borealis_engine.contract.status import SNAPSHOT_IMAGING, BacktrackStage
from borealis_engine.contract.versions import Level
from borealis_engine.contract.volume import LentImage
from borealis_operator.plan.storage import snapshot_images

from ..reconcile.test_adoption import elect, restore, start_disks
from ..stage import KEY, Stage, change, report_storage, volume_of
from .test_backtracks import answer, ask, outcome
from .test_pins import declare, image, said
from .test_snapshots import commit
from .test_source import put
from .test_stored_snapshots import BACKUP, store

pytestmark = pytest.mark.long

LSN = 0x5000000
IMAGE = "image-at-5000000"
NODE = "orders-storage-4"


@pytest.fixture
async def taken(running: Stage) -> Stage:
    return await take(running)


async def take(stage: Stage) -> Stage:
    commit(stage, LSN)
    declare(stage, "one")
    await stage.settle()
    return stage


async def pass_it(stage: Stage) -> None:
    report_storage(stage, images=(image(LSN + 1),))
    await stage.settle()


def report(stage: Stage, pod: str, **changes: Any) -> None:
    uid = stage.pod(pod)["metadata"]["uid"]
    stage.world.statuses[uid] = replace(stage.world.statuses[uid], **changes)


def is_pinned(stage: Stage) -> bool:
    return any(pin.name == "Snapshot/one" for pin in volume_of(stage).pins)


async def test_it_gets_an_image_once_it_retains_log_and_frees_that_when_it_is_deleted(taken: Stage) -> None:
    assert (is_pinned(taken), volume_of(taken).lent) == (True, set())
    await pass_it(taken)
    assert (is_pinned(taken), volume_of(taken).lent, volume_of(taken).snapshot_due) == (False, {IMAGE}, None)
    assert {"image": IMAGE, "logStart": "0/5000000", "logBytes": 0}.items() <= said(taken, "one").items()
    taken.kube.remove("Snapshot", KEY.namespace, "one")
    await taken.settle()
    assert not volume_of(taken).loans


@pytest.mark.parametrize(
    ("field", "bad", "good"),
    [("loans_missing", (IMAGE,), ()), ("pages_missing", 1, 0), ("protocol", Level.MAJOR_UPGRADE, Level.SAFEGUARDS)],
)
async def test_the_pin_stays_until_every_storage_node_confirms(taken: Stage, field: str, bad: Any, good: Any) -> None:
    report(taken, NODE, **{field: bad})
    await pass_it(taken)
    assert is_pinned(taken)
    report(taken, NODE, **{field: good})
    taken.restart_operator()
    await taken.settle()
    assert not is_pinned(taken)


async def test_no_image_is_made_beside_an_instance_of_the_last_release(taken: Stage) -> None:
    report(taken, taken.status["writer"], protocol=Level.MAJOR_UPGRADE)
    await pass_it(taken)
    assert (volume_of(taken).snapshot_due, volume_of(taken).loans) == (None, ())


async def test_an_image_that_all_nodes_have_lost_is_requested_again(taken: Stage) -> None:
    report(taken, NODE, loans_missing=(IMAGE,))
    await pass_it(taken)
    taken.world.images_snapshots = False
    report_storage(taken, loans_missing=(IMAGE,))
    await taken.settle()
    assert (is_pinned(taken), volume_of(taken).loans, volume_of(taken).snapshot_due.lsn) == (True, (), LSN)


async def test_no_loan_enlarges_a_configuration_that_is_near_its_limit(taken: Stage, monkeypatch) -> None:
    monkeypatch.setattr(snapshot_images, "LARGEST_CONFIG", 500)
    await pass_it(taken)
    assert (is_pinned(taken), volume_of(taken).loans) == (True, ())


async def test_the_backup_gets_it_first(taken: Stage) -> None:
    change(taken, backup=BACKUP)
    await pass_it(taken)
    assert is_pinned(taken)
    await store(taken)
    assert not is_pinned(taken)
    assert [pin.lsn for pin in volume_of(taken).backup_pins] == [LSN]


async def test_a_backtrack_keeps_the_pin_that_it_began_with_and_the_next_one_uses_the_image(taken: Stage) -> None:
    change(taken, backtrackWindow=1)
    await ask(taken, "first", snapshot="one")
    await pass_it(taken)
    assert is_pinned(taken)
    await answer(taken, BacktrackStage.DONE, epoch=9)
    await ask(taken, "second", snapshot="one")
    assert not is_pinned(taken)
    await answer(taken, BacktrackStage.DONE, epoch=10)
    assert [request.point for request in taken.world.backtracks] == ["0/5000000", f"image:{IMAGE}"]
    assert outcome(taken, "second") == ("completed", "the database is as it was at 0/5000000")


async def test_a_restore_keeps_the_pin_until_it_has_a_writer(taken: Stage) -> None:
    put(taken, "DBCluster", "copy", spec={"source": {"snapshot": "one"}})
    await pass_it(taken)
    assert is_pinned(taken)
    taken.kube.objects["DBCluster", KEY.namespace, "copy"]["status"] = {"epoch": 2}
    await taken.settle()
    assert not is_pinned(taken)


@pytest.mark.parametrize("fails", [False, True])
async def test_a_major_upgrade_waits_for_the_image_unless_that_fails(taken: Stage, fails: bool) -> None:
    taken.world.images_snapshots = False
    change(taken, engineVersion="18")
    await taken.settle()
    assert "waits until Snapshot one has a page image" in taken.status["upgrade"]["message"]
    taken.world.images_snapshots = not fails
    report(taken, taken.status["materializer"], faults={SNAPSHOT_IMAGING: "fails"} if fails else {})
    await taken.settle()
    await pass_it(taken)
    assert (taken.status["engineVersion"], is_pinned(taken), volume_of(taken).snapshot_due) == ("18", fails, None)


async def test_mysqls_materializer_gets_memory_for_a_second_server(stage: Stage) -> None:
    def read_limit() -> str:
        return stage.pod(stage.status["materializer"])["spec"]["containers"][0]["resources"]["limits"]["memory"]

    stage.declare({"engine": "mysql", "readers": 0, "instance": {"resources": {"memory": "1Gi"}}})
    await stage.settle()
    await take(stage)
    assert read_limit() == "1Gi"
    await pass_it(stage)
    assert (read_limit(), is_pinned(stage), stage.events().count("MaterializerReplaced")) == ("2Gi", False, 1)


async def test_restored_disks_from_before_the_image_keep_the_log(taken: Stage) -> None:
    await pass_it(taken)
    restore(taken)
    await start_disks(taken)
    report_storage(taken, loans_missing=(IMAGE,))
    await elect(taken)
    assert (is_pinned(taken), "image" in said(taken, "one"), volume_of(taken).loans) == (True, False, ())


async def test_restored_disks_from_after_the_objects_keep_the_image(taken: Stage) -> None:
    restore(taken)
    await start_disks(taken)
    loans = (LentImage(clone="the uid before the restore", image="later", lsn=LSN),)
    taken.world.configs = {uid: replace(each, pins=(), loans=loans) for uid, each in taken.world.configs.items()}
    await elect(taken)
    assert (said(taken, "one")["image"], volume_of(taken).lent) == ("later", {"later"})
