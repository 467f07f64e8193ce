"""Sets of field paths, with which server-side apply tracks field ownership and compares two objects.

A path is a tuple of FieldsV1 elements (`f:name`, `k:{"name":"x"}`, `v:"x"`). A set holds the paths of leaf values, and
of the dicts and lists that a field manager created itself.
"""

import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from borealis_local.machinery.shape import Shape

type Path = tuple[str, ...]
type FieldSet = frozenset[Path]


@dataclass(frozen=True, slots=True, kw_only=True)
class Difference:
    """The paths that a change adds, modifies and removes."""

    added: FieldSet
    modified: FieldSet
    removed: FieldSet


def to_v1(paths: Iterable[Path]) -> dict[str, Any]:
    """Return a set of paths as a FieldsV1 tree."""
    members = set(paths)
    root: dict[str, Any] = {}
    for path in sorted(members):
        node = root
        for depth, element in enumerate(path, start=1):
            node = node.setdefault(element, {})
            if depth < len(path) and path[:depth] in members:
                node.setdefault(".", {})
    return root


def from_v1(tree: Mapping[str, Any], prefix: Path = ()) -> FieldSet:
    """Return the set of paths in a FieldsV1 tree."""
    found: set[Path] = set()
    for element, below in tree.items():
        if element == ".":
            found.add(prefix)
        elif below:
            found |= from_v1(below, (*prefix, element))
        else:
            found.add((*prefix, element))
    return frozenset(found)


def printed_path(path: Path) -> str:
    """Return a path as error messages show it: `.spec.ports[port=80,protocol="TCP"].name`."""
    return "".join(f".{e[2:]}" if e.startswith("f:") else f"[{_inner(e)}]" for e in path)


def _inner(element: str) -> str:
    body = element[2:]
    if element.startswith("k:"):
        return ",".join(f"{k}={json.dumps(v)}" for k, v in json.loads(body).items())
    return "=" + body


def owned_parts(value: Any, shape: Shape) -> Iterator[tuple[str, Any, Shape]] | None:
    """Return the children of a dict or list that field managers can own separately; None for an atomic value."""
    if isinstance(value, dict) and not shape.atomic:
        return ((f"f:{k}", v, shape.child(k)) for k, v in value.items())
    if isinstance(value, list) and shape.list_type != "atomic":
        return ((shape.item_id(v), v, shape.element) for v in value)
    return None


def owned_by_apply(value: Any, shape: Shape, path: Path = ()) -> FieldSet:
    """Return the field paths that a field manager owns after a server-side apply of `value`.

    These are the leaf values, the items of lists that merge by key, the entries of maps such as labels, and empty
    containers.
    """
    inner = owned_parts(value, shape)
    if inner is None:
        return frozenset({path})
    found: set[Path] = set()
    for element, part, part_shape in inner:
        below = (*path, element)
        free = element.startswith("f:") and shape.is_free(element[2:])
        if part == {} or part is None or free or not element.startswith("f:"):
            found.add(below)
        if part != {}:  # an empty keyed list has no owner
            found |= owned_by_apply(part, part_shape, below)
    return frozenset(found)


def paths_within(value: Any, shape: Shape, path: Path) -> FieldSet:
    """Return `path` and every path below it, containers included."""
    found = {path}
    for element, part, part_shape in owned_parts(value, shape) or ():
        found |= paths_within(part, part_shape, (*path, element))
    return frozenset(found)


def compare(old: Any, new: Any, shape: Shape) -> Difference:
    """Return the paths by which `new` differs from `old`."""
    added: set[Path] = set()
    modified: set[Path] = set()
    removed: set[Path] = set()

    def walk(a: Any, b: Any, at: Shape, path: Path) -> None:
        if isinstance(a, (dict, list)) and b is None:
            b = type(a)()  # an emptied container is null; that does not change the container itself
        left = owned_parts(a, at)
        right = owned_parts(b, at)
        if left is None or right is None or type(a) is not type(b):
            if a != b or type(a) is not type(b):
                modified.add(path)
                removed.update(paths_within(a, at, path) - {path})
                added.update(paths_within(b, at, path) - {path})
            return
        was = {e: (v, s) for e, v, s in left}
        now = {e: (v, s) for e, v, s in right}
        for element in was.keys() - now.keys():
            removed.update(paths_within(*was[element], (*path, element)))
        for element in now.keys() - was.keys():
            added.update(paths_within(*now[element], (*path, element)))
        for element in was.keys() & now.keys():
            walk(was[element][0], now[element][0], now[element][1], (*path, element))

    walk(old, new, shape, ())
    return Difference(added=frozenset(added), modified=frozenset(modified), removed=frozenset(removed))


def is_field(path: Path, shape: Shape) -> bool:
    """Return whether a path ends in a field that the schema declares, rather than in a list item or a map key."""
    named_by_schema = True
    for element in path:
        if element.startswith("f:"):
            named_by_schema = not shape.is_free(element[2:])
            shape = shape.child(element[2:])
        else:
            named_by_schema = False
            shape = shape.element
    return named_by_schema


def any_beneath(paths: Iterable[Path], prefix: Path) -> bool:
    """Return whether any of the paths is strictly below `prefix`."""
    return any(len(p) > len(prefix) and p[: len(prefix)] == prefix for p in paths)
