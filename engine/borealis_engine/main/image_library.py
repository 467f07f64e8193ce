"""The images of a volume as a program sees them that runs in a storage pod: its environment and certificate do."""

import asyncio
import os
import secrets
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import Final

from borealis_engine.client.errors import BlobUnavailable
from borealis_engine.client.images import ImageClient, repeat
from borealis_engine.client.members import Members
from borealis_engine.contract import names
from borealis_engine.contract.volume import MemberId, parse
from borealis_engine.core.attachable import by_age
from borealis_engine.core.messages import ImageList
from borealis_engine.core.quorum import elects, sixes
from borealis_engine.core.retention import ATTACH_S
from borealis_engine.main.environment import Environment
from borealis_engine.main.printing import complain
from borealis_engine.postgres.image_reader import read_tree
from borealis_engine.proto.manifest import Manifest, ManifestMalformed, parse_manifest
from borealis_engine.proto.tree import FileTree
from borealis_engine.store.disk import ReadOnlyDisk
from borealis_engine.store.errors import StoreError
from borealis_engine.store.member import read_volume
from borealis_engine.transport.tls import load_tls

NO_IMAGE: Final = "no images yet: the first one is made once there is enough log (spec.storage.replayTarget)"
ATTEMPTS: Final = 3  # to hear all members, a second each
SHORT: Final = 12  # characters of a name that are enough for people


class ImagesUnavailable(Exception):
    """The storage nodes do not answer, or there is no such image. The message says which there are."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageLibrary:
    """The images of a volume, as the storage nodes that answered know them."""

    members: Members
    images: ImageClient
    lists: Mapping[MemberId, ImageList]
    manifests: Mapping[str, Manifest]  # by name, newest first

    def find(self, prefix: str) -> str:
        """Return the full name of an image; the newest one without a `prefix`."""
        found = [name for name in self.manifests if name.startswith(prefix)]
        if not self.manifests:
            raise ImagesUnavailable(NO_IMAGE)
        if not found or (prefix and len(found) > 1):
            what = f"several images begin with {prefix}" if found else f"there is no image {prefix}"
            raise ImagesUnavailable(f"{what}; there are {', '.join(name[:SHORT] for name in self.manifests)}")
        return found[0]

    def holders(self, name: str) -> set[MemberId]:
        """Return the members that know an image to be complete."""
        known = {member: {i.manifest for i in each.images if i.complete} for member, each in self.lists.items()}
        return {member for member, images in known.items() if name in images}

    def reasons(self, name: str) -> str:
        """Return in words what needs an image, by the rules of `core.retention`."""
        six = sixes(self.members.config)
        counted = [image for image in self.manifests if elects(six, self.holders(image))]
        if name not in counted:
            return "its maker, which publishes it" if name == next(iter(self.manifests)) else "nothing: it goes soon"
        found = ["the newest one"] if counted[:1] == [name] else []
        for pin in self.members.config.pins or ():
            fit = (image for image in counted if self.manifests[image].point.end <= pin.lsn)
            found += [pin.name] if next(fit, "") == name else []
        if any(i.manifest == name and i.unused < ATTACH_S for each in self.lists.values() for i in each.images):
            found.append("whoever reads it now")
        return ", ".join(found) or "nothing: it goes soon"

    @asynccontextmanager
    async def reading(self, name: str) -> AsyncIterator[FileTree]:
        """Return the files of an image, which the volume keeps until the block ends."""
        if (origins := self.members.config.origins) and (lent := self.manifests[name].loan.image):
            source = f"image {lent[:SHORT]} of {origins[0].cluster}"
            raise ImagesUnavailable(f"this clone borrows its pages from {source}: ask a storage node there")
        if (backup := self.members.config.origin_backup) and self.manifests[name].loan.image:
            raise ImagesUnavailable(f"this cluster borrows its pages from {backup.url}: wait until it is independent")
        holding = asyncio.create_task(repeat(partial(self.images.list_images, reading=name)))
        try:
            yield await read_tree(self.manifests[name], self.images.read)
        finally:
            holding.cancel()


@asynccontextmanager
async def open_library() -> AsyncIterator[ImageLibrary]:
    """Ask the storage nodes for their images. Raise ImagesUnavailable, ConfigInvalid, TlsInvalid or VolumeError."""
    members = _find_members()
    images = ImageClient(members, zone=os.environ.get(names.ENV_ZONE, ""))
    try:
        lists = await _list_patiently(images, members)
        manifests = await _read_manifests(images, lists)
        yield ImageLibrary(members=members, images=images, lists=lists, manifests=manifests)
    finally:
        await images.aclose()


async def _list_patiently(images: ImageClient, members: Members) -> dict[MemberId, ImageList]:
    """Return the lists of all members, some of which may be busy. Those that do not answer are named on stderr."""
    lists, silent = dict[MemberId, ImageList](), list[str]()
    for _ in range(ATTEMPTS):
        lists |= await images.list_images()
        silent = [member.name for member in members.config.everyone if member.id not in lists]
        if not silent:
            return lists
    if not lists:
        raise ImagesUnavailable("no storage node answers: see condition StorageHealthy of the DBCluster")
    complain(f"no answer from {', '.join(silent)}")
    return lists


async def _read_manifests(images: ImageClient, lists: Mapping[MemberId, ImageList]) -> dict[str, Manifest]:
    """Return the manifests of all known images, the newest first. Those that cannot be read are named on stderr."""
    known, manifests = {image.manifest: image for each in lists.values() for image in each.images}, {}
    for name in (image.manifest for image in sorted(known.values(), key=by_age, reverse=True)):
        try:
            manifests[name] = parse_manifest(await images.read_blob(name))
        except (BlobUnavailable, ManifestMalformed) as error:
            complain(f"image {name[:SHORT]} is left out, its manifest cannot be read: {error}")
    return manifests


def _find_members() -> Members:
    """Return the members by the newest configuration that this pod has: its environment is as old as the pod."""
    environment = Environment()
    config = environment.volume()
    folder = environment.folder(names.ENV_TLS_DIR, "mount the Secret <cluster>-tls-storage and give its absolute path")
    tls = load_tls(folder, cluster_uid=config.cluster_uid)
    members = Members(tls=tls, identity=secrets.token_hex(8), config=config)
    if data := environment.optional_folder(names.ENV_DATA_DIR):
        with suppress(StoreError, OSError, ValueError):
            members.configure(parse(read_volume(ReadOnlyDisk(data))))
    return members
