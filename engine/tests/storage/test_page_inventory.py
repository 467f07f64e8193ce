"""What a storage node may drop, and when: images and blobs on a disk in memory, by a clock of the test's."""

import asyncio
import hashlib
import time
from dataclasses import replace
from pathlib import Path

import pytest
from borealis_engine.contract.volume import (
    Epoch,
    Generation,
    Joining,
    LentImage,
    Lsn,
    Member,
    MemberId,
    OriginVolume,
    VolumeConfig,
)
from borealis_engine.storage.disk.blobs import Blobs, file_of, folder_of
from borealis_engine.storage.disk.testing import FakeDisk
from borealis_engine.storage.server.background import Background, Pace
from borealis_engine.storage.server.pages.inventory import GRACE_S, ImageOutdated, PageInventory
from borealis_engine.storage.server.pages.keeper import SHARE
from borealis_engine.testing.pages import SEGMENT, FakeImage, fake_image
from borealis_engine.volume.core.messages import Retain
from borealis_engine.volume.core.placement import places
from borealis_engine.volume.core.retention import ATTACH_S
from borealis_engine.volume.proto.manifest import MAGIC, Loan, Manifest, parse_manifest, render_manifest

SIX = tuple(Member(id=MemberId(f"m{n}"), name=f"n{n}", zone="abc"[n % 3]) for n in range(6))


class Site:
    """The pages of member m0, whose zone it shares with m3."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.now = 1000.0
        self.config = VolumeConfig(cluster_uid="u", generation=Generation(1), revision=1, sealed=True, members=SIX)
        self.blobs = Blobs(FakeDisk())
        self.protected = frozenset()
        self.inventory = self.restart()

    def restart(self) -> PageInventory:
        """Begin anew with what is on the disk."""
        self.inventory = PageInventory(
            self.blobs, SIX[0].id, lambda: self.config, protected=lambda: self.protected, clock=lambda: self.now
        )
        return self.inventory

    def upload(self, data: bytes, name: str) -> None:
        self.inventory.hear(name)
        upload = self.blobs.begin(name, len(data))
        upload.add(0, data)
        upload.finish()

    def image(self, number: int, blobs: int = 8, base: FakeImage | None = None, log: int = 100) -> FakeImage:
        """Make an image, and store its manifest and those of its new blobs that belong here."""
        known = base.blobs if base else None
        image = fake_image(self.folder, *[100] * blobs, redo=number * SEGMENT, log=log, base=known)
        for blob, path in image.fresh.items():
            if self.belongs(blob):
                self.upload(path.read_bytes(), blob)
        self.upload(image.manifest, image.name)
        return image

    def belongs(self, blob: str) -> bool:
        return SIX[0] in places(blob, self.config)

    def clean(self) -> set[str]:
        """Forget and drop what may go, and return what is left."""
        self.inventory.forget_images()
        for blob in self.inventory.survey().unnamed:
            self.inventory.drop_unnamed(blob)
        return self.blobs.names()

    def retain(self, *images: FakeImage) -> None:
        names = tuple(image.name for image in images)
        self.inventory.follow(Retain(epoch=Epoch(1), stream=1, revision=1, floor=Lsn(0), images=names))


@pytest.fixture
def site(tmp_path: Path) -> Site:
    return Site(tmp_path)


def test_an_upload_stays_for_the_grace_after_its_maker_last_spoke_of_it(site: Site) -> None:
    image = site.image(1)
    uploaded = site.blobs.names()
    site.now += GRACE_S - 1
    assert site.clean() == uploaded
    (kept,) = sorted(uploaded - {image.name})[:1]
    assert site.inventory.hear(kept)
    site.now += GRACE_S - 1
    assert site.clean() == {kept}
    site.now += 2
    assert site.clean() == set()


def test_an_unfinished_image_stays_for_as_long_as_its_maker_speaks_of_its_blobs(site: Site) -> None:
    """A large one is on its way for hours."""
    image = site.image(1)
    site.inventory.publish(image.name, complete=False)
    for _ in range(3):
        site.now += GRACE_S - 1
        site.inventory.hear(next(iter(image.blobs)))
        assert site.inventory.forget_images() == []
    site.now += GRACE_S
    assert site.inventory.forget_images() == [image.name]


@pytest.mark.parametrize("harm", ["damaged", "of a newer release", "known to others", "retained"])
def test_an_image_that_nobody_knows_any_more_does_not_keep_garbage_for_ever(site: Site, harm: str) -> None:
    """Its manifest rotted while the node was away, so nobody can tell which blobs it needs."""
    image = site.image(1)
    disk = FakeDisk()
    manifest = MAGIC + b"of another format" if harm == "of a newer release" else image.manifest
    name = hashlib.sha256(manifest).hexdigest()
    disk.make_folder("published")
    disk.make_folder(folder_of(name))
    for path, data in {file_of(name, len(manifest)): manifest, f"published/{name}": b"a note"}.items():
        file = disk.create(path)
        file.write((data,), 0)
        file.sync()
        file.close()
    if harm != "of a newer release":
        disk.damage(file_of(name, len(manifest)), 40)
    site.blobs = Blobs(disk)
    site.restart()
    assert list(site.blobs.unreadable) == [name]
    if harm == "retained":
        site.retain(replace(image, name=name))
    site.inventory.forget_damaged({name} if harm == "known to others" else set())
    assert list(site.blobs.unreadable) == ([] if harm == "damaged" else [name])


def test_after_a_restart_the_grace_begins_anew(site: Site) -> None:
    site.image(1)
    uploaded = site.blobs.names()
    site.now += 10 * GRACE_S
    site.restart()
    assert site.clean() == uploaded
    site.now += GRACE_S
    assert site.clean() == set()


def test_what_is_named_while_garbage_is_collected_stays(site: Site) -> None:
    """The collector has looked, and then the maker publishes."""
    image = site.image(1)
    site.now += GRACE_S
    garbage = site.inventory.survey().unnamed
    assert garbage == site.blobs.names()
    assert site.inventory.publish(image.name, complete=False) == 0
    assert not any([site.inventory.drop_unnamed(blob) for blob in garbage])


def test_what_only_a_superseded_image_lists_goes_at_once(site: Site) -> None:
    old = site.image(1)
    site.inventory.publish(old.name, complete=True)
    new = site.image(2, base=fake_subset(old, 4))
    site.inventory.publish(new.name, complete=True)
    assert site.clean() >= {old.name, new.name}
    site.retain(new)
    left = site.clean()
    assert left == {new.name} | {blob for blob in new.blobs if site.belongs(blob)}
    assert site.inventory.survey().missing == set()


def fake_subset(image: FakeImage, count: int) -> FakeImage:
    """Return the image as if it had only some of its blobs."""
    return replace(image, blobs=dict(list(image.blobs.items())[:count]))


def test_only_an_older_image_that_is_not_retained_is_forgotten(site: Site) -> None:
    pinned, old, kept, newer = (site.image(n) for n in (1, 2, 3, 4))
    for image in (pinned, old, kept, newer):
        site.inventory.publish(image.name, complete=True)
    assert site.inventory.forget_images() == []
    site.retain(pinned, kept)
    assert site.inventory.forget_images() == [old.name]
    assert site.blobs.images.keys() == {pinned.name, kept.name, newer.name}


@pytest.mark.parametrize("known", [False, True], ids=["unknown here", "not complete here"])
def test_no_image_is_forgotten_for_one_that_is_not_complete_here(site: Site, known: bool) -> None:
    """The node was away: with the older image it would lose the only one that it knows to be whole."""
    old = site.image(1)
    site.inventory.publish(old.name, complete=True)
    new = site.image(2)
    if known:
        site.inventory.publish(new.name, complete=False)
    site.retain(new)
    assert site.inventory.forget_images() == []
    site.inventory.publish(new.name, complete=True)
    assert site.inventory.forget_images() == [old.name]


def test_the_image_with_the_latest_log_is_never_forgotten_for_one_that_needs_more(site: Site) -> None:
    """Of two makers, one began earlier and took longer. The node may have given up log that only its image needs."""
    slow = site.image(1, log=3 * SEGMENT)
    quick = site.image(2)
    for image in (slow, quick):
        site.inventory.publish(image.name, complete=True)
    given_up = site.inventory.log_start
    site.retain(slow)
    assert site.inventory.forget_images() == []
    site.retain(quick)
    assert site.inventory.forget_images() == [slow.name]
    assert site.inventory.log_start == given_up


def test_an_image_stays_while_an_instance_attaches_to_it(site: Site) -> None:
    old = site.image(1)
    new = site.image(2)
    for image in (old, new):
        site.inventory.publish(image.name, complete=True)
    site.inventory.use(old.name)
    site.retain(new)
    site.now += ATTACH_S - 1
    assert site.inventory.forget_images() == []
    assert [round(each.unused) for each in site.inventory.list_images() if each.manifest == old.name] == [ATTACH_S - 1]
    site.now += 2
    assert site.inventory.forget_images() == [old.name]


def test_an_image_stays_while_an_instance_reads_its_pages_also_over_a_restart_of_the_node(site: Site) -> None:
    """The instance says so every other second, and the node may drop images before that."""
    old = site.image(1)
    new = site.image(2)
    for image in (old, new):
        site.inventory.publish(image.name, complete=True)
    site.inventory.read(old.name)
    site.retain(new)
    site.now += ATTACH_S - 1
    assert site.inventory.forget_images() == []
    assert min(each.unused for each in site.inventory.list_images()) > ATTACH_S  # so the log since then may go
    site.restart()
    site.retain(new)
    site.now += ATTACH_S - 1
    assert site.inventory.forget_images() == []
    site.now += 2
    assert site.inventory.forget_images() == [old.name]


def test_an_image_below_the_cutoff_is_refused(site: Site) -> None:
    late = site.image(1)
    new = site.image(2)
    site.inventory.publish(new.name, complete=True)
    site.retain(new)
    with pytest.raises(ImageOutdated):
        site.inventory.publish(late.name, complete=True)
    assert site.blobs.images.keys() == {new.name}


def test_an_image_whose_maker_gave_up_is_forgotten_and_a_complete_one_is_not(site: Site) -> None:
    done = site.image(1)
    unfinished = site.image(2)
    site.inventory.publish(done.name, complete=True)
    site.inventory.publish(unfinished.name, complete=False)
    site.now += GRACE_S - 1
    site.inventory.publish(unfinished.name, complete=False)
    site.now += GRACE_S - 1
    assert site.inventory.forget_images() == []
    site.restart()
    site.now += GRACE_S + 1
    assert site.inventory.forget_images() == [unfinished.name]


def test_a_node_says_how_many_blobs_it_lacks(site: Site) -> None:
    image = site.image(1)
    mine = {blob for blob in image.blobs if site.belongs(blob)}
    lost = sorted(mine)[0]
    site.blobs.drop(lost)
    assert site.inventory.publish(image.name, complete=False) == 1
    view = site.inventory.survey()
    assert (view.missing, view.awaited) == (set(), {lost})
    site.inventory.publish(image.name, complete=True)
    assert site.inventory.survey().missing == {lost}


def test_blobs_follow_the_configuration_and_a_node_that_may_stay_gives_nothing_away(site: Site) -> None:
    image = site.image(1, blobs=300)  # a third of those here will belong elsewhere
    site.inventory.publish(image.name, complete=True)
    mine = {blob for blob in image.blobs if site.belongs(blob)}
    more = Member(id=MemberId("p0"), name="p0", zone="a")
    site.config = replace(site.config, revision=2, page_nodes=(more,))
    leaving = {blob for blob in mine if not site.belongs(blob)}
    view = site.inventory.survey()
    assert (view.leaving, view.missing, view.version) == (leaving, set(), (1, 2))
    assert 0 < len(leaving) < len(mine)
    assert not site.inventory.drop_leaving(sorted(mine - leaving)[0])
    assert site.inventory.drop_leaving(sorted(leaving)[0])
    joining = Joining(member=replace(SIX[0], id=MemberId("j"), name="j"), replaces=SIX[0].id)
    site.config = replace(site.config, generation=Generation(2), joining=joining, page_nodes=())
    assert site.inventory.survey().leaving == set()
    assert not site.inventory.drop_leaving(sorted(leaving)[1])


async def test_makers_are_answered_while_garbage_goes(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    for number in range(1, 8):
        site.image(number)
    site.now += GRACE_S
    remove = site.blobs.drop
    monkeypatch.setattr(site.blobs, "drop", lambda blob: (time.sleep(0.005), remove(blob)))

    def drop(thread: Background) -> None:
        for blob in site.inventory.survey().unnamed:
            site.inventory.drop_unnamed(blob)
            thread.pause(0)

    thread = Background("garbage", Pace(share=SHARE), busy=lambda: False, failed=lambda error: None)
    thread.start(lambda: drop(thread))
    gone = list[int]()  # blobs that went while one question was answered
    while before := len(site.blobs.names()):
        await asyncio.to_thread(site.inventory.hear, "f" * 64)
        gone.append(before - len(site.blobs.names()))
    thread.stop()
    assert len(gone) > 20
    assert max(gone) <= 2


def test_the_image_of_a_writer_stays_however_long_its_agent_is_silent(site: Site) -> None:
    old = site.image(1)
    new = site.image(2)
    site.protected = frozenset([old.name])
    for each in (old, new):
        site.inventory.publish(each.name, complete=True)
    site.retain(new)
    site.now += 2 * GRACE_S
    assert old.name in site.clean()
    site.protected = frozenset()
    assert old.name not in site.clean()


def test_a_lent_image_stays_whatever_the_leader_says(site: Site) -> None:
    old = site.image(1)
    new = site.image(2)
    site.config = replace(site.config, loans=(LentImage(clone="c", image=old.name),))
    site.retain(new)
    for each in (new, old):
        site.inventory.publish(each.name, complete=True)
    assert old.name in site.clean()
    site.config = replace(site.config, loans=())
    assert old.name not in site.clean()


def publish(site: Site, manifest: Manifest) -> int:
    data = render_manifest(manifest)
    site.upload(data, hashlib.sha256(data).hexdigest())
    return site.inventory.publish(hashlib.sha256(data).hexdigest(), complete=True)


def test_borrowed_blobs_are_missing_only_without_an_origin(site: Site) -> None:
    plain = parse_manifest(fake_image(site.folder, *[100] * 40, redo=SEGMENT).manifest)
    mine = set(filter(site.belongs, plain.blobs))
    site.config = replace(site.config, origins=(OriginVolume(cluster="source", config=site.config),))
    assert publish(site, replace(plain, loan=Loan(image="theirs", blobs=frozenset(plain.blobs)))) == 0
    assert (site.inventory.survey().missing, site.inventory.survey().borrowed) == (set(), 100 * len(mine))
    site.config = replace(site.config, origins=())
    assert (site.inventory.survey().missing, site.inventory.survey().borrowed) == (mine, 0)


def test_the_image_of_a_restore_that_was_not_elected_goes_although_it_lies_ahead(site: Site) -> None:
    own = site.image(1)
    other = parse_manifest(site.image(99).manifest)
    publish(site, replace(other, point=replace(other.point, system_identifier=987654)))
    site.inventory.publish(own.name, complete=True)
    site.retain(own)
    site.clean()
    assert site.blobs.images.keys() == {own.name}


def test_a_survey_holds_in_a_later_generation_only_with_the_same_nodes(site: Site) -> None:
    view = site.inventory.survey()
    later = replace(site.config, generation=Generation(2), revision=2)
    new = replace(SIX[5], id=MemberId("new"), name="new")
    assert view.holds_for(later)
    assert not view.holds_for(replace(later, joining=Joining(member=new, replaces=SIX[5].id)))
    assert not view.holds_for(replace(later, members=(*SIX[:5], new)))


def publish_own_image(site: Site, number: int) -> str:
    """Publish the image of a Snapshot, and return its name."""
    manifest = parse_manifest(site.image(number).manifest)
    data = render_manifest(replace(manifest, point=replace(manifest.point, epoch=Epoch(0))))
    name = hashlib.sha256(data).hexdigest()
    site.upload(data, name)
    site.inventory.publish(name, complete=True)
    return name


@pytest.mark.parametrize("is_lent", [False, True])
def test_an_old_snapshots_image_waits_for_its_loan_and_goes_with_it(tmp_path: Path, is_lent: bool) -> None:
    site = Site(tmp_path)
    newest = site.image(9)
    site.inventory.publish(newest.name, complete=True)
    site.inventory.retain([newest.name])
    own = publish_own_image(site, 2)
    site.restart().retain([newest.name])
    site.now += GRACE_S / 2
    assert own in site.clean()
    if is_lent:
        site.config = replace(site.config, loans=(LentImage(clone="a", image=own), LentImage(clone="b", image="lost")))
        assert site.inventory.survey().loans_missing == ("lost",)
    site.now += GRACE_S
    assert (own in site.clean()) == is_lent
    site.config = replace(site.config, loans=())
    assert own not in site.clean()


def test_a_snapshots_image_replaces_neither_log_nor_images(tmp_path: Path) -> None:
    site = Site(tmp_path)
    site.inventory.retain([publish_own_image(site, 9)])  # as a page node does
    site.inventory.publish(site.image(8).name, complete=True)
    assert site.inventory.log_start == 8 * SEGMENT
