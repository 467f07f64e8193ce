"""Deletes exported log records whose retention period has passed.

A log's retention is set by the last agent process that exported it. A deleted cluster cannot expire its own logs, so
each cluster also expires those of inactive clusters under the same URL.
"""

import logging
import time

from borealis_engine.contract.audit import render_time
from borealis_engine.offsite.audit.layout import DAY, ROOT, RUNS, name_folder
from borealis_engine.offsite.audit.stored_logs import open_logs
from borealis_engine.offsite.backup.store.errors import StoreFailed
from borealis_engine.offsite.backup.store.object_store import ObjectStore

log = logging.getLogger(__name__)


async def expire_logs(store: ObjectStore, own: str, run: str) -> None:
    """Delete exported audit and server log records that are past their retention period.

    This covers this cluster's folder, `own`, and the folders of other clusters that have exported nothing for a day.
    `run` identifies this agent process, which has recently written its heartbeat object. The current time is capped at
    the store's timestamp of that object, so a fast local clock cannot delete records early. Raise StoreFailed.
    """
    now = min(time.time(), (await store.describe(f"{own}{RUNS}/{run}")).written_at)
    await expire_folder(store, own, now)
    for cluster in await store.list_folders(ROOT):
        try:
            for folder in (name_folder(cluster, uid) for uid in await store.list_folders(f"{ROOT}/{cluster}")):
                if all(each.written_at < now - DAY for each in await store.list(folder + RUNS)):
                    await expire_folder(store, folder, now)
        except StoreFailed as error:  # the credentials may cover only this cluster's folder
            log.info("could not delete the expired logs of cluster %s: %s", cluster, error)


async def expire_folder(store: ObjectStore, folder: str, now: float) -> None:
    """Delete one cluster's exported log records that are older than their retention period.

    The object that describes an agent process (`AgentRun`) is kept a day longer, because it is needed to read and
    expire the records of that process.
    """
    logs = await open_logs(store, folder)
    if logs.damaged:  # such a run may have had a longer retention
        raise StoreFailed(f"{store.url}: {logs.damaged[0]} cannot be read: restore that object, or delete it")
    retention = logs.retention_days
    for name, days in retention.items():
        async for page in logs.scan_batches(name, before=render_time(now - days * DAY)):
            if page:
                await store.delete([folder + batch.name for batch in page])
    oldest = render_time(now - (max(retention.values(), default=0) + 1) * DAY)
    if runs := [f"{folder}{RUNS}/{run.run}" for run in logs.runs if run.at < oldest]:
        await store.delete(runs)
