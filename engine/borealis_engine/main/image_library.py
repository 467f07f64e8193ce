"""Reads a volume's page images from inside a storage or instance pod, using that pod's environment and certificate.

Only an instance pod has the key of an encrypted volume. Reading manifests and verifying digests needs no key.
"""

import asyncio
import os
import secrets
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from borealis_engine.contract import names
from borealis_engine.contract.engines import ENGINES
from borealis_engine.contract.volume import Generation, MemberId, VolumeConfig, parse
from borealis_engine.instance.images.file_rules import FileRules
from borealis_engine.instance.images.image_reader import read_tree
from borealis_engine.instance.images.tree.file_tree import FileTree
from borealis_engine.main.engines import load_file_rules
from borealis_engine.main.environment import Environment
from borealis_engine.main.printing import complain
from borealis_engine.storage.disk.disk import ReadOnlyDisk
from borealis_engine.storage.disk.errors import StoreError
from borealis_engine.storage.disk.member import read_volume
from borealis_engine.volume.client.errors import BlobUnavailable
from borealis_engine.volume.client.images import ImageClient, repeat
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.client.page_requests import list_images
from borealis_engine.volume.core.attachable import by_age
from borealis_engine.volume.core.config_gossip import config_of
from borealis_engine.volume.core.journal import NOBODY
from borealis_engine.volume.core.messages import ImageList, ListImages
from borealis_engine.volume.core.quorum import elects, sixes
from borealis_engine.volume.core.retention import ATTACH_S
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.kms.errors import KmsError
from borealis_engine.volume.kms.wrapping import open_kms_key, unwrap_ring
from borealis_engine.volume.proto.manifest import Manifest, ManifestMalformed, parse_manifest
from borealis_engine.volume.transport.dial import converse
from borealis_engine.volume.transport.errors import NetError, RequestRefused
from borealis_engine.volume.transport.tasks import start_task, stop_tasks
from borealis_engine.volume.transport.tls import load_tls

NO_IMAGE: Final = "no images yet: the first one is made once there is enough log (spec.storage.replayTarget)"
WHERE_THE_KEY_IS: Final = "its files need the key, which storage pods never have; run the command in an instance pod"
NO_GENERATION: Final = Generation(0)  # no working volume has this generation
ATTEMPTS: Final = 3  # requests for the lists of all members, of up to a second each
SHORT: Final = 12  # length of an abbreviated image name


class ImagesUnavailable(Exception):
    """The storage nodes do not respond, or a page image does not exist or cannot be read from this pod."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageLibrary:
    """The page images of a volume, as listed by the storage nodes that responded."""

    members: Members
    images: ImageClient
    lists: Mapping[MemberId, ImageList]
    manifests: Mapping[str, Manifest]  # by name, newest first

    def find(self, prefix: str) -> str:
        """Return the full name of the page image that begins with `prefix`, or of the newest if `prefix` is empty."""
        found = [name for name in self.manifests if name.startswith(prefix)]
        found.sort(key=self._is_of_snapshot)
        if not self.manifests:
            raise ImagesUnavailable(NO_IMAGE)
        if not found or (prefix and len(found) > 1):
            what = f"several images begin with {prefix}" if found else f"there is no image {prefix}"
            raise ImagesUnavailable(f"{what}; there are {', '.join(name[:SHORT] for name in self.manifests)}")
        return found[0]

    def rules(self, name: str) -> FileRules:
        """Return the rules that describe the data files of the SQL engine that wrote page image `name`.

        Raise ImagesUnavailable if this release does not know that engine.
        """
        engine = self.manifests[name].point.engine
        if engine not in ENGINES:
            raise ImagesUnavailable(f"image {name[:SHORT]} is of the SQL engine {engine}: use a pod of a newer release")
        return load_file_rules(ENGINES[engine])

    def holders(self, name: str) -> set[MemberId]:
        """Return the members that have recorded a page image as complete."""
        known = {member: {i.manifest for i in each.images if i.complete} for member, each in self.lists.items()}
        return {member for member, images in known.items() if name in images}

    def reasons(self, name: str) -> str:
        """Describe why a page image is retained, by the rules of `core.retention`."""
        six = sixes(self.members.config)
        if self._is_of_snapshot(name) and name in self.members.config.lent:
            return "the Snapshot with this status.image"
        in_log = (image for image in self.manifests if not self._is_of_snapshot(image))
        counted = [image for image in in_log if elects(six, self.holders(image))]
        if name not in counted:
            return "its publication in progress" if name == next(iter(self.manifests)) else "nothing: expires soon"
        found = ["the newest one"] if counted[:1] == [name] else []
        for pin in self.members.config.pins or ():
            fit = (image for image in counted if self.manifests[image].point.end <= pin.lsn)
            found += [pin.name] if next(fit, "") == name else []
        if any(i.manifest == name and i.unused < ATTACH_S for each in self.lists.values() for i in each.images):
            found.append("a read in progress")
        return ", ".join(found) or "nothing: expires soon"

    def _is_of_snapshot(self, name: str) -> bool:
        return self.manifests[name].point.epoch == NOBODY

    def can_decrypt(self, name: str) -> bool:
        """Return whether a page image is unencrypted, or this pod has access to its key."""
        return self.manifests[name].encryption is None or _is_instance_pod()

    @asynccontextmanager
    async def reading(self, name: str) -> AsyncIterator[FileTree]:
        """Yield the file tree of a page image, and keep the storage nodes from deleting it until the block ends."""
        if not self.can_decrypt(name):
            raise ImagesUnavailable(f"image {name[:SHORT]} is encrypted: {WHERE_THE_KEY_IS}")
        manifest = self.manifests[name]
        async with self.holding(name):
            keys = await asyncio.to_thread(_unwrap_keys, self.members.config) if manifest.encryption else None
            yield await read_tree(manifest, self.images.read, keys)

    @asynccontextmanager
    async def holding(self, name: str) -> AsyncIterator[None]:
        """Pin a page image until the block ends, so that the storage nodes do not delete it."""
        origins = self.members.config.origins
        if origins and (lent := self.manifests[name].loan.image):
            source = f"image {lent[:SHORT]} of {origins[0].cluster}"
            raise ImagesUnavailable(f"this clone borrows its pages from {source}: ask a storage node there")
        if (backup := self.members.config.origin_backup) and self.manifests[name].loan.image:
            raise ImagesUnavailable(f"this cluster borrows its pages from {backup.url}: wait until it is independent")
        holding = start_task(
            repeat(partial(self.images.list_images, reading=name)), "the renewal of a page image's pin"
        )
        try:
            yield
        finally:
            await stop_tasks(holding)


@asynccontextmanager
async def open_library() -> AsyncIterator[ImageLibrary]:
    """Ask the storage nodes for their images. Raise ImagesUnavailable, ConfigInvalid, TlsInvalid or VolumeError."""
    members = _find_members()
    if _is_instance_pod():
        await _ask_for_config(members)
    images = ImageClient(members, zone=os.environ.get(names.ENV_ZONE, ""))
    try:
        lists = await _list_with_retries(images, members)
        manifests = await _read_manifests(images, lists)
        yield ImageLibrary(members=members, images=images, lists=lists, manifests=manifests)
    finally:
        await images.aclose()


async def _list_with_retries(images: ImageClient, members: Members) -> dict[MemberId, ImageList]:
    """Return each member's list of page images, retrying busy members. Report unreachable ones on stderr."""
    lists = dict[MemberId, ImageList]()
    silent = list[str]()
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
    known = {image.manifest: image for each in lists.values() for image in each.images}
    manifests = {}
    for name in (image.manifest for image in sorted(known.values(), key=by_age, reverse=True)):
        try:
            manifests[name] = parse_manifest(await images.read_blob(name))
        except (BlobUnavailable, ManifestMalformed) as error:
            complain(f"image {name[:SHORT]} is left out, its manifest cannot be read: {error}")
    return manifests


def _find_members() -> Members:
    """Return the volume's members. Prefer a newer configuration on disk to the one in the pod's environment."""
    environment = Environment()
    config = environment.volume()
    folder = environment.folder(names.ENV_TLS_DIR, "mount the Secret <cluster>-tls-storage and give its absolute path")
    tls = load_tls(folder, cluster_uid=config.cluster_uid)
    members = Members(tls=tls, identity=secrets.token_hex(8), config=config)
    if data := environment.optional_folder(names.ENV_DATA_DIR):
        with suppress(StoreError, OSError, ValueError):
            members.configure(parse(read_volume(ReadOnlyDisk(data))))
    return members


def _is_instance_pod() -> bool:
    return names.ENV_RUN_DIR in os.environ


async def _ask_for_config(members: Members) -> None:
    """Fetch the volume's configuration from the first storage node that answers, and store it in `members`.

    An instance pod has no copy on its disk. The request deliberately carries a wrong membership generation: the node
    refuses it, and attaches its whole configuration, including the wrapped key ring, to the refusal.
    """
    endpoint = replace(members.endpoint, generation=lambda: NO_GENERATION)
    for member in members.config.everyone:
        try:
            async with converse(endpoint, member) as conversation:
                await list_images(conversation, ListImages())
        except RequestRefused as error:
            if (config := config_of(error.refused)) is not None:
                members.configure(config)
                return
        except NetError:
            continue  # `_list_with_retries` reports the unreachable nodes


def _unwrap_keys(config: VolumeConfig) -> KeyRing:
    """Decrypt the volume's data keys through the KMS. Raise ImagesUnavailable with the reason if that fails."""
    if config.key_ring is None:
        raise ImagesUnavailable("no storage node gives the volume's key ring: see condition StorageHealthy")
    try:
        key = open_kms_key(config.kms_key_id, Environment().optional_folder(names.ENV_KMS_SECRET_DIR))
        return unwrap_ring(key, config.key_ring)
    except KmsError as error:
        raise ImagesUnavailable(f"spec.kmsKeyId {config.kms_key_id}: {error}") from error
