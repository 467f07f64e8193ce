"""Records on their way into an object store and back: none is lost in silence, and each stays until its own time."""

import gzip
import json
import logging
import os
import time
from dataclasses import replace

import pytest
from borealis_engine.contract.audit import AuditRules, LogEvent, LogExport, RecordKind, render_time
from borealis_engine.contract.encryption import WrappedRing
from borealis_engine.instance.agent.failover.takeover import record_takeover
from borealis_engine.main.logs import VERBATIM, JsonLines, LossyHandler
from borealis_engine.offsite.audit import backlog, exporter
from borealis_engine.offsite.audit.expiry import expire_folder, expire_logs
from borealis_engine.offsite.audit.exporter import LogExporter
from borealis_engine.offsite.audit.layout import DAY, SILENT_S, name_folder
from borealis_engine.offsite.audit.stored_logs import open_logs
from borealis_engine.offsite.audit.trail import LogTrail
from borealis_engine.offsite.backup.store.errors import StoreFailed
from borealis_engine.offsite.backup.store.object_store import ObjectStore
from borealis_engine.offsite.backup.store.survey import survey_backups
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.core.messages import BacktrackMark, EpochStart
from borealis_engine.volume.encryption.ring import KeyRing

RULES = AuditRules(classes=("ddl", "write"), roles=("app",), retention_days=10)
RING = WrappedRing(kms_key_id="secret://k", version="1", key_ids=(), wrapping_key="", data_keys="")


class Pod:
    """The trail and the exporter of one agent. It stands in for the volume's configuration, too."""

    def __init__(self, folder, name="a", *, uid="uid", keys=None, limit=backlog.LIMIT, rules=RULES):
        self.cluster_uid = uid
        self.key_ring = keys and RING
        self.keys = keys
        self.printed = []
        export = LogExport(audit=rules, server_retention_days=2, url=folder.as_uri())
        self.trail = LogTrail(export, cluster="shop", instance=name, print_lines=self.printed.append, limit=limit)
        self.exporter = LogExporter(self.trail, None, config=lambda: self, keys=keys, on_change=lambda: None)

    def add(self, text, *, at=None, kind=RecordKind.STATEMENT, role="app", statement_class="write"):
        moment = render_time(time.time() if at is None else at)
        self.trail.add([LogEvent(time=moment, kind=kind, message=text, role=role, statement_class=statement_class)])

    async def store(self, text, **more):
        self.add(text, **more)
        await self.exporter.flush()

    async def read(self, log="audit", *, since="", later=0.0):
        logs = await open_logs(ObjectStore(self.trail.export.url, None), name_folder("shop", self.cluster_uid))
        return [record async for record in logs.read(log, self.keys, since=since, now=time.time() + later)]

    async def told(self, log="audit", **more):
        return [
            each["message"] if each["kind"] in ("statement", "message") else each["kind"]
            for each in await self.read(log, **more)
        ]


async def test_each_log_gets_its_records_and_standard_output_those_of_the_audit(tmp_path):
    pod = Pod(tmp_path)
    async with pod.exporter.running():
        await eventually(lambda: pod.printed)
        pod.add("wanted")
        pod.add("another class", statement_class="read")
        pod.add("another role", role="other")
        pod.add("for every role", role="other", statement_class="ddl")
        pod.add("of the server", kind=RecordKind.MESSAGE)
    assert await pod.told(later=DAY) == ["started", "wanted", "for every role", "stopped"]
    assert await pod.told("server", later=DAY) == ["started", "of the server", "stopped"]
    assert [json.loads(line) for line in pod.printed] == await pod.read()
    assert await survey_backups(ObjectStore(tmp_path.as_uri(), None)) == []


async def test_the_records_of_all_instances_come_by_time(tmp_path, monkeypatch):
    monkeypatch.setattr("borealis_engine.offsite.audit.stored_logs.READS", 2)
    one = Pod(tmp_path)
    other = Pod(tmp_path, "b")
    now = time.time()
    for second in range(9):
        pod = one if second % 3 else other
        pod.add(str(second), at=now + second)
        if pod is one or second == 6:
            await pod.exporter.flush()
    assert await one.told() == list("012345678")
    assert await one.told(since=render_time(now + 3)) == list("345678")


async def test_a_killed_agent_leaves_a_gap(tmp_path):
    pod = Pod(tmp_path)
    await pod.store("stored")
    pod.add("lost")
    assert await pod.told() == ["stored"]
    assert await pod.told(later=SILENT_S + 1) == ["stored", "gap"]
    since = render_time(time.time() + 60)
    assert await pod.told(later=DAY, since=since) == ["gap"]  # the store may refuse the records of an agent that runs
    successor = Pod(tmp_path, "b")
    successor.trail.began += 1
    await successor.exporter.flush(closing=True)
    assert await pod.told(later=DAY, since=since) == []


@pytest.mark.parametrize("gone", [(0,), (2,), (0, 2), (0, 1, 2)])
@pytest.mark.parametrize("content", [None, b"", gzip.compress(b"[]")], ids=["deleted", "empty", "other"])
async def test_each_lost_object_is_counted_also_the_first_and_the_last(tmp_path, gone, content):
    pod = Pod(tmp_path)
    for second in range(3):
        await pod.store(str(second), at=time.time() + second)
    await pod.exporter.flush(closing=True)
    objects = sorted(tmp_path.glob("_logs/shop/uid/audit/*"))
    for number in gone:
        objects[number].unlink()
        if content is not None:
            objects[number].write_bytes(content)
    records = await pod.read()
    assert sum(record.get("missing", 0) for record in records) == len(gone)
    assert sum(record["kind"] == "statement" for record in records) == 3 - len(gone)


async def test_a_damaged_run_hides_no_record_and_lets_none_expire(tmp_path):
    pod = Pod(tmp_path)
    folder = name_folder("shop", "uid")
    await pod.store("kept")
    (tmp_path / folder / "runs" / "other").touch()
    with pytest.raises(StoreFailed, match="runs/other cannot be read"):
        await expire_folder(ObjectStore(tmp_path.as_uri(), None), folder, time.time() + 99 * DAY)
    assert await pod.told(later=1) == ["kept", "gap"]


async def test_a_store_that_is_away_costs_bounded_memory_and_leaves_a_gap(tmp_path, monkeypatch):
    monkeypatch.setattr(backlog, "BATCH", 1000)
    monkeypatch.setattr(exporter, "FLUSH_S", 0.01)
    pod = Pod(tmp_path / "away", limit=3000)
    async with pod.exporter.running():
        await eventually(lambda: pod.printed and pod.trail.status.trouble)
        assert "make the folder, or correct spec.backup.url" in pod.trail.status.trouble
        for number in range(200):
            pod.add(str(number))
        assert pod.trail.backlogs["audit"]._size <= 3000
        await eventually(lambda: pod.trail.status.lost.get("audit"))
        (tmp_path / "away").mkdir()
        await eventually(lambda: pod.trail.status.stored and not pod.trail.status.trouble)
    gap, *rest = await pod.read()
    assert (gap["kind"], gap["missing"]) == ("gap", pod.trail.status.lost["audit"])
    assert [record["sequence"] for record in rest] == list(range(gap["missing"] + 1, 203))


async def test_records_wait_for_a_secret_that_is_missing(tmp_path):
    pod = Pod(tmp_path)
    secret = tmp_path / "secret"
    pod.trail.export = replace(pod.trail.export, secret="keys")
    pod.exporter = LogExporter(pod.trail, secret, config=lambda: pod, keys=None, on_change=lambda: None)
    (secret / "..data").mkdir(parents=True)
    with pytest.raises(StoreFailed, match="Secret keys is missing"):
        await pod.store("one")
    (secret / "AWS_ACCESS_KEY_ID").write_text("id")
    await pod.store("two")
    assert await pod.told() == ["one", "two"]


async def test_a_failed_upload_is_repeated(tmp_path):
    pod = Pod(tmp_path)
    await pod.store("first", kind=RecordKind.MESSAGE)
    (obstacle := tmp_path / name_folder("shop", "uid") / "audit").touch()
    with pytest.raises(StoreFailed):
        await pod.store("one")
    obstacle.unlink()
    await pod.store("two")
    assert await pod.told() == ["one", "two"]


@pytest.mark.parametrize("harm", ["deleted", "changed", "swapped", "plain"])
async def test_sealed_records_can_be_neither_read_nor_replaced(tmp_path, harm):
    pod = Pod(tmp_path, keys=KeyRing.generate())
    now = time.time()
    for second in range(3):
        await pod.store(f"marker {second}", at=now + second)
    first, second, _ = sorted(tmp_path.glob("_logs/shop/uid/audit/*"))
    with pytest.raises(gzip.BadGzipFile):
        gzip.decompress(second.read_bytes())
    others = {"changed": second.read_bytes()[:-1], "swapped": first.read_bytes(), "plain": gzip.compress(b"{}")}
    second.unlink()
    if harm in others:
        second.write_bytes(others[harm])
    assert await pod.told() == ["marker 0", "gap", "marker 2"]


async def test_records_wait_for_the_data_keys_and_a_rotation_is_one(tmp_path, monkeypatch):
    monkeypatch.setattr(exporter, "FLUSH_S", 0.01)
    pod = Pod(tmp_path, keys=KeyRing())
    await pod.store("early", at=time.time() - 1)
    assert list(tmp_path.iterdir()) == []
    pod.keys.inherit(KeyRing.generate())
    async with pod.exporter.running():
        await eventually(lambda: pod.trail.status.stored)
        pod.key_ring = replace(RING, version="2")
        await eventually(lambda: "version 2 of secret://k" in pod.printed[-1])
    assert await pod.told() == ["early", "started", "operator", "stopped"]
    logs = await open_logs(ObjectStore(tmp_path.as_uri(), None), name_folder("shop", "uid"))
    assert logs.runs[-1].key_ring.version == "2"


async def test_a_rotated_ring_is_stored_at_once_and_outranks_a_later_write_of_the_old_one(tmp_path):
    rotated = Pod(tmp_path, keys=KeyRing.generate())
    await rotated.store("before")
    rotated.key_ring = replace(RING, version="2", rotations=1)
    assert rotated.trail.status.key_version == "1"
    await rotated.exporter.flush()
    assert rotated.trail.status.key_version == "2"
    await Pod(tmp_path, "stale", keys=rotated.keys).exporter.flush(closing=True)
    logs = await open_logs(ObjectStore(tmp_path.as_uri(), None), name_folder("shop", "uid"))
    assert logs.find_key_holder().key_ring == rotated.key_ring


async def test_each_log_expires_at_its_own_time_also_that_of_a_deleted_cluster(tmp_path):
    store = ObjectStore(tmp_path.as_uri(), None)
    now = time.time()
    own, gone, alive = (Pod(tmp_path, uid=uid) for uid in ("own", "gone", "alive"))
    for pod in (own, gone, alive):
        pod.trail.began = now - 11 * DAY
        for days in (11, 3, 1):
            pod.add(str(days), at=now - days * DAY, kind=RecordKind.MESSAGE)
            await pod.store(str(days), at=now - days * DAY)
        await pod.exporter.flush(closing=True)
    for run in tmp_path.glob("_logs/shop/gone/runs/*"):
        os.utime(run, (now - 2 * DAY,) * 2)
    await expire_logs(store, name_folder("shop", "own"), own.trail.run)
    for pod in (own, gone):
        assert (await pod.told(), await pod.told("server")) == (["3", "1"], ["1"])
    assert await alive.told() == ["11", "3", "1"]
    await Pod(tmp_path, uid="own", rules=replace(RULES, retention_days=30)).exporter.flush()
    await expire_folder(store, name_folder("shop", "own"), now + 12 * DAY)
    assert await own.told() == ["3", "1"]
    await expire_folder(store, name_folder("shop", "gone"), now + 12 * DAY)
    assert await store.list(name_folder("shop", "gone")) == []


@pytest.mark.parametrize(
    ("marks", "copied", "action"),
    [
        ([None], False, "create"),
        ([None], True, "restore"),
        ([None, None], True, "failover"),
        ([None, BacktrackMark(name="undo", at=1.0), None], False, "backtrack"),
        ([None, BacktrackMark(name="undo", at=1.0), None, None], False, "failover"),
    ],
)
async def test_a_new_writer_records_why_it_is_one(tmp_path, marks, copied, action):
    pod = Pod(tmp_path)
    history = tuple(EpochStart(epoch=n, start=n, backtrack=mark) for n, mark in enumerate([None, *marks], 1))
    record_takeover(pod.trail, history, copied=copied)
    await eventually(lambda: pod.printed)
    assert json.loads(pod.printed[0])["action"] == action


def test_a_record_stays_a_line_of_its_own_after_standard_output_was_full():
    reading, writing = os.pipe()
    handler = LossyHandler(writing)
    handler.setFormatter(JsonLines({}))
    handler._left_out = 2
    handler.emit(logging.makeLogRecord({"msg": '{"statement":"100%s"}', "levelname": "INFO", VERBATIM: True}))
    os.close(writing)
    with open(reading) as lines:
        notice, record = map(json.loads, lines)
    assert (notice["message"], record) == ("(pieces of the log left out before: 2)", {"statement": "100%s"})


async def test_a_temporary_clone_adds_records_to_its_source_and_changes_neither_key_nor_retention(tmp_path):
    source = Pod(tmp_path, keys=KeyRing.generate())
    await source.store("of the source", at=time.time() - 1)
    keys = KeyRing.generate()
    keys.inherit(source.keys)
    export = LogExport(audit=replace(RULES, retention_days=1), url=tmp_path.as_uri(), owner="shop", owner_uid="uid")
    clone = Pod(tmp_path, uid="other", keys=keys)
    clone.trail = LogTrail(export, cluster="shop-past", instance="b", print_lines=len)
    clone.exporter = LogExporter(clone.trail, None, config=lambda: clone, keys=keys, on_change=lambda: None)
    await clone.store("of the clone")
    assert await source.told() == ["of the source", "of the clone"]
    logs = await open_logs(ObjectStore(export.url, None), name_folder("shop", "uid"))
    assert (logs.retention_days["audit"], [run.instance for run in logs.runs if run.key_ring]) == (10, ["a"])
