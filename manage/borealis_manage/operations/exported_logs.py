"""Reads the audit log or the server log of a cluster from its object store. The cluster may be deleted."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime
from functools import cache
from typing import Final

from borealis_engine.contract.audit import LogName, RecordKind, render_time
from borealis_engine.contract.encryption import SECRET_SCHEME
from borealis_engine.offsite.audit.layout import ROOT, name_folder
from borealis_engine.offsite.audit.stored_logs import Record, StoredLogs, open_logs
from borealis_engine.offsite.backup.store.object_store import ObjectStore
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.kms.errors import KmsError
from borealis_engine.volume.kms.wrapping import open_kms_key, unwrap_ring

from borealis_manage.errors import InvalidArgument, InvalidState, NotFound, OperationFailed
from borealis_manage.kube.client import ApiClient
from borealis_manage.operations import clusters
from borealis_manage.operations.object_stores import StoreAccess, mount_keys, read_keys, read_store
from borealis_manage.phrases import Action, Argument, see

URL = Argument("url")
UID = Argument("uid")
FIELDS: Final = {LogName.AUDIT: "spec.audit", LogName.SERVER: "spec.serverLogExport"}


@dataclass(frozen=True, slots=True, kw_only=True)
class LogQuery:
    """Selects exported log records. `url`, `secret`, `uid` and `kms_secret` default to the cluster's own values."""

    cluster: str  # name; empty: the only one of the namespace
    log: LogName
    since: datetime | None = None
    user: str = ""  # a role or an identity; gaps are shown all the same
    url: str = ""
    secret: str = ""
    uid: str = ""
    kms_secret: str = ""


def read_records(connect: Callable[[], ApiClient], query: LogQuery, deliver: Callable[[Record], object]) -> None:
    """Read an exported log from the object store, and call `deliver` with each matching record in time order.

    If the query gives the store's URL, Kubernetes is contacted only to read Secrets.
    """
    connect = cache(connect)
    cluster, access = _find_store(connect, query)

    async def read(store: ObjectStore) -> None:
        logs = await _choose_logs(store, cluster, query.uid or access.uid, query.log)
        keys = _unwrap_keys(connect, logs, query.kms_secret or access.spec.get("kmsSecret", {}).get("name", ""))
        since = render_time(query.since.timestamp()) if query.since else ""
        async for record in logs.read(query.log, keys, since=since, now=time.time()):
            if not query.user or query.user in (record["role"], record["identity"]) or record["kind"] == RecordKind.GAP:
                deliver(record)

    read_store(access, read)


def _find_store(connect: Callable[[], ApiClient], query: LogQuery) -> tuple[str, StoreAccess]:
    """Return the name of the cluster, and the store of its logs."""
    if query.url and not query.cluster:
        raise InvalidArgument(("name the DBCluster whose log is at ", URL))
    if query.url:
        return query.cluster, StoreAccess(url=query.url, keys=read_keys(connect, query.secret), field="spec.logStore")
    try:
        live = clusters.select_cluster(connect(), connect().namespace, query.cluster)
    except NotFound as error:
        error.add_detail(("For a deleted cluster, name the object store with ", URL, " and ", Argument("secret")))
        raise
    name = live["metadata"]["name"]
    spec = live["spec"]
    key = next((key for key in ("logStore", "backup") if spec.get(key)), "")
    if not key:
        raise InvalidState(
            f"{name} has no object store for logs",
            field="spec.logStore",
            remedy=("set spec.logStore or spec.backup, or name a former one with ", URL),
        ).add_detail((Action("logs", name, "instances"), " shows what the pods still have"))
    keys = read_keys(connect, query.secret or spec[key].get("secret", {}).get("name", ""))
    return name, StoreAccess(
        url=spec[key]["url"], keys=keys, spec=spec, uid=clusters.volume_id(live), field=f"spec.{key}"
    )


async def _choose_logs(store: ObjectStore, cluster: str, uid: str, log: LogName) -> StoredLogs:
    """Return the exported logs of the cluster with `uid`.

    Without a uid, the store must have this kind of log from exactly one cluster named `cluster`.
    """
    found = {
        each: await open_logs(store, name_folder(cluster, each))
        for each in await store.list_folders(f"{ROOT}/{cluster}")
    }
    having = {each: logs for each, logs in found.items() if log in logs.retention_days}
    if uid in having or (len(having) == 1 and not uid):
        return having[uid or next(iter(having))]
    choices = "; ".join(f"uid {each}, last written at {logs.runs[-1].at}" for each, logs in having.items())
    if having and not uid:
        raise InvalidArgument(
            f"{store.url} has logs of {len(having)} clusters named {cluster} ({choices})",
            field=UID,
            reason="Ambiguous",
            remedy=("Give ", UID),
        )
    others = (". Others of that name, which ", UID, f" chooses: {choices}") if having else ()
    raise NotFound(
        f"{store.url} has no {log} log of {cluster}",
        field=FIELDS[log],
        remedy=(f"it takes {FIELDS[log]}; ", *see("status"), *others),
    )


def _unwrap_keys(connect: Callable[[], ApiClient], logs: StoredLogs, secret: str) -> KeyRing | None:
    """Decrypt and return the data keys of a cluster's exported logs. Return None if the logs are not encrypted.

    `secret` names the Secret with the settings for accessing the KMS.
    """
    run = logs.find_key_holder()
    if run is None or (wrapped := run.key_ring) is None:
        return None
    key_id = wrapped.kms_key_id
    if key_id.startswith(SECRET_SCHEME):
        secret = key_id.removeprefix(SECRET_SCHEME)
    with mount_keys(read_keys(connect, secret, "the namespace that has it")) as folder:
        try:
            return unwrap_ring(open_kms_key(key_id, folder if secret else None), wrapped)
        except KmsError as error:
            hint = (Argument("kms-secret"), " names a Secret with the KMS's settings")
            raise OperationFailed(
                f"the log is encrypted under {key_id}: {error}", remedy="" if key_id.startswith(SECRET_SCHEME) else hint
            ) from error
