"""The commands `borealis-storage backup ls` and `verify`: the backups in an object store, for people."""

import argparse
import hashlib
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Final, TypeAlias

from borealis_engine.backup.contents import Contents, find_backups
from borealis_engine.backup.holds import list_holds
from borealis_engine.backup.loans import list_borrowers
from borealis_engine.backup.object_store import ObjectStore, StoreFailed
from borealis_engine.contract.volume import format_lsn
from borealis_engine.main.printing import align, complain, describe_size, describe_time, print_lines
from borealis_engine.main.subcommands import Commands, add_command
from borealis_engine.proto.backup import BLOBS, ObjectMalformed, parse_log

DONE, DAMAGED, UNREADABLE = 0, 1, 2  # exit statuses
PROGRESS_S: Final = 2.0
NOTES: Final = """\
URL is that of spec.backup. The credentials come from the environment, under the names that SDKs use: AWS_ACCESS_KEY_ID,
AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_ENDPOINT_URL and so on. No cluster is needed, and nothing is changed.

exit status:
  0  done; `verify`: all good
  1  `verify` found damage
  2  the store cannot be read, or has no backup

examples:
  borealis-storage backup ls s3://backups/production
  borealis-storage backup verify s3://backups/production shop
"""
Command: TypeAlias = Callable[[ObjectStore], Awaitable[int]]


def add_commands(commands: Commands) -> None:
    """Add the command `backup`. It sets `work` in the namespace: a function that returns the exit status."""
    add = partial(add_command, notes=NOTES)
    group = add(commands, "backup", "look at backups in an object store").add_subparsers(
        metavar="COMMAND", required=True
    )
    ls = add(group, "ls", "list the backups, and from when to when each cluster can be restored", _list)
    verify = add(group, "verify", "read all that a restore needs, and check the digests", _verify)
    for parser in (ls, verify):
        parser.add_argument("url", metavar="URL")
    verify.add_argument("cluster", metavar="CLUSTER")


async def _list(given: argparse.Namespace) -> int:
    return await run_on_store(list_backups, given.url, None)


async def _verify(given: argparse.Namespace) -> int:
    return await run_on_store(partial(verify_backup, cluster=given.cluster), given.url, None)


async def run_on_store(command: Command, url: str, secret: Path | None) -> int:
    """Return the exit status of a command; the store's errors are printed."""
    try:
        return await command(ObjectStore(url, secret))
    except (StoreFailed, ObjectMalformed) as error:
        complain(str(error))
        return UNREADABLE


async def list_backups(store: ObjectStore, only: str = "") -> int:
    """Print the backups of all clusters, or of those with the name `only`."""
    rows = []
    snapshots, loans = list[tuple[str, ...]](), list[tuple[str, ...]]()
    for cluster in [only] if only else await store.list_folders():
        for contents in await find_backups(store, cluster):
            await contents.read()
            about, found = await contents.about(), contents.find_restorable()
            since = until = "-"
            if found:
                until = describe_time(await contents.find_completion(found[-1]))
                since = describe_time(next(each.image.made_at for each in found if each.end == found[-1].end))
            size = sum(each.size for each in await store.list(contents.folder))
            rows.append((cluster, since, until, describe_size(size), about.major, about.master_username, about.uid))
            pins = dict.fromkeys(hold.pin for hold in await list_holds(contents))
            snapshots += [(pin.name.partition("_")[0], cluster, format_lsn(pin.lsn), about.uid) for pin in pins]
            borrowers = await list_borrowers(contents)
            loans += [(uid, describe_time(at), cluster, about.uid) for uid, at in borrowers.items()]
    heads = ("CLUSTER", "RESTORABLE FROM", "TO", "STORED", "ENGINE", "MASTER USER", "UID")
    print_lines(align(heads, rows) if rows else [f"{store.url} has no backup"])
    if snapshots:
        print_lines(["", *align(("SNAPSHOT", "CLUSTER", "LSN", "UID"), snapshots)])
    if loans:
        print_lines(["", *align(("STILL READ BY UID", "LAST SEEN", "CLUSTER", "UID"), loans)])
    return DONE


async def verify_backup(store: ObjectStore, cluster: str) -> int:
    """Read the backups of a cluster, and print what is damaged."""
    backups = await find_backups(store, cluster)
    if not backups:
        raise StoreFailed(f"{store.url} has no backup of a cluster {cluster!r}; `backup ls` lists those that it has")
    wrong, count, size, told_at = list[str](), 0, 0, time.monotonic()
    for contents in backups:
        async for name, read, fault in _check(contents):
            count, size = count + 1, size + read
            wrong += [f"{name}: {fault}"] if fault else []
            if time.monotonic() - told_at > PROGRESS_S:
                told_at = time.monotonic()
                complain(f"{count} objects read, {describe_size(size)}")
    read_all = f"objects: {count}, {describe_size(size)}"
    print_lines([*wrong, f"damaged or missing: {len(wrong)}; {read_all}" if wrong else f"all good; {read_all}"])
    return DAMAGED if wrong else DONE


async def _check(contents: Contents) -> AsyncIterator[tuple[str, int, str]]:
    """Yield the name and size of each object that a restore needs, and what is wrong with it."""
    await contents.read()
    blobs = {place for image in contents.images.values() for place in image.places}
    for name in (*sorted(span.name for span in contents.spans), *sorted(blobs)):
        try:
            data = await contents.store.get(contents.folder + name)
            if not name.startswith(BLOBS):
                parse_log(data)
            fault = name.startswith(BLOBS) and hashlib.sha256(data).hexdigest() != name.rpartition("/")[2]
            yield name, len(data), "its bytes are not those that it is named for" if fault else ""
        except (StoreFailed, ObjectMalformed) as error:
            yield name, 0, str(error)
