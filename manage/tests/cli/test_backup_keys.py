"""`backup verify` tries the key on every history, and `backup rewrap` moves what no cluster maintains to a new one."""

import asyncio
import base64
import json

import pytest
from borealis_engine.audit.layout import RUNS, AgentRun, name_folder
from borealis_engine.backup.store.key_ring import keep_key_ring, read_key_ring
from borealis_engine.encryption.ring import KeyRing
from borealis_engine.kms.wrapping import open_kms_key, wrap_ring
from borealis_engine.testing.backups import FakeBackup
from borealis_manage.operations.object_stores import mount_keys

pytestmark = pytest.mark.slow
OLD, NEW, NEWER = (bytes([number]) * 32 for number in range(3))


def wrap(key):
    with mount_keys({"key": key}) as folder:
        return wrap_ring(open_kms_key("secret://shop-key", folder), KeyRing([b"d" * 32]))


def set_keys(home, **keys):
    data = {name: base64.b64encode(key).decode() for name, key in keys.items()}
    home.client.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "shop-key"}, "data": data}, home.name)


@pytest.fixture
def abandoned(borealis, served, home, tmp_path, monkeypatch):
    """Return the first history of the rebuilt cluster `shop`. It needs a key that has been retired."""
    (folder := tmp_path / "store").mkdir()
    home.put("DBCluster", "shop", {"global": {"backupUid": f"{home.uid}-1"}}, backup={"url": f"file://{folder}"})
    monkeypatch.setenv("KUBECONFIG", str(served.kubeconfig))
    set_keys(home, key=NEW)
    asyncio.run(FakeBackup(folder, f"{home.uid}-1").fill(2, 1, ring=wrap(NEW)))
    return asyncio.run(FakeBackup(folder, home.uid).fill(5, 3, ring=wrap(OLD)))


def test_a_history_under_a_retired_key_is_a_fault_until_it_is_rewrapped(borealis, home, abandoned):
    def run(verb, *words, code=0):
        return borealis("backup", verb, "shop", "-n", home.name, *words, code=code)

    [fault] = json.loads(run("verify", "-o", "json", code=1).stdout)["faults"]
    assert (wrap(OLD).version in fault, fault.endswith(f"(uid {home.uid})")) == (True, True)
    assert "not checked: a restore needs version" in run("verify", "--url", abandoned.url).stdout
    assert "put that key back" in run("rewrap", code=1).stderr
    for key, previous in ((NEW, OLD), (NEWER, NEW)):
        set_keys(home, key=key, previous=previous)
        run("rewrap")
        set_keys(home, key=key)
        [name] = abandoned.names("keys")
        run("rewrap")
        assert ("all good" in run("verify").stdout, abandoned.names("keys")) == (True, [name])
    assert asyncio.run(keep_key_ring(abandoned.contents, ring := wrap(OLD), (1, 2))) == ring, "the cluster comes first"


def test_the_logs_of_a_deleted_namesake_are_rewrapped_only_by_its_uid(borealis, home, abandoned):
    run = AgentRun(run="r", instance="i", at="2026", closed=True, retention_days={"audit": 9}, key_ring=wrap(OLD))
    name = f"{name_folder('shop', 'gone')}{RUNS}/r"
    asyncio.run(abandoned.contents.store.put(name, run.to_json().encode()))
    set_keys(home, key=NEW, previous=OLD)
    words = ("backup", "rewrap", "shop", "-n", home.name, "--url", abandoned.url)
    assert "choose one with --uid" in borealis(*words, code=1).stderr
    assert "neither a backup nor logs" in borealis(*words, "--uid", "wrong", code=1).stderr
    borealis(*words, "--uid", "gone")
    assert AgentRun.from_json((abandoned.folder / name).read_text()).key_ring.version == wrap(NEW).version
    assert asyncio.run(read_key_ring(abandoned.contents)).version == wrap(OLD).version


@pytest.mark.usefixtures("abandoned")
def test_a_restore_finds_a_time_before_the_rebuild(borealis, home):
    borealis("backup", "restore", "shop", "before", "-n", home.name, "--to", "-4d", "--timeout", "0", code=1)
    assert home.specs("dbclusters")["before"]["source"]["backup"]["uid"] == home.uid
