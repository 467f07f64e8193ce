"""Server-side apply: merge a configuration into the live object and record who owns each field.

The rules are those of Kubernetes' structured-merge-diff. The manager that applies a configuration owns every field in
it. A field that another manager owns with another value is a conflict unless the apply is forced. A field that the
manager owned and no longer lists is removed unless another manager owns it too.
"""

import copy
from collections import deque
from collections.abc import Mapping, Sequence
from typing import Any

from borealis_local.errors import ApiError
from borealis_local.machinery import managed
from borealis_local.machinery.fields import FieldSet, Path, any_beneath, compare, is_field, owned_by_apply, printed_path
from borealis_local.machinery.managed import FieldManager, Object, OwnedFields, Owners
from borealis_local.machinery.shape import Shape


def merge(live: Any, config: Any, shape: Shape) -> Any:
    """Return `live` with `config` merged in: dicts by key, keyed lists by item, everything else replaced.

    `shape` is the schema's merge strategy: which values are atomic, and which keys identify the items of a list.
    """
    if isinstance(config, dict) and isinstance(live, dict) and not shape.atomic:
        merged = dict(live)
        for key, value in config.items():
            merged[key] = merge(live.get(key), value, shape.child(key))
        return merged
    if isinstance(config, list) and isinstance(live, list) and shape.list_type != "atomic":
        there = {shape.item_id(v): v for v in live}
        wanted = {shape.item_id(v): v for v in config}
        order = merged_order(list(there), list(wanted))
        return [_merged_item(there.get(i), wanted.get(i), shape.element) for i in order]
    return copy.deepcopy(config)


def _merged_item(live: Any, config: Any, shape: Shape) -> Any:
    if config is None:
        return live
    return copy.deepcopy(config) if live is None else merge(live, config, shape)


def merged_order(live: Sequence[str], config: Sequence[str]) -> list[str]:
    """Return the order of a merged list: that of `config`, interleaved with the items that only `live` has."""
    shared = [i for i in config if i in set(live)]
    mine = deque(live)
    theirs = deque(config)
    result: list[str] = []
    while mine or theirs:
        if mine and theirs and mine[0] == theirs[0]:
            mine.popleft()
        elif mine and theirs and mine[0] in config and shared and shared[0] != mine[0]:
            mine.popleft()  # the configuration has it at a later place
            continue
        elif mine and mine[0] not in config:
            result.append(mine.popleft())
            continue
        elif mine and mine[0] in result:
            mine.popleft()
        if theirs:
            result.append(theirs.popleft())
            if shared and shared[0] == result[-1]:
                shared.pop(0)
    return result


def remove_paths(value: Any, paths: FieldSet, kept: FieldSet, shape: Shape, at: Path = ()) -> Any:
    """Return `value` without the fields at `paths`, which a server-side apply removes.

    A dict or list that becomes empty is removed too. If another field manager owns a path inside it, as listed in
    `kept`, it becomes null instead. Most schemas then reject the null, as in Kubernetes.

    `shape` is the schema's merge strategy for `value`, and `at` is the path of `value` within the whole object.
    """
    if isinstance(value, dict) and not shape.atomic:
        left = {}
        for key, part in value.items():
            below = (*at, f"f:{key}")
            rest = _part_without_paths(part, paths, kept, shape.child(key), below)
            if rest is not _GONE:
                left[key] = rest
        return left
    if isinstance(value, list) and shape.list_type != "atomic":
        rests = (_part_without_paths(v, paths, kept, shape.element, (*at, shape.item_id(v))) for v in value)
        return [r for r in rests if r is not _GONE]
    return value


_GONE = object()


def _part_without_paths(part: Any, paths: FieldSet, kept: FieldSet, shape: Shape, below: Path) -> Any:
    if below in paths:
        return _GONE
    if not any_beneath(paths, below):
        return part
    rest = remove_paths(part, paths, kept, shape, below)
    if rest in ({}, []) and part not in ({}, []):
        return None if below in kept or any_beneath(kept, below) else _GONE
    return rest


def _drop_nulls(value: Any) -> Any:
    if isinstance(value, dict):
        return {k: _drop_nulls(v) for k, v in value.items() if v is not None}
    if isinstance(value, list):
        return [_drop_nulls(v) for v in value]
    return value


def _removals(last: FieldSet, now: FieldSet, others: FieldSet, shape: Shape) -> FieldSet:
    """Return the field paths that a server-side apply removes from the object.

    These are the paths that the field manager applied `last` time, omits `now`, and shares with no `others`. A field
    that the schema declares is kept as long as any path below it has an owner. A list item or a map entry is kept only
    if it has an owner itself.
    """
    gone = last - now - others
    kept = now | others
    doomed = {p for p in gone if not (is_field(p, shape) and any_beneath(kept, p))}
    return frozenset(p for p in doomed if not _names_kept_item(p, kept))


def _names_kept_item(path: Path, kept: FieldSet) -> bool:
    """Return whether `path` is the merge key, such as a container's `name`, of a list item that is in `kept`."""
    if len(path) < 2 or not path[-2].startswith("k:"):
        return False
    return f'"{path[-1][2:]}":' in path[-2] and path[:-1] in kept


def apply(live: Object | None, config: Object, author: FieldManager, *, shape: Shape, force: bool, now: str) -> Object:
    """Return the object after `author` has applied `config`, or `live` itself if that changes nothing.

    ApiError 409 names each field that another manager owns with another value, unless `force` is set.
    """
    base: Object = live if live is not None else {k: config[k] for k in ("apiVersion", "kind")}
    config = _drop_nulls(config)
    wanted = managed.ownable(config)
    claim = owned_by_apply(wanted, shape) - {()}
    merged = merge(base, {**wanted, "metadata": _mergeable_metadata(config, fresh=live is None)}, shape)
    owners = managed.read_owners(base)
    previous = owners.pop(author, None)
    others = frozenset[Path]().union(*(e.fields for e in owners.values()))
    doomed = _removals(previous.fields if previous else frozenset(), claim, others, shape)
    result = remove_paths(merged, doomed, claim | others, shape) if doomed else merged
    result.setdefault("metadata", merged["metadata"])
    owners = _resolve_conflicts(owners, base, result, shape=shape, force=force)
    same = live is not None and previous is not None and previous.fields == claim and _equal(result, live)
    if same:
        return base
    owners[author] = OwnedFields(fields=claim, time=now)
    return managed.with_owners(result, owners)


def _mergeable_metadata(config: Mapping[str, Any], *, fresh: bool) -> Object:
    metadata = config.get("metadata", {})
    dropped = managed.SYSTEM - {"name", "namespace"} if fresh else managed.SYSTEM
    return {k: v for k, v in metadata.items() if k not in dropped}


def _equal(a: Object, b: Object) -> bool:
    return managed.with_owners(a, {}) == managed.with_owners(b, {})


def _resolve_conflicts(owners: Owners, base: Object, merged: Object, *, shape: Shape, force: bool) -> Owners:
    """Remove the fields that an apply changes from their previous field managers, and return the updated ownership.

    Raise ApiError 409 if another manager owns an added or modified field, unless `force` is set.
    """
    change = compare(managed.ownable(base), managed.ownable(merged), shape)
    touched = change.modified | change.added
    contested = {a: e.fields & touched for a, e in owners.items()}
    contested = {a: f for a, f in contested.items() if f}
    if contested and not force:
        raise _conflicts(contested)
    dropped = touched | change.removed
    return {a: OwnedFields(fields=e.fields - dropped, time=e.time) for a, e in owners.items() if e.fields - dropped}


def _conflicts(contested: Mapping[FieldManager, FieldSet]) -> ApiError:
    found = [(_conflict_with(a), p) for a, fields in contested.items() for p in sorted(fields)]
    causes = [{"reason": "FieldManagerConflict", "message": w, "field": printed_path(p)} for w, p in found]
    if len(found) == 1:
        text = f"Apply failed with 1 conflict: {found[0][0]}: {printed_path(found[0][1])}"
    else:
        lines = []
        for author, fields in contested.items():
            lines += [
                f"{_conflict_with(author).replace('conflict', 'conflicts', 1)}:",
                *(f"- {printed_path(p)}" for p in sorted(fields)),
            ]
        text = f"Apply failed with {len(found)} conflicts: " + "\n".join(lines)
    return ApiError(409, "Conflict", text, {"causes": causes})


def _conflict_with(author: FieldManager) -> str:
    tail = f' with subresource "{author.subresource}"' if author.subresource else ""
    return f'conflict with "{author.manager}"{tail} using {author.api_version}'
