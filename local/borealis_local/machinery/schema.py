"""Structural schemas of CRDs: prune unknown fields, fill in defaults, validate.

Validation errors use the wording and reason codes of Kubernetes, so that messages are the same as on a real cluster.
"""

import copy
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from borealis_local.errors import Cause

Schema = Mapping[str, Any]
_ROOT = ("apiVersion", "kind", "metadata")
_EMPTY: Schema = {}


def prune(value: Any, schema: Schema, *, root: bool = False, path: str = "") -> tuple[Any, list[str]]:
    """Return `value` without the fields that the schema does not declare, and the paths of the removed fields."""
    if isinstance(value, dict):
        return _prune_dict(value, schema, root=root, path=path)
    if isinstance(value, list) and isinstance(schema.get("items"), Mapping):
        pairs = [prune(v, schema["items"], path=f"{path}[{i}]") for i, v in enumerate(value)]
        return [p for p, _ in pairs], [u for _, unknown in pairs for u in unknown]
    return value, []


def _prune_dict(value: dict[str, Any], schema: Schema, *, root: bool, path: str) -> tuple[Any, list[str]]:
    known: Schema = schema.get("properties", _EMPTY)
    free = schema.get("additionalProperties")
    rest: Schema = free if isinstance(free, Mapping) else _EMPTY
    keep_all = bool(schema.get("x-kubernetes-preserve-unknown-fields")) or free is True
    embedded = root or schema.get("x-kubernetes-embedded-resource")
    result: dict[str, Any] = {}
    unknown: list[str] = []
    for key, part in value.items():
        below = f"{path}.{key}" if path else key
        if embedded and key in _ROOT:
            result[key] = part
        elif key in known or isinstance(free, Mapping):
            result[key], deeper = prune(part, known.get(key, rest), path=below)
            unknown += deeper
        elif keep_all:
            result[key] = part
        else:
            unknown.append(below)
    return result, unknown


def default(value: Any, schema: Schema) -> Any:
    """Return the value with the schema's defaults; a null in a field that is not nullable counts as missing."""
    if isinstance(value, dict):
        result = dict(value)
        for key, child in schema.get("properties", _EMPTY).items():
            missing = key not in result or (result[key] is None and not child.get("nullable"))
            if missing and "default" in child:
                result[key] = copy.deepcopy(child["default"])
            if key in result:
                result[key] = default(result[key], child)
        free = schema.get("additionalProperties")
        if isinstance(free, Mapping):
            known = schema.get("properties", _EMPTY)
            result |= {k: default(v, free) for k, v in result.items() if k not in known}
        return result
    if isinstance(value, list) and isinstance(schema.get("items"), Mapping):
        return [default(v, schema["items"]) for v in value]
    return value


def validate(value: Any, schema: Schema, path: str = "", *, root: bool = False) -> list[Cause]:
    """Validate a value against an OpenAPI schema, and return an error (`Cause`) for each violation.

    `path` is the value's field path for messages. `root` means that the value is a whole Kubernetes object.
    """
    if value is None and schema.get("nullable"):
        return []
    wrong_type = _type_cause(value, schema, path)
    if wrong_type is not None:
        return [wrong_type]
    found = [*_enum(value, schema, path), *_logic(value, schema, path)]
    if isinstance(value, str):
        found += _string(value, schema, path)
    elif isinstance(value, dict):
        found += _object(value, schema, path, root=root)
    elif isinstance(value, list):
        found += _array(value, schema, path)
    elif isinstance(value, (int, float)) and not isinstance(value, bool):
        found += _number(value, schema, path)
    return found


def shown(value: Any) -> str:
    """Return a value as error messages show it."""
    if isinstance(value, dict):
        return '"object"'
    return '"array"' if isinstance(value, list) else json.dumps(value)


_NAMES = {bool: "boolean", int: "integer", str: "string", list: "array", dict: "object", type(None): "null"}


def kind_of(value: Any) -> str:
    """Return the JSON type of a value; as in Kubernetes, an integer is a whole number that fits 64 bits."""
    if type(value) in (int, float):
        return "integer" if -(2**63) <= value < 2**63 and value == int(value) else "number"
    return _NAMES[type(value)]


def _type_cause(value: Any, schema: Schema, path: str) -> Cause | None:
    found = kind_of(value)
    wanted = schema.get("type")
    if schema.get("x-kubernetes-int-or-string"):
        fits = found in ("integer", "string")
        wanted = "integer,string"
    else:
        fits = wanted is None or found == wanted or (wanted == "number" and found == "integer")
    if fits:
        return None
    text = f'Invalid value: "{found}": {path} in body must be of type {wanted}: "{found}"'
    return Cause(reason="FieldValueTypeInvalid", message=text, field=path)


def _invalid_value(path: str, value: Any, rule: str) -> Cause:
    text = f"Invalid value: {shown(value)}: {path} in body {rule}"
    return Cause(reason="FieldValueInvalid", message=text, field=path)


def _enum(value: Any, schema: Schema, path: str) -> Iterator[Cause]:
    allowed: Sequence[Any] | None = schema.get("enum")
    if allowed is not None and value not in allowed:
        listed = ", ".join(json.dumps(v) for v in allowed)
        text = f"Unsupported value: {shown(value)}: supported values: {listed}"
        yield Cause(reason="FieldValueNotSupported", message=text, field=path)


def _logic(value: Any, schema: Schema, path: str) -> Iterator[Cause]:
    for part in schema.get("allOf", ()):
        yield from validate(value, part, path)
    options = schema.get("anyOf")
    if options and not any(not validate(value, o, path) for o in options):
        yield _invalid_value(path, value, "must validate at least one schema (anyOf)")
    options = schema.get("oneOf")
    if options and sum(not validate(value, o, path) for o in options) != 1:
        yield _invalid_value(path, value, "must validate one and only one schema (oneOf)")
    if "not" in schema and not validate(value, schema["not"], path):
        yield _invalid_value(path, value, "must not validate the schema (not)")


def _string(value: str, schema: Schema, path: str) -> Iterator[Cause]:
    if len(value) > schema.get("maxLength", len(value)):
        text = f"Too long: may not be more than {schema['maxLength']} bytes"
        yield Cause(reason="FieldValueTooLong", message=text, field=path)
    if len(value) < schema.get("minLength", 0):
        yield _invalid_value(path, value, f"should be at least {schema['minLength']} chars long")
    if "pattern" in schema and re.search(schema["pattern"], value) is None:
        yield _invalid_value(path, value, f"should match '{schema['pattern']}'")
    if schema.get("format") == "date-time" and not re.match(r"^\d{4}-\d\d-\d\d[Tt]\d\d:\d\d:\d\d", value):
        yield _invalid_value(path, value, f"must be of type date-time: {shown(value)}")


def _number(value: float, schema: Schema, path: str) -> Iterator[Cause]:
    low = schema.get("minimum")
    high = schema.get("maximum")
    if low is not None and schema.get("exclusiveMinimum") and value <= low:
        yield _invalid_value(path, value, f"should be greater than {low}")
    elif low is not None and value < low:
        yield _invalid_value(path, value, f"should be greater than or equal to {low}")
    if high is not None and schema.get("exclusiveMaximum") and value >= high:
        yield _invalid_value(path, value, f"should be less than {high}")
    elif high is not None and value > high:
        yield _invalid_value(path, value, f"should be less than or equal to {high}")
    if schema.get("multipleOf") and value % schema["multipleOf"]:
        yield _invalid_value(path, value, f"should be a multiple of {schema['multipleOf']}")


def _object(value: dict[str, Any], schema: Schema, path: str, *, root: bool) -> Iterator[Cause]:
    known = schema.get("properties", _EMPTY)
    free = schema.get("additionalProperties")
    for name in schema.get("required", ()):
        if name not in value:
            yield Cause(reason="FieldValueRequired", message="Required value", field=_join(path, name))
    if len(value) > schema.get("maxProperties", len(value)):
        most = schema["maxProperties"]
        yield Cause(
            reason="FieldValueTooMany", message=f"Too many: {len(value)}: must have at most {most} items", field=path
        )
    if len(value) < schema.get("minProperties", 0):
        yield _invalid_value(path, value, f"should have at least {schema['minProperties']} properties")
    for key, part in value.items():
        if root and key in _ROOT:
            continue
        if key in known:
            yield from validate(part, known[key], _join(path, key))
        elif isinstance(free, Mapping):
            yield from validate(part, free, _join(path, key))


def _array(value: list[Any], schema: Schema, path: str) -> Iterator[Cause]:
    if len(value) > schema.get("maxItems", len(value)):
        text = f"Too many: {len(value)}: must have at most {schema['maxItems']} items"
        yield Cause(reason="FieldValueTooMany", message=text, field=path)
    if len(value) < schema.get("minItems", 0):
        yield _invalid_value(path, value, f"should have at least {schema['minItems']} items")
    yield from _duplicates(value, schema, path)
    if isinstance(schema.get("items"), Mapping):
        for i, part in enumerate(value):
            yield from validate(part, schema["items"], f"{path}[{i}]")


def _duplicates(value: list[Any], schema: Schema, path: str) -> Iterator[Cause]:
    keys = schema.get("x-kubernetes-list-map-keys", ())
    if schema.get("x-kubernetes-list-type") not in ("map", "set"):
        return
    seen: set[str] = set()
    for i, part in enumerate(value):
        identity = {k: part.get(k) for k in keys} if keys and isinstance(part, dict) else part
        mark = json.dumps(identity, sort_keys=True)
        if mark in seen:
            text = f"Duplicate value: {mark if not isinstance(identity, str) else json.dumps(identity)}"
            yield Cause(reason="FieldValueDuplicate", message=text, field=f"{path}[{i}]")
        seen.add(mark)


def _join(path: str, name: str) -> str:
    return f"{path}.{name}" if path else name
