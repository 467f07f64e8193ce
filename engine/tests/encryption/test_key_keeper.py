"""An agent works only while its KMS key may be used. The test plays the operator, and the role only waits."""

import asyncio
import itertools
import os
import threading
from dataclasses import replace
from types import SimpleNamespace

import pytest
from borealis_engine.contract.encryption import KeyState
from borealis_engine.contract.status import InstanceStatus, Role
from borealis_engine.contract.volume import VolumeConfig
from borealis_engine.instance.agent.settings import key_keeper
from borealis_engine.instance.agent.settings.key_keeper import KeyKeeper
from borealis_engine.testing.nodes import StorageNodes
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.client.errors import ImageNotMade
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.kms.errors import KeyRefused, KmsUnreachable
from borealis_engine.volume.kms.key import REMOTE_CHECK_S, REMOTE_GRACE_S
from borealis_engine.volume.kms.secret_key import SecretKey
from borealis_engine.volume.kms.wrapping import unwrap_ring, wrap_ring

KEY_ID = "secret://shop-key"


class UnsteadyKey(SecretKey):
    """A key file behind a KMS that can fail. `errors` are raised by the next decryptions."""

    check_s = 0.002
    grace_s = 0.001

    def __init__(self, folder):
        super().__init__(KEY_ID, folder)
        self.errors = []
        self.threads = set()

    def decrypt(self, encrypted, version):
        self.threads.add(threading.current_thread())
        if self.errors and (error := self.errors.pop(0)):
            raise error
        return super().decrypt(encrypted, version)


class Pod:
    """One agent's keeper, with a role that notes whether it works."""

    def __init__(self, volume, config, source):
        self.members = Members(tls=volume.nodes.tls("instance"), identity="pod", config=config, keys=KeyRing())
        self.key = UnsteadyKey(volume.folder)
        self.stopping = asyncio.Event()
        self.worked = False
        self.status = InstanceStatus(name="pod", role=Role.STARTING)
        self.configure = self.members.configure
        self.records = []
        self.keeper = KeyKeeper(self, self.key, self.members, source=source, on_change=lambda: None, logs=self)
        self.running = asyncio.create_task(self.keeper.run(self.stopping))

    def note_action(self, action, message):
        self.records.append(message.partition(":")[0])

    async def run(self, stopping):
        self.worked = True
        return await stopping.wait()

    async def until(self, wanted):
        await eventually(lambda: wanted(self.keeper.status.key), lambda: self.keeper.status.key, seconds=20)
        return self.keeper.status.key


class Volume:
    """The Secret and the configuration of an encrypted volume, and its pods."""

    def __init__(self, nodes, folder):
        self.nodes = nodes
        self.folder = folder
        self.pods = []
        self.config = replace(nodes.config, kms_key_id=KEY_ID)
        (folder / "key").write_bytes(os.urandom(32))
        self.key = SecretKey(KEY_ID, folder)

    def start(self, source=lambda: asyncio.sleep(0)):
        self.pods.append(Pod(self, self.config, source))
        return self.pods[-1]

    def store(self, wrapped):
        config = replace(self.config, key_ring=wrapped, revision=self.config.revision + 1)
        self.config = VolumeConfig.from_json(config.to_json())
        for pod in self.pods:
            pod.keeper.configure(self.config)

    async def serve(self):
        self.store(wrap_ring(self.key, KeyRing.generate()))
        pod = self.start()
        await pod.until(lambda _: pod.worked)
        return pod


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    return StorageNodes(tmp_path_factory.mktemp("never-started"))


@pytest.fixture
async def volume(nodes, tmp_path):
    volume = Volume(nodes, tmp_path)
    yield volume
    for pod in volume.pods:
        pod.stopping.set()
        await pod.running


async def test_of_two_first_rings_only_the_stored_one_is_ever_used(volume):
    first = volume.start()
    second = volume.start()
    offers = [(await pod.until(lambda key: key.offer)).offer for pod in (first, second)]
    assert offers[0].key_ids != offers[1].key_ids
    assert [(pod.worked, pod.members.keys.key_ids) for pod in (first, second)] == [(False, ())] * 2
    second.stopping.set()  # it ends before it hears that its ring was chosen
    assert await second.running
    volume.store(offers[1])
    assert (await first.until(lambda _: first.worked)).offer is None
    assert first.members.keys.key_ids == offers[1].key_ids
    assert threading.current_thread() not in first.key.threads


async def test_a_ring_that_the_kms_would_not_unwrap_is_not_offered(volume):
    pod = volume.start()
    pod.key.errors = [KeyRefused("may encrypt only")] * 10_000
    assert (await pod.until(lambda key: key.state is not KeyState.PENDING or key.offer)).offer is None


@pytest.mark.parametrize(("key_id", "inherits"), [(KEY_ID, True), ("secret://other", False)])
async def test_data_keys_are_inherited_only_under_the_same_key(volume, key_id, inherits):
    theirs = replace(wrap_ring(volume.key, KeyRing.generate()), kms_key_id=key_id)
    offer = (await volume.start(lambda: asyncio.sleep(0, theirs)).until(lambda key: key.offer)).offer
    assert offer.key_ids[1:] == (theirs.key_ids if inherits else ())


async def test_data_keys_are_inherited_from_a_replica_of_an_aws_key(volume):
    theirs = replace(wrap_ring(volume.key, KeyRing.generate()), kms_key_id="alias/in-the-lost-region")
    pod = volume.start(lambda: asyncio.sleep(0, theirs))
    pod.key.key_id, pod.key.errors = "alias/replica", [KeyRefused("the privilege has not spread yet")]
    assert (await pod.until(lambda key: key.offer)).offer.key_ids[1:] == theirs.key_ids


async def test_no_ring_is_offered_while_the_source_cannot_be_read(volume):
    async def fail():
        raise ImageNotMade("spec.source.backup.url: no such bucket")

    pod = volume.start(fail)
    assert (await pod.until(lambda key: key.message)).offer is None
    assert pod.keeper.status.message == "spec.source.backup.url: no such bucket"


async def test_a_replaced_key_ends_the_work_and_a_new_process_waits_until_it_is_back(volume):
    pod = await volume.serve()
    file = volume.folder / "key"
    right = file.read_bytes()
    file.write_bytes(os.urandom(32))
    async with asyncio.timeout(20):
        assert await pod.running is False
    assert pod.keeper.status.key.state is KeyState.REFUSED
    assert pod.records == [
        "the KMS key is available",
        "the KMS key is refused, which is tolerated for 0.001 s",
        "the KMS key is refused",
    ]
    again = volume.start()
    await again.until(lambda key: key.state is KeyState.REFUSED)
    assert again.keeper.status.message.startswith(f"spec.kmsKeyId {KEY_ID}: Secret 'shop-key' lacks the key")
    assert (again.worked, again.members.keys.key_ids) == (False, ())
    file.write_bytes(right)
    await again.until(lambda _: again.worked)
    assert again.members.keys.key_ids == pod.members.keys.key_ids


@pytest.mark.parametrize(
    "errors",
    [[KmsUnreachable("down")] * 20, [RuntimeError("odd")] * 3, [KeyRefused("stray"), KmsUnreachable("down")] * 3],
    ids=["no answer", "a failing library", "single refusals"],
)
async def test_only_repeated_refusals_end_the_work(volume, errors):
    pod = await volume.serve()
    pod.key.errors = list(errors)
    await pod.until(lambda key: pod.running.done() or (not pod.key.errors and key.state is KeyState.AVAILABLE))
    assert not pod.running.done()


async def test_refusals_are_reported_at_once_and_end_the_work_only_after_the_grace_period(volume):
    pod = await volume.serve()
    pod.key.grace_s, pod.key.errors = 60.0, [KeyRefused("not yet permitted")] * 100_000
    found = await pod.until(lambda _: pod.running.done() or len(pod.key.errors) < 100_000 - 20)
    assert (found.in_grace, found.state, pod.running.done()) == (True, KeyState.UNREACHABLE, False)
    assert "not yet permitted" in found.message
    pod.key.errors = []
    assert not (await pod.until(lambda key: key.state is KeyState.AVAILABLE)).in_grace


@pytest.mark.parametrize(
    ("between", "stops"), [(KmsUnreachable("down"), True), (None, False)], ids=["outage", "success"]
)
async def test_only_a_success_begins_the_grace_period_again(volume, monkeypatch, between, stops):
    monkeypatch.setattr(key_keeper, "time", SimpleNamespace(monotonic=itertools.count().__next__))  # a second a check
    pod = await volume.serve()
    pod.key.grace_s, pod.key.errors = 3.0, [KeyRefused("disabled"), KeyRefused("disabled"), between] * 5
    await pod.until(lambda key: pod.running.done() or (not pod.key.errors and key.state is KeyState.AVAILABLE))
    assert pod.running.done() is stops


def test_the_grace_period_keeps_the_promise_of_two_minutes():
    assert REMOTE_GRACE_S >= 60  # a kubelet's time to deliver new credentials
    assert REMOTE_CHECK_S + REMOTE_GRACE_S + key_keeper.RETRY_S <= 120


async def test_the_status_says_that_credentials_will_expire(volume):
    pod = await volume.serve()
    pod.key.warning = "the token has a maximum TTL"
    assert (await pod.until(lambda key: key.warning)).state is KeyState.AVAILABLE


async def test_a_new_version_of_the_key_wraps_the_same_data_keys(volume):
    pod = await volume.serve()
    before = volume.config.key_ring
    (volume.folder / "previous").write_bytes((volume.folder / "key").read_bytes())
    (volume.folder / ".new").write_bytes(os.urandom(32))
    (volume.folder / ".new").rename(volume.folder / "key")
    offer = (await pod.until(lambda key: key.offer)).offer
    assert (offer.key_ids, offer.version != before.version) == (before.key_ids, True)
    volume.store(offer)
    await pod.until(lambda key: key.offer is None)
    (volume.folder / "previous").unlink()
    assert unwrap_ring(volume.key, offer).data_keys == pod.members.keys.data_keys
    assert not pod.running.done()


async def test_a_configuration_never_takes_the_ring_away_or_brings_another(volume):
    pod = await volume.serve()
    known = volume.config.key_ring
    for other in (None, wrap_ring(volume.key, KeyRing.generate())):
        volume.store(other)
        assert pod.members.config.key_ring == known
