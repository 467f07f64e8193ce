"""Copies changed pages into a new page image's blobs, and records their locations in its file tree."""

from collections.abc import Collection, Iterator, Mapping, Set
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from borealis_engine.instance.cache.fetching.lazy_files import LazyFiles
from borealis_engine.instance.directory.changes import ChangedPages
from borealis_engine.instance.directory.page_copier import copy_pages
from borealis_engine.instance.images.blob_writer import BlobWriter
from borealis_engine.instance.images.file_rules import FileRules
from borealis_engine.instance.images.layering import plan_layer
from borealis_engine.instance.images.tree.file_tree import BATCH_EXTENTS, FileTree, TreeEditor
from borealis_engine.volume.proto.pages import CHUNK_PAGES, PackedLayer
from borealis_engine.volume.proto.tree import Extent, count_extents, count_pages, find_live

type Plan = dict[int, tuple[Extent, int]]  # of a file: what `plan_layer` returns, by the number of the extent
FILE_WEIGHT: Final = 8  # a file counts as so many extents of a batch, because it brings a bucket and lists into memory


@dataclass(frozen=True, slots=True, kw_only=True)
class FileEdit:
    """The parts of one file that a new page image has to write."""

    size: int
    changed: ChangedPages
    moving: Collection[int]  # extents that are written although no page of them may have changed


class TreeWriter:
    """Copies the changed pages of a data directory into the blobs of a new page image."""

    def __init__(self, data: Path, rules: FileRules, last: FileTree, blobs: BlobWriter, lazy: LazyFiles) -> None:
        self._data = data
        self._rules = rules
        self._lazy = lazy
        self._last = last
        self._blobs = blobs

    def write(self, editor: TreeEditor, edits: Mapping[str, FileEdit], emptied: Set[str]) -> None:
        """Copy the changed pages of the files in `edits` into new blobs, and record their locations with `editor`.

        `emptied` names the blobs that are being compacted. The edited extents' pages in those blobs are copied too.
        """
        for batch in _split_edits(edits):
            plans = self._plan(batch, emptied, editor.format)
            if editor.format < self._last.format:  # pages of unchanged files may be copied
                self._lazy.create_files({path for path, _, _ in _wanted(plans)})
            copying = copy_pages(
                self._data, self._rules, _wanted(plans), self._lazy, self._blobs.encryptor, editor.format
            )
            with closing(copying) as packed:
                written = {path: self._write_extents(plan, packed) for path, plan in plans.items()}
            for path, extents in written.items():
                editor.put_file(path, edits[path].size, extents)

    def _plan(self, edits: Mapping[str, FileEdit], emptied: Set[str], image_format: int) -> dict[str, Plan]:
        last = self._last
        sizes = last.nodes.wait_for(last.find_sizes(edits))
        keys = [(path, number) for path, edit in edits.items() for number in _list_affected(edit, sizes.get(path, 0))]
        before = last.nodes.wait_for(last.find_extents(keys))
        plans: dict[str, Plan] = {path: {} for path in edits}
        for path, number in keys:
            extent = before.get((path, number), ())
            pages = count_pages(edits[path].size, number)
            changed = edits[path].changed.get(number, 0)
            if image_format == 1:  # it cannot keep the smaller chunks of an image of format 2
                changed |= sum(live for layer, live in find_live(extent, pages) if layer.chunk_pages != CHUNK_PAGES)
            plans[path][number] = plan_layer(extent, number=number, pages=pages, changed=changed, emptied=emptied)
        return plans

    def _write_extents(self, plan: Plan, packed: Iterator[PackedLayer]) -> dict[int, Extent]:
        extents = dict[int, Extent]()
        for number, (kept, wanted) in plan.items():
            extents[number] = kept
            if wanted:
                layer = next(packed)
                extents[number] += (layer.placed(self._blobs.write(layer.data), wanted),)
        return extents


def _split_edits(edits: Mapping[str, FileEdit]) -> Iterator[dict[str, FileEdit]]:
    batch = dict[str, FileEdit]()
    weight = 0
    for path in sorted(edits):
        edit = batch[path] = edits[path]
        weight += FILE_WEIGHT + len(edit.changed) + len(edit.moving)
        if weight >= 2 * BATCH_EXTENTS:
            yield batch
            batch = {}
            weight = 0
    yield batch


def _list_affected(edit: FileEdit, last_size: int) -> list[int]:
    """Return the extents of a file to rewrite: those with changed pages, a new length, or pages being compacted."""
    extents = range(count_extents(edit.size))
    numbers = {*edit.changed, *edit.moving}
    if edit.size != last_size:
        numbers.update(range(count_extents(min(edit.size, last_size)) - 1, len(extents)))
    return sorted(filter(extents.__contains__, numbers))


def _wanted(plans: Mapping[str, Plan]) -> Iterator[tuple[str, int, int]]:
    for path, plan in plans.items():
        yield from ((path, number, wanted) for number, (_, wanted) in plan.items() if wanted)
