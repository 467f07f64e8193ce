"""The commands `borealis-storage backup ls` and `verify`, which inspect the backups in an object store."""

import argparse
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from borealis_engine.main.printing import complain, print_lines
from borealis_engine.main.subcommands import Commands, add_command
from borealis_engine.offsite.backup.store.errors import StoreFailed
from borealis_engine.offsite.backup.store.object_store import ObjectStore
from borealis_engine.offsite.backup.store.report import render_checked, render_progress, render_summaries
from borealis_engine.offsite.backup.store.survey import check_backups, survey_backups
from borealis_engine.volume.proto.backup import ObjectMalformed

# Exit statuses
DONE = 0
DAMAGED = 1
UNREADABLE = 2
NOTES: Final = """\
URL is that of spec.backup. The credentials come from the environment, under the names that SDKs use: AWS_ACCESS_KEY_ID,
AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_ENDPOINT_URL and so on. No cluster is needed, and nothing is changed.

exit status:
  0  done; `verify`: all objects were read, and none is damaged. Only `borealis backup verify` tests a KMS key
  1  `verify` found damage
  2  the store or one of the backups cannot be read, or there is no backup

examples:
  borealis-storage backup ls s3://backups/production
  borealis-storage backup verify s3://backups/production shop
"""
type Command = Callable[[ObjectStore, argparse.Namespace], Awaitable[int]]


def add_commands(commands: Commands) -> None:
    """Add the `backup` subcommands to the argument parser.

    Each sets `work` in the parsed arguments to a function that runs it and returns the exit status.
    """
    add = partial(add_command, notes=NOTES)
    group = add(commands, "backup", "inspect backups in an object store").add_subparsers(
        metavar="COMMAND", required=True
    )
    ls = add(group, "ls", "list the backups and their restorable periods", partial(_run, _list))
    verify = add(
        group, "verify", "read everything that a restore needs, and verify the checksums", partial(_run, _verify)
    )
    for parser in (ls, verify):
        parser.add_argument("url", metavar="URL")
    verify.add_argument("cluster", metavar="CLUSTER")
    verify.add_argument(
        "--uid", default="", help="of one cluster, or of one of its histories; default: all that had the name"
    )


async def _list(store: ObjectStore, given: argparse.Namespace) -> int:
    print_lines(render_summaries(store.url, await survey_backups(store)))
    return DONE


async def _verify(store: ObjectStore, given: argparse.Namespace) -> int:
    def tell(count: int, size: int) -> None:
        complain(render_progress(count, size))

    checked = await check_backups(store, given.cluster, given.uid, tell)
    print_lines(render_checked(checked))
    if checked.faults:
        return DAMAGED
    return UNREADABLE if checked.unread else DONE


async def _run(command: Command, given: argparse.Namespace) -> int:
    """Run a `backup` subcommand and return its exit status. Object store errors are printed, not raised."""
    try:
        return await command(ObjectStore(given.url, None), given)
    except (StoreFailed, ObjectMalformed) as error:
        complain(str(error))
        return UNREADABLE
