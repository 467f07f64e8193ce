"""Applies Kubernetes patches: JSON patch (RFC 6902), merge patch (RFC 7386) and strategic merge patch.

Each function returns a new object and does not change its arguments. In a strategic merge, a `Shape` defines how list
items are matched: by their first merge key in a list of type `map`, and by value in a list of type `set`.
"""

import copy
import re
from collections.abc import Mapping, Sequence
from typing import Any

from jsonpatch import JsonPatch, JsonPatchException
from jsonpointer import JsonPointer, JsonPointerException

from borealis_local.errors import ApiError, bad_request
from borealis_local.machinery.shape import Shape


def merge_patch(target: Any, patch: Any) -> Any:
    """Apply a merge patch (RFC 7386): null removes, dicts merge, everything else replaces."""
    if not isinstance(patch, dict):
        return copy.deepcopy(patch)
    result = dict(target) if isinstance(target, dict) else {}
    for key, value in patch.items():
        if value is None:
            result.pop(key, None)
        else:
            result[key] = merge_patch(result.get(key), value)
    return result


# --- RFC 6902 ----------------------------------------------------------------------------------------------------


class _Pointer(JsonPointer):
    """A JSON pointer in which a negative index counts from the end of a list, as in Kubernetes."""

    def to_last(self, doc: Any) -> tuple[Any, Any]:
        """Return the container that the pointer leads into, and the key or index in it. The root has the key None."""
        key = None
        for part in self.parts:
            doc = doc if key is None else doc[key]
            key = int(part) if isinstance(doc, list) and re.fullmatch("-[0-9]+", part) else self.get_part(doc, part)
        return doc, key

    def walk(self, doc: Any, part: Any) -> Any:
        """Return the child of the JSON object or array `doc` that has the key or index `part`."""
        return doc[part]


def json_patch(target: Any, operations: Sequence[Mapping[str, Any]]) -> Any:
    """Apply a JSON patch (RFC 6902); ApiError 422 if an operation does not fit the object, as in Kubernetes."""
    try:
        return JsonPatch(copy.deepcopy(operations), pointer_cls=_Pointer).apply(target)
    except (JsonPatchException, JsonPointerException, LookupError, TypeError) as error:
        text = f"the server rejected our request due to an error in our request: {error}"
        raise ApiError(422, "Invalid", text, {}) from error


# --- strategic merge ---------------------------------------------------------------------------------------------

_ORDER = "$setElementOrder/"
_DROP = "$deleteFromPrimitiveList/"


def strategic_patch(target: Any, patch: Any, shape: Shape) -> Any:
    """Apply a strategic merge patch, with `$patch`, `$retainKeys` and `$deleteFromPrimitiveList`."""
    if isinstance(patch, dict):
        return _strategic_dict(target if isinstance(target, dict) else {}, patch, shape)
    if isinstance(patch, list):
        return _strategic_list(target if isinstance(target, list) else [], patch, shape)
    return copy.deepcopy(patch)


def _strategic_dict(target: dict[str, Any], patch: dict[str, Any], shape: Shape) -> dict[str, Any]:
    directive = patch.get("$patch")
    if directive == "delete":
        return {}
    if directive == "replace":
        return {k: copy.deepcopy(v) for k, v in patch.items() if k != "$patch"}
    retained = patch.get("$retainKeys")
    result = {k: v for k, v in target.items() if retained is None or k in retained}
    for key, value in patch.items():
        if key.startswith(_DROP):
            name = key.removeprefix(_DROP)
            result[name] = [v for v in result.get(name, []) if v not in value]
    for key, value in patch.items():
        if key.startswith("$"):
            continue
        if value is None:
            result.pop(key, None)
        else:
            result[key] = strategic_patch(result.get(key), value, shape.child(key))
    return result


def _strategic_list(target: list[Any], patch: list[Any], shape: Shape) -> list[Any]:
    if {"$patch": "replace"} in patch:
        return [copy.deepcopy(v) for v in patch if v != {"$patch": "replace"}]
    if shape.list_type == "set":
        return target + [v for v in patch if v not in target]
    if shape.list_type != "map":
        return copy.deepcopy(patch)
    key = shape.keys[0]
    result = list(target)
    for item in patch:
        if key not in item:
            raise bad_request(f"map: {item} does not contain declared merge key: {key}")
        at = next((i for i, v in enumerate(result) if v.get(key) == item[key]), None)
        if item.get("$patch") == "delete":
            result = [v for v in result if v.get(key) != item[key]]
        elif at is None:
            result.append(strategic_patch({}, item, shape.element))
        else:
            result[at] = strategic_patch(result[at], item, shape.element)
    return result
