"""Reads Kubernetes objects from a user's manifest files, as `kubectl apply -f` does.

All are read and checked before the first is applied. An error names file, line and cause, and never a value.
"""

import base64
import re
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from borealis_engine.service.paths import is_dir
from borealis_manage.errors import CommandError

from borealis_local.errors import DocumentError
from borealis_local.machinery.documents import MAX_BYTES, Document, read_documents

STDIN: Final = Path("-")
SUFFIXES: Final = (".json", ".yaml", ".yml")  # of the files that are read in a folder
TEXT_MAPS: Final = {"Secret": ("data", "stringData"), "ConfigMap": ("data", "binaryData")}
NAME: Final = re.compile(r"(?!\.\.?$)[^/%?#\s\ud800-\udfff]+")  # what fits into a path; the server has each kind's rule
API_VERSION: Final = re.compile(r"([\w.-]+/)?\w+", re.ASCII)
_KINDS_OF_VALUE: Final = {bool: "a Boolean", int: "a number", float: "a number", list: "a list", dict: "a mapping"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Manifest:
    """A Kubernetes object, and its location in a manifest file."""

    object: Any = field(repr=False)
    file: str
    document: Document
    path: tuple[str | int, ...] = ()  # within the document, for an item of a List

    def blame(self, cause: str, *path: str | int) -> CommandError:
        """Return a CommandError that cites the file and line of the field at `path`."""
        return CommandError(f"{self.file}, line {self.document.find_line((*self.path, *path))}: {cause}")


def read_manifests(paths: Sequence[Path]) -> list[Manifest]:
    """Return the objects in files, folders and `-` (stdin). Raise CommandError if one is invalid, or none exists."""
    found = [manifest for path in paths for file in _list_files(path) for manifest in _read_file(file)]
    if paths and not found:
        raise CommandError(f"{_name(paths[0])}, line 1: there is no object; one begins with apiVersion and kind")
    return [item for manifest in found for item in _flatten(manifest)]


def _name(path: Path) -> str:
    return "standard input" if path == STDIN else str(path)


def _list_files(path: Path) -> list[Path]:
    try:
        if path == STDIN or not is_dir(path):
            return [path]
        files = sorted(file for file in path.iterdir() if file.suffix in SUFFIXES and not is_dir(file))
    except OSError as error:
        raise CommandError(f"cannot read {path}: {error.strerror}") from error
    if not files:
        raise CommandError(f"the folder {path} has no file that ends in {', '.join(SUFFIXES)}")
    return files


def _read_file(path: Path) -> list[Manifest]:
    try:
        if path == STDIN:
            data = sys.stdin.buffer.read(MAX_BYTES + 1)
        else:
            with path.open("rb") as file:
                data = file.read(MAX_BYTES + 1)
        return [Manifest(object=each.value, file=_name(path), document=each) for each in read_documents(data)]
    except OSError as error:
        remedy = "; for a URL, pipe it into `-f -`" if path.parts[:1] in (("http:",), ("https:",)) else ""
        raise CommandError(f"cannot read {_name(path)}: {error.strerror}{remedy}") from error
    except DocumentError as error:
        raise CommandError(f"{_name(path)}, {error}") from None


def _flatten(manifest: Manifest) -> Iterator[Manifest]:
    """Yield an object, or the items of a List. Items of a typed list such as `PodList` inherit their kind."""
    obj = manifest.object
    if not isinstance(obj, dict):
        raise manifest.blame("this is not a Kubernetes object; one begins with apiVersion and kind")
    kind = _require_text(manifest, "kind")
    if kind != "List" and not (kind.endswith("List") and "items" in obj):
        _check(manifest)
        yield manifest
        return
    if not isinstance(items := obj.get("items") or [], list):
        raise manifest.blame("items must be a list", "items")
    implied = {"apiVersion": obj.get("apiVersion"), "kind": kind.removesuffix("List")} if kind != "List" else {}
    for index, item in enumerate(items):
        whole = implied | item if isinstance(item, dict) else item
        yield from _flatten(replace(manifest, object=whole, path=(*manifest.path, "items", index)))


def _check(manifest: Manifest) -> None:
    kind = manifest.object["kind"]
    if not API_VERSION.fullmatch(_require_text(manifest, "apiVersion")):
        raise manifest.blame("apiVersion must be like v1 or borealis.dev/v1alpha1", "apiVersion")
    has_namespace = _find(manifest, "metadata", "namespace") not in (None, "")
    for key in ("name", "namespace") if has_namespace else ("name",):
        if not NAME.fullmatch(_require_text(manifest, "metadata", key)):
            raise manifest.blame(f"metadata.{key} must be like my-shop: lower case, digits and -", "metadata", key)
    for path in (("metadata", "labels"), ("metadata", "annotations"), *((key,) for key in TEXT_MAPS.get(kind, ()))):
        for key in _find_mapping(manifest, *path):
            _find_text(manifest, *path, key)
    for key, value in _find_mapping(manifest, "data").items() if kind == "Secret" else ():
        try:
            base64.b64decode(re.sub("[\r\n]", "", value or ""), validate=True)
        except ValueError:
            raise manifest.blame(f"data.{key} is not base64: plain text goes into stringData", "data", key) from None


def _find(manifest: Manifest, *path: str) -> Any:
    return _find_mapping(manifest, *path[:-1]).get(path[-1]) if path else manifest.object


def _find_mapping(manifest: Manifest, *path: str) -> dict[str, Any]:
    if not isinstance(value := _find(manifest, *path), dict | None):
        raise manifest.blame(f"{'.'.join(path)} must be a mapping: `key: value`, indented below it", *path)
    return value or {}


def _find_text(manifest: Manifest, *path: str) -> str:
    if not isinstance(value := _find(manifest, *path), str | None):
        raise manifest.blame(f"{'.'.join(path)} is {_KINDS_OF_VALUE[type(value)]}, not text: put it in quotes", *path)
    return value or ""


def _require_text(manifest: Manifest, *path: str) -> str:
    if not (value := _find_text(manifest, *path)):
        raise manifest.blame(f"{'.'.join(path)} is missing", *path)
    return value
