"""The program that searches the transaction log for `borealis history`, in a pod of its own.

It reads the same environment variables as the materializer, but starts no database server.
"""

import math
import os
import secrets
from collections.abc import Callable
from contextlib import aclosing
from typing import Final

import uvloop

from borealis_engine.contract import names
from borealis_engine.contract.jobs import JobFailed
from borealis_engine.contract.transactions import SearchResult, TransactionQuery
from borealis_engine.instance.agent.undo.search.search import TransactionSearch
from borealis_engine.instance.agent.undo.search.stretches import SearchStart, plan_stretches
from borealis_engine.instance.agent.undo.search.volume import SearchedVolume
from borealis_engine.main.encryption import read_kms_key
from borealis_engine.main.engines import choose_engine, load_scan
from borealis_engine.main.environment import Environment
from borealis_engine.main.instance_program import read_backup, read_guests
from borealis_engine.offsite.backup.borrowed_backup import BorrowedBackup
from borealis_engine.offsite.backup.search import list_backup_starts
from borealis_engine.offsite.backup.store.errors import StoreFailed
from borealis_engine.service.host.errors import InstanceError
from borealis_engine.service.job import serve_job
from borealis_engine.volume.client.errors import VolumeError
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.encryption.errors import EncryptionError
from borealis_engine.volume.kms.errors import KmsError
from borealis_engine.volume.kms.wrapping import unwrap_ring
from borealis_engine.volume.proto.backup import ObjectMalformed
from borealis_engine.volume.transport.tls import load_tls

NICE: Final = 5  # as the materializer


def open_members(environment: Environment) -> Members:
    """Return what this process needs to access the volume: its configuration, TLS credentials and data keys.

    Raise KmsError if the data keys cannot be decrypted.
    """
    volume = environment.volume()
    key = read_kms_key(environment, volume)
    certificates = environment.folder(names.ENV_TLS_DIR, "mount the Secret <cluster>-tls-instance")
    source_secret = environment.optional_folder(names.ENV_SOURCE_SECRET_DIR)
    return Members(
        tls=load_tls(certificates, cluster_uid=volume.cluster_uid),
        identity=secrets.token_hex(8),
        config=volume,
        guests=read_guests(environment, volume),
        backup=BorrowedBackup(volume.backup_read, source_secret) if volume.backup_read else None,
        keys=unwrap_ring(key, volume.key_ring) if key and volume.key_ring else None,
    )


async def list_starts(
    environment: Environment,
    members: Members,
    volume: SearchedVolume,
    tell: Callable[[str], None],
    warn: Callable[[str], None],
    since: float = -math.inf,
) -> tuple[list[SearchStart], list[SearchStart]]:
    """Return the page images in the volume, and those in the backup if the log from `since` on may need them."""
    backup = read_backup(environment, names.ENV_BACKUP, names.ENV_BACKUP_SECRET_DIR)
    tell("asking the storage nodes")
    in_volume = await volume.list_starts()
    # With a second image from before the period, the volume also has the beginning of a long transaction
    if backup and sum(each.made_at <= since for each in in_volume) < 2:
        tell("listing the backup")
        try:
            return in_volume, await list_backup_starts(*backup, members)
        except (StoreFailed, ObjectMalformed) as error:
            warn(f"the backup was not searched: {error}")
    return in_volume, []


async def search_log(query: TransactionQuery, tell: Callable[[str], None]) -> SearchResult:
    """Search the volume's transaction log for `query`. Log that the volume has deleted is read from the backup."""
    environment = Environment()
    members = open_members(environment)
    async with aclosing(SearchedVolume(members, environment.text(names.ENV_ZONE, "", ""))) as volume:
        search = TransactionSearch(query, volume, load_scan(choose_engine(os.environ)), tell)
        starts = await list_starts(environment, members, volume, tell, search.notes.append, query.since)
        return await search.scan_all(plan_stretches(*starts, query))


def answer_query(request: str, tell: Callable[[str], None]) -> str:
    """Search the transaction log for a JSON `TransactionQuery`, and return the `SearchResult` as JSON."""
    try:
        return uvloop.run(search_log(TransactionQuery.from_json(request), tell)).to_json()
    except (VolumeError, InstanceError, EncryptionError, KmsError) as error:
        raise JobFailed(f"the log cannot be searched: {error}", code="Unavailable") from error


def main() -> None:
    """Run the transaction log search that `borealis history` requested, at low CPU priority, and print the result."""
    os.nice(NICE)
    serve_job(answer_query)


if __name__ == "__main__":
    main()
