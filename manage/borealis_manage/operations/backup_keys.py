"""Verifies that the data keys in an object store can be unwrapped, and rewraps them under the newest KMS key version.

A cluster rewraps its keys by itself, but only while it writes to that store (docs/design/backup.md#earlier-histories).
"""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from borealis_engine.contract.backup import find_owner
from borealis_engine.contract.encryption import KMS_KEY_FORMS, KMS_KEY_ID, SECRET_SCHEME, WrappedRing, is_in_aws
from borealis_engine.offsite.audit.layout import ROOT, RUNS, name_folder
from borealis_engine.offsite.audit.stored_logs import open_logs
from borealis_engine.offsite.backup.store.contents import find_backups
from borealis_engine.offsite.backup.store.key_ring import RINGS, read_key_ring, replace_key_ring
from borealis_engine.offsite.backup.store.object_store import ObjectStore
from borealis_engine.offsite.backup.store.survey import Checked
from borealis_engine.volume.kms.errors import KeyRefused, KmsError, KmsUnreachable
from borealis_engine.volume.kms.key import KmsKey
from borealis_engine.volume.kms.wrapping import open_kms_key, unwrap_ring, wrap_ring

from borealis_manage.errors import InvalidArgument, NotFound, OperationFailed, RequestFailed
from borealis_manage.kube.client import ApiClient
from borealis_manage.operations.backups import UID
from borealis_manage.operations.copy_keys import AskedKey
from borealis_manage.operations.object_stores import StoreAccess, mount_keys, read_keys, read_store
from borealis_manage.phrases import Argument, see
from borealis_manage.progress import Progress

KMS_SECRET: Final = Argument("kms-secret")


@dataclass(frozen=True, slots=True, kw_only=True)
class Rewrapped:
    """The result of re-encrypting the data keys of a backup or of exported logs under the newest KMS key version.

    `previous_version` equals `version` if the keys were already up to date.
    """

    folder: str
    kms_key_id: str
    previous_version: str
    version: str


def require_encryption(store: StoreAccess, checked: Checked, asked: AskedKey) -> Checked:
    """Return the verification result `checked`, with an error added for each backup that is wrongly unencrypted.

    A backup should be encrypted if the user specified a key in `asked`, or if its cluster exists and is encrypted.
    """
    faults = [*checked.faults]
    for uid in checked.unencrypted:
        if store.spec.get("storageEncrypted") and find_owner(uid) == find_owner(store.uid):
            faults.append(f"the backup is not encrypted, although its cluster is: it may be forged (uid {uid})")
        elif asked.key_id or asked.secret:
            faults.append(f"the backup is not encrypted, so the key cannot be tested on it (uid {uid})")
    return replace(checked, faults=faults)


def check_keys(
    connect: Callable[[], ApiClient], store: StoreAccess, checked: Checked, asked: AskedKey, progress: Progress
) -> Checked:
    """Check that each backup's data keys can be decrypted with its KMS key. Return `checked` with any errors added.

    An external KMS is called only if the user specified a key or a Secret in `asked`, because the KMS may authorize the
    cluster's pods but not this machine. Keys that could not be tested remain in the result's `unopened`.
    """
    if asked.key_id and not re.fullmatch(KMS_KEY_ID, asked.key_id):
        problem = f"{asked.key_id!r} is not a valid key ID"
        raise InvalidArgument(problem, field=Argument("kms-key-id"), remedy=f"use {KMS_KEY_FORMS}")
    faults = [*checked.faults]
    unopened = dict[str, WrappedRing]()
    for uid, stored in checked.unopened.items():
        ring = rename_key(stored, asked.key_id) if asked.key_id else stored
        is_in_reach = ring.kms_key_id.startswith(SECRET_SCHEME) and (store.uid or store.secret)
        if not (asked.key_id or asked.secret or is_in_reach):
            unopened[uid] = stored
            continue
        try:
            with _open_key(connect, ring, asked.secret) as key:
                unwrap_ring(key, ring)
        except KeyRefused as error:
            faults.append(f"{RINGS}: {error} (uid {uid})")
        except (KmsUnreachable, NotFound, RequestFailed) as error:
            progress(f"{ring.kms_key_id} cannot be tried: {error}")
            unopened[uid] = stored
    return replace(checked, faults=faults, unopened=unopened)


def rewrap_keys(
    connect: Callable[[], ApiClient], store: StoreAccess, cluster: str, uid: str = "", kms_secret: str = ""
) -> list[Rewrapped]:
    """Re-encrypt the data keys of a cluster's backups and exported logs under the newest version of their KMS key.

    If the store has data from several clusters with this name, `uid` must select one. It does not default to the
    cluster that currently exists, because that cluster re-encrypts its keys by itself.

    The current cluster's `kmsSecret` is used only for its own data, because the same key name may refer to a different
    key under different credentials.
    """

    async def work(opened: ObjectStore) -> list[Rewrapped]:
        owner = await _choose_owner(opened, cluster, find_owner(uid))
        done = list[Rewrapped]()
        own = store.spec.get("kmsSecret", {}).get("name", "") if owner == find_owner(store.uid) else ""
        rewrap = partial(_rewrap, connect, kms_secret or own)
        for contents in await find_backups(opened, cluster):
            if find_owner(contents.uid) == owner and (ring := await read_key_ring(contents)):
                if (new := rewrap(ring)) != ring:
                    await replace_key_ring(contents, new)
                done.append(_describe(contents.folder, ring, new))
        logs = await open_logs(opened, name_folder(cluster, owner))
        run = logs.find_key_holder()
        if run and run.key_ring:
            if (new := rewrap(run.key_ring)) != run.key_ring:
                await opened.put(f"{logs.folder}{RUNS}/{run.run}", replace(run, key_ring=new).to_json().encode())
            done.append(_describe(logs.folder, run.key_ring, new))
        return done

    return read_store(store, work)


def rename_key(ring: WrappedRing, key_id: str) -> WrappedRing:
    """Return the wrapped data keys, marked to be decrypted with the KMS key `key_id`, such as a replica key.

    For AWS KMS, the recorded key version is cleared, because it refers to the original key.
    """
    return replace(ring, kms_key_id=key_id, version="" if is_in_aws(key_id) else ring.version)


def _describe(folder: str, old: WrappedRing, new: WrappedRing) -> Rewrapped:
    return Rewrapped(folder=folder, kms_key_id=new.kms_key_id, previous_version=old.version, version=new.version)


async def _choose_owner(store: ObjectStore, cluster: str, uid: str) -> str:
    """Return `uid` if given, or else the uid of the only cluster named `cluster` that has data in the store."""
    backups = {find_owner(each.uid) for each in await find_backups(store, cluster)}
    owners = sorted(each for each in backups.union(await store.list_folders(f"{ROOT}/{cluster}")) if uid in ("", each))
    if not owners:
        which = f"{cluster} with uid {uid}" if uid else cluster
        raise NotFound(f"{store.url} has neither a backup nor logs of {which}", remedy=see("backup ls"))
    if len(owners) > 1:
        problem = f"{store.url} has data of {len(owners)} clusters named {cluster} ({', '.join(owners)})"
        raise InvalidArgument(problem, field=UID, remedy=("choose one with ", UID), reason="Ambiguous")
    return owners[0]


def _rewrap(connect: Callable[[], ApiClient], secret: str, ring: WrappedRing) -> WrappedRing:
    """Re-encrypt a set of data keys under the newest version of their KMS key, unless they already use it."""
    try:
        with _open_key(connect, ring, secret) as key:
            new = wrap_ring(key, unwrap_ring(key, ring))
            unwrap_ring(key, new)  # verify it, because it will overwrite the only copy
    except KmsError as error:
        remedy = (
            "" if ring.kms_key_id.startswith(SECRET_SCHEME) else (KMS_SECRET, " names a Secret with the KMS's settings")
        )
        raise OperationFailed(f"{ring.kms_key_id}: {error}", remedy=remedy, reason=type(error).__name__) from error
    return ring if new.version == ring.version else replace(new, rotations=ring.rotations + 1)


@contextmanager
def _open_key(connect: Callable[[], ApiClient], ring: WrappedRing, secret: str) -> Iterator[KmsKey]:
    if ring.kms_key_id.startswith(SECRET_SCHEME):
        secret = ring.kms_key_id.removeprefix(SECRET_SCHEME)
    with mount_keys(read_keys(connect, secret, "the namespace that has it")) as folder:
        yield open_kms_key(ring.kms_key_id, folder if secret else None)
