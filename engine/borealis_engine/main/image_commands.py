"""The commands `borealis-storage image ls`, `show`, `diff` and `verify`, which inspect a volume's page images.

They are read-only. The volume retains an image while they read it.
"""

import argparse
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Final

from borealis_engine.contract.tables import align, describe_size, describe_time
from borealis_engine.contract.volume import format_lsn
from borealis_engine.instance.images.file_rules import FileRules
from borealis_engine.instance.images.image_diff import compare_images
from borealis_engine.main.environment import ConfigInvalid
from borealis_engine.main.image_library import (
    NO_IMAGE,
    SHORT,
    WHERE_THE_KEY_IS,
    ImageLibrary,
    ImagesUnavailable,
    open_library,
)
from borealis_engine.main.printing import complain, indent, print_lines
from borealis_engine.main.subcommands import Commands, add_command
from borealis_engine.volume.client.blob_names import read_names
from borealis_engine.volume.client.errors import VolumeError
from borealis_engine.volume.proto.engine_tag import describe_engine
from borealis_engine.volume.proto.manifest import ManifestMalformed
from borealis_engine.volume.proto.pages import PAGE
from borealis_engine.volume.transport.errors import TlsInvalid

# Exit statuses
DONE = 0
DAMAGED = 1
UNREADABLE = 2

LARGEST: Final = 10  # relations that `show` lists
HOME: Final = "run it in a storage pod, as `kubectl exec quickstart-storage-0 -- borealis-storage image ls` does"
NOTES: Final = """\
An image is the whole database as of one point of the log. Name it as `ls` does, or by the first characters. Relations
are named by the path of their first file. Nothing is changed, and the volume keeps an image while it is read.

If the cluster is encrypted, `diff` and the relations of `show` need its key: run these in an instance pod. `ls` and
`verify` need no key.

exit status:
  0  done; `verify`: all good
  1  `verify` found a copy that is damaged or missing
  2  there is no such image, no storage node answers, or the key is not here

examples, in a storage pod (kubectl exec quickstart-storage-0 -- ...):
  borealis-storage image ls
  borealis-storage image show 3f2a9c01
  borealis-storage image diff 3f2a9c01 77b0e4d2
  borealis-storage image verify
"""
type Command = Callable[[ImageLibrary, argparse.Namespace], Awaitable[int]]


def add_commands(commands: Commands) -> None:
    """Add the `image` subcommands to the argument parser.

    Each sets `work` in the parsed arguments to a function that runs it and returns the exit status.
    """
    add = partial(add_command, notes=NOTES)
    group = add(commands, "image", "inspect the volume's page images").add_subparsers(metavar="COMMAND", required=True)
    add(group, "ls", "list the page images, newest first", partial(_run, _list))
    show = add(group, "show", "describe a page image, and list its largest relations", partial(_run, _show))
    diff = add(group, "diff", "list the relations that differ between two page images", partial(_run, _diff))
    verify = add(
        group,
        "verify",
        "read all copies of a page image on the storage nodes, and verify their checksums",
        partial(_run, _verify),
    )
    diff.add_argument("old", metavar="OLD")
    for parser, name in ((show, "IMAGE"), (diff, "NEW"), (verify, "IMAGE")):
        parser.add_argument("image", metavar=name, nargs="?", default="", help="default: the newest one")


async def _run(command: Command, given: argparse.Namespace) -> int:
    """Run a command; return its exit status."""
    try:
        async with open_library() as library:
            return await command(library, given)
    except (ConfigInvalid, TlsInvalid) as error:
        complain(f"{error}; or {HOME}")
    except (ImagesUnavailable, ManifestMalformed, VolumeError) as error:
        complain(str(error))
    return UNREADABLE


async def _list(library: ImageLibrary, given: argparse.Namespace) -> int:
    rows = []
    for name, manifest in library.manifests.items():
        point = manifest.point
        stored = manifest.stored_size
        place = describe_time(point.made_at), format_lsn(point.redo)
        sizes = describe_size(point.size), describe_size(stored)
        rows.append((name[:SHORT], *place, *sizes, _complete_on(library, name), library.reasons(name)))
    heads = ("IMAGE", "MADE", "POSITION", "DATABASE", "STORED", "COMPLETE ON", "NEEDED BY")
    print_lines(align(heads, rows) if rows else [NO_IMAGE])
    return DONE


def _complete_on(library: ImageLibrary, name: str) -> str:
    return f"{len(library.holders(name))} of {len(library.members.config.everyone)}"


async def _show(library: ImageLibrary, given: argparse.Namespace) -> int:
    name = library.find(given.image)
    manifest = library.manifests[name]
    copies = library.members.config.page_copies
    point = manifest.point
    stored = describe_size(manifest.stored_size)
    files = ""
    largest = [f"largest relations and files are not shown: {WHERE_THE_KEY_IS}"]
    if library.can_decrypt(name):
        async with library.reading(name) as tree:
            files = f"files: {tree.file_count}, "
            largest = _describe_largest(await tree.read_sizes(), library.rules(name))
    key_ids = sorted(key_id.hex() for key_id in manifest.encryption.key_ids) if manifest.encryption else []
    lines = (
        f"image       {name}",
        f"made        {describe_time(point.made_at)}",
        f"position    {format_lsn(point.redo)}, epoch {point.epoch}; consistent at {format_lsn(point.end)}",
        f"complete    on {_complete_on(library, name)} storage nodes",
        f"needed by   {library.reasons(name)}",
        f"database    {describe_size(point.size)}, {files}{describe_engine(point.engine, point.major)}",
        f"stored      {stored}, blobs: {manifest.blob_count}, copies of each: {copies}",
        *([f"encrypted   with data keys: {', '.join(key_ids)}"] if key_ids else ()),
    )
    print_lines([*lines, *largest])
    return DONE


def _describe_largest(files: Mapping[str, int], rules: FileRules) -> list[str]:
    sizes = Counter[str]()
    for path, size in files.items():
        sizes[rules.table_of(path) or path] += size
    largest = [(path, describe_size(size)) for path, size in sizes.most_common(LARGEST)]
    return ["largest relations and files", *indent(align(("PATH", "SIZE"), largest))]


async def _diff(library: ImageLibrary, given: argparse.Namespace) -> int:
    old = library.find(given.old)
    new = library.find(given.image)
    async with library.reading(old) as before, library.reading(new) as after:
        changes = await compare_images(before, after, library.rules(new), library.images.read)
    rows = [
        (each.table, each.pages, *map(describe_size, (each.pages * PAGE, each.old_size, each.new_size)))
        for each in changes
    ]
    pages = sum(each.pages for each in changes)
    summary = f"relations and files that differ: {len(changes)}, pages: {pages} ({describe_size(pages * PAGE)})"
    print_lines([*(align(("PATH", "PAGES", "BYTES", "OLD SIZE", "NEW SIZE"), rows) if rows else ()), summary])
    return DONE


async def _verify(library: ImageLibrary, given: argparse.Namespace) -> int:
    name = library.find(given.image)
    manifest = library.manifests[name]
    good = 0
    wrong = list[str]()
    async with library.holding(name):
        shards = [use.name for use in manifest.shards]
        for blob in (name, *shards, *await read_names(manifest, library.images.read)):
            for node, fault in (await library.images.check_copies(blob)).items():
                good += not fault
                wrong += [f"{node}: blob {blob[:SHORT]}: {fault}"] if fault else []
    size = describe_size(manifest.stored_size)
    read = f"image {name[:SHORT]}, blobs: {manifest.blob_count + 1}, {size}, good copies: {good}"
    remedy = "a node that runs fetches what it lacks from the others by itself: verify again in a minute"
    summary = f"damaged or missing copies: {len(wrong)}; {remedy}; {read}" if wrong else f"all good; {read}"
    print_lines([*wrong, summary])
    return DAMAGED if wrong else DONE
