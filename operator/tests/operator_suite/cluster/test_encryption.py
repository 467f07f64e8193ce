"""An encrypted cluster: its spec, its pods, the choice of its key ring, rotation, and a key that is taken away."""

import json
from dataclasses import replace

import pytest
from borealis_engine.contract import names
from borealis_engine.contract.encryption import KeyState, KeyStatus, WrappedRing
from borealis_engine.contract.status import BackupStatus, InstanceStatus, LogStatus, Role
from borealis_operator.api.encryption import parse_encryption
from borealis_operator.api.errors import ConfigInvalid, KubeError
from borealis_operator.observe.link import essence

from ..api.test_crds import admit, manifest
from ..stage import KEY, change, told, volume_of

pytestmark = pytest.mark.long

INACCESSIBLE = "inaccessible-encryption-credentials-recoverable"
UUID = "1234abcd-12ab-34cd-56ef-1234567890ab"
ARN = "arn:aws:kms:eu-west-1:111122223333"
SECRET = {"name": "kms"}
WORKS = KeyStatus(state=KeyState.AVAILABLE, unwrapped=True)
REFUSED = KeyStatus(state=KeyState.REFUSED, message="spec.kmsKeyId secret://shop-key: it is gone")
SILENT = KeyStatus(state=KeyState.UNREACHABLE, unwrapped=True, message="spec.kmsKeyId: no answer")


def encrypted(key="secret://shop-key", **more):
    return {"storageEncrypted": True, "kmsKeyId": key, **more}


def ring(key_id, version="v1"):
    return WrappedRing(
        kms_key_id="secret://shop-key", version=version, key_ids=(key_id,), wrapping_key="", data_keys=""
    )


def agents(stage):
    return [uid for uid, status in stage.world.statuses.items() if isinstance(status, InstanceStatus)]


def report(stage, key, *uids, **more):
    for uid in uids or agents(stage):
        stage.world.statuses[uid] = replace(stage.world.statuses[uid], key=key, **more)


async def offer_rings(stage, **spec):
    """Pass until the instances run, and let each offer a ring of its own."""
    stage.declare(encrypted(readers=1, **spec))
    while len(agents(stage)) < 2:
        await stage.reconciler.once(KEY)
        stage.world.run()
    for number, uid in enumerate(agents(stage)):
        report(stage, KeyStatus(offer=ring(f"ring-{number}")), uid)


async def serve(stage, **spec):
    await offer_rings(stage, **spec)
    await stage.settle()
    report(stage, WORKS)
    await stage.settle()


def key_condition(stage):
    return tuple(told(stage)["KeyAvailable"][part] for part in ("status", "reason"))


@pytest.mark.parametrize(
    "spec",
    [
        encrypted(),
        encrypted("vault://team/transit/orders", kmsSecret=SECRET),
        encrypted(UUID, kmsSecret=SECRET),
        encrypted(f"{ARN}:key/mrk-{'a' * 32}"),
        encrypted(f"{ARN}:alias/team/orders"),
        encrypted("alias/orders"),
    ],
    ids=lambda spec: spec["kmsKeyId"],
)
def test_each_form_of_key_is_accepted(spec):
    assert not admit(manifest(spec))
    assert parse_encryption(spec).id == spec["kmsKeyId"]


@pytest.mark.parametrize(
    ("spec", "field"),
    [
        ({"storageEncrypted": True}, "spec.storageEncrypted"),
        ({"kmsKeyId": "alias/orders"}, "spec.kmsKeyId"),
        (encrypted("orders"), "spec.kmsKeyId"),
        (encrypted("secret://a/b"), "spec.kmsKeyId"),
        (encrypted("vault://transit/../sys", kmsSecret=SECRET), "spec.kmsKeyId"),
        (encrypted("vault://transit/orders"), "spec.kmsSecret"),
        (encrypted(kmsSecret=SECRET), "spec.kmsSecret"),
    ],
)
def test_schema_and_parser_name_the_wrong_field(spec, field):
    assert field in " ".join(admit(manifest(spec)))
    with pytest.raises(ConfigInvalid, match=field):
        parse_encryption(spec)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ({}, encrypted()),
        (encrypted(), {}),
        (encrypted(), encrypted(UUID)),
        (encrypted(UUID), encrypted(UUID, kmsSecret=SECRET)),
    ],
)
def test_the_key_is_fixed_at_creation(old, new):
    assert "cannot change" in " ".join(admit(manifest(new), manifest(old)))


async def test_one_ring_is_chosen_and_no_instance_is_promoted_before_it_has_that(stage):
    await offer_rings(stage)
    await stage.settle()
    assert volume_of(stage).key_ring in (ring("ring-0"), ring("ring-1"))
    assert {config.key_ring for config in stage.world.configs.values()} == {volume_of(stage).key_ring}
    assert (stage.world.asked, stage.status["status"]) == ([], "creating")
    report(stage, WORKS)
    await stage.settle()
    assert (stage.status["status"], key_condition(stage)) == ("available", ("True", "Available"))
    assert stage.status["encryption"] == {"kmsKeyId": "secret://shop-key", "keyVersion": "v1"}
    assert stage.events().count("KeyRingCreated") == 1


async def test_no_pod_hears_of_a_ring_whose_write_has_failed(stage, monkeypatch):
    async def refuse(*_):
        raise KubeError("denied by a webhook")

    await offer_rings(stage)
    monkeypatch.setattr(type(stage.kube), "replace", refuse)
    await stage.reconciler.once(KEY)
    assert {config.key_ring for config in stage.world.configs.values()} == {None}


async def test_only_agents_mount_the_key_and_they_do_whatever_becomes_of_the_spec(stage):
    await serve(stage)
    change(stage, storageEncrypted=False, kmsKeyId=None, readers=2)
    await stage.settle()
    assert "spec.kmsKeyId: the volume is encrypted" in told(stage)["Reconciled"]["message"]
    mounting = [name for name in stage.named("Pod") if names.ENV_KMS_SECRET_DIR in json.dumps(stage.pod(name))]
    assert mounting == [name for name in stage.named("Pod") if "-storage-" not in name]
    assert len(mounting) == 3 + 1  # instances and the materializer


async def test_a_release_that_cannot_encrypt_finds_no_uid_in_the_configuration(stage):
    await serve(stage)
    assert "clusterUid" not in json.loads(volume_of(stage).to_json())


async def test_a_change_of_the_secret_is_noted_on_the_pods(stage):
    await serve(stage)
    before = dict(stage.writer_pod()["metadata"]["annotations"])
    stage.kube.put({"kind": "Secret", "metadata": {"name": "shop-key", "namespace": KEY.namespace}})
    await stage.settle()
    assert stage.writer_pod()["metadata"]["annotations"] != before


async def test_a_refused_key_has_its_phase_until_the_instances_have_it_again(stage):
    await serve(stage)
    pods = stage.named("Pod")
    asked = len(stage.world.asked)
    for key in (REFUSED, KeyStatus()):  # the second is that of a process that has just started again
        report(stage, key, role=Role.STARTING, ready=False)
        await stage.settle()
        assert (stage.status["status"], key_condition(stage)) == (INACCESSIBLE, ("False", "KeyRefused"))
    assert REFUSED.message in told(stage)["KeyAvailable"]["message"]
    assert (len(stage.world.asked), stage.events().count("KeyRefused")) == (asked, 1)
    assert "FailoverStarted" not in stage.events()
    report(stage, WORKS)
    await stage.settle()
    assert (stage.status["status"], key_condition(stage)) == ("available", ("True", "Available"))
    assert stage.named("Pod") == pods


async def test_a_refusal_of_the_ring_that_a_pod_was_made_with_does_not_count(stage):
    await serve(stage)
    reader = next(uid for uid in agents(stage) if stage.world.statuses[uid].role is Role.READER)
    report(stage, REFUSED, reader, role=Role.STARTING, ready=False, revision=0)
    await stage.reconciler.once(KEY)
    assert key_condition(stage) == ("True", "Available")
    await stage.reconciler.once(KEY)  # now it has the present ring
    assert (stage.status["status"], key_condition(stage)) == ("available", ("False", "KeyRefused"))
    instances = [live for (kind, _, _), live in stage.kube.objects.items() if kind == "DBInstance"]
    assert sorted(live["status"]["status"] for live in instances) == ["available", INACCESSIBLE]


async def test_a_refusal_within_the_grace_period_is_announced_and_changes_nothing(stage):
    await serve(stage)
    before = (stage.named("Pod"), stage.status["writer"])
    report(stage, replace(SILENT, in_grace=True))
    await stage.settle()
    assert (stage.status["status"], key_condition(stage)) == ("available", ("False", "GracePeriod"))
    assert (stage.named("Pod"), stage.status["writer"], stage.events().count("GracePeriod")) == (*before, 1)


async def test_a_token_that_will_expire_is_announced(stage):
    await serve(stage)
    report(stage, replace(WORKS, warning="it has a maximum TTL"))
    await stage.settle()
    assert told(stage)["KeyCredentialsCurrent"]["message"] == "it has a maximum TTL"
    assert (key_condition(stage), stage.events().count("TokenExpiring")) == (("True", "Available"), 1)
    report(stage, WORKS)
    await stage.settle()
    assert "KeyCredentialsCurrent" not in told(stage)


async def test_a_silent_kms_stops_no_failover(stage):
    await serve(stage)
    report(stage, SILENT)
    old = stage.status["writer"]
    stage.world.die(stage.writer_pod()["metadata"]["uid"])
    await stage.settle()
    assert (stage.status["status"], key_condition(stage)) == ("available", ("False", "KmsUnreachable"))
    assert stage.status["writer"] != old


async def test_a_rotation_waits_for_all_pods_and_keeps_the_data_keys(stage):
    await serve(stage)
    before = volume_of(stage).key_ring
    after = replace(before, version="v2", rotations=1)
    report(stage, replace(WORKS, offer=after), agents(stage)[0])
    await stage.settle()
    assert (volume_of(stage).key_ring, key_condition(stage)) == (before, ("True", "Rotating"))
    report(stage, replace(WORKS, offer=ring("other data keys", "v2")))
    await stage.settle()
    assert volume_of(stage).key_ring == before
    report(stage, replace(WORKS, offer=after))
    await stage.settle()
    assert (volume_of(stage).key_ring, stage.events().count("KeyRotated")) == (after, 1)


def test_news_of_the_key_wakes_the_operator():
    well = InstanceStatus(name="pod", role=Role.MATERIALIZER, key=WORKS, backup=BackupStatus())
    offering = replace(well, key=replace(WORKS, offer=ring("a")))
    silent = replace(well, key=SILENT)
    exported = replace(well, logs=LogStatus(key_version="v2"))
    for news in (offering, silent, exported, replace(well, backup=BackupStatus(key_version="v2"))):
        assert essence(news) != essence(well)


async def test_the_condition_says_when_the_backup_has_the_newest_version(stage):
    await serve(stage, backup={"url": "s3://bucket/folder"})
    maker = stage.pod(stage.status["materializer"])["metadata"]["uid"]
    for version, reason in (("v0", "BackupBehind"), ("v1", "Available")):
        report(stage, WORKS, maker, backup=BackupStatus(key_version=version))
        await stage.settle()
        assert key_condition(stage) == ("True", reason)


async def test_the_condition_says_when_the_exported_logs_have_the_newest_version(stage):
    await serve(stage, serverLogExport={}, logStore={"url": "s3://bucket/folder"})
    report(stage, replace(WORKS, offer=replace(volume_of(stage).key_ring, version="v2")))
    await stage.settle()
    for version, reason in (("", "LogsBehind"), ("v1", "LogsBehind"), ("v2", "Available")):
        report(stage, WORKS, logs=LogStatus(stored=True, key_version=version))
        await stage.settle()
        assert key_condition(stage) == ("True", reason)


def put_back(stage, config):
    stage.kube.objects["ConfigMap", KEY.namespace, f"{KEY.name}-volume"]["data"]["volume"] = config.to_json()


async def test_a_volume_that_has_lost_its_ring_gets_it_back_and_no_second_one(stage):
    await serve(stage)
    chosen = volume_of(stage).key_ring
    statuses = stage.world.statuses
    put_back(stage, replace(volume_of(stage), key_ring=None))
    report(stage, KeyStatus(offer=ring("late")))
    holders = {uid: statuses.pop(uid) for uid in statuses.keys() - set(agents(stage))}
    await stage.reconciler.once(KEY)
    assert (volume_of(stage).key_ring, key_condition(stage)) == (None, ("False", "KeyRingLost"))
    statuses.update(holders)
    await stage.settle()
    assert volume_of(stage).key_ring == chosen


async def test_a_config_map_from_before_a_rotation_does_not_undo_it(stage):
    await serve(stage)
    old = volume_of(stage)
    report(stage, replace(WORKS, offer=replace(old.key_ring, version="v2")))
    await stage.settle()
    report(stage, WORKS)
    put_back(stage, old)
    await stage.settle()
    assert {config.key_ring.version for config in (volume_of(stage), *stage.world.configs.values())} == {"v2"}


async def test_labelled_nodes_count_as_encrypted_disks(stage):
    await serve(stage)
    assert told(stage)["InstanceDisksEncrypted"]["status"] == "False"
    for (kind, _, _), live in stage.kube.objects.items():
        if kind == "Node":
            live["metadata"]["labels"]["borealis.dev/encrypted"] = "true"
    await stage.settle()
    assert told(stage)["InstanceDisksEncrypted"]["status"] == "True"


@pytest.mark.parametrize(("encrypts", "status"), [("true", "True"), ("false", "False")])
async def test_a_storage_class_says_whether_it_encrypts(stage, encrypts, status):
    metadata = {"name": "fast", "namespace": ""}
    stage.kube.put({"kind": "StorageClass", "metadata": metadata, "parameters": {"encrypted": encrypts}})
    await serve(stage, instance={"scratch": {"size": "1Gi", "className": "fast"}})
    assert told(stage)["InstanceDisksEncrypted"]["status"] == status


async def test_a_plain_cluster_says_nothing_of_keys(running):
    assert not {"KeyAvailable", "InstanceDisksEncrypted"} & told(running).keys()
    assert "kms" not in json.dumps(running.writer_pod())
