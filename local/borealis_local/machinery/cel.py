"""CEL validation rules of CRDs (`x-kubernetes-validations`), evaluated by cel-python.

A rule that mentions `oldSelf` is a transition rule. It runs only where the old object has a value in the same place;
items of keyed lists are matched by key. A rule whose evaluation fails counts as broken, as in Kubernetes.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any

import celpy
from celpy import celtypes
from celpy.adapter import json_to_cel
from celpy.celparser import CELParseError
from celpy.evaluation import CELEvalError

from borealis_local.errors import Cause
from borealis_local.machinery.schema import Schema, kind_of
from borealis_local.machinery.shape import shape_of_schema

_NO_SCHEMA: Schema = {}
_RULES = "x-kubernetes-validations"
_FIELD_PATH = re.compile(r"\b(?:self|oldSelf)\b((?:\.\w+\b(?!\s*\())*)")  # `.a.b` of `self.a.b.size()`
_PRESENCE = re.compile(r"\bhas\(((?:self|oldSelf)[.\w]+)\)")  # needs a field, but nothing beneath it
_REASONS = {"FieldValueForbidden", "FieldValueRequired", "FieldValueDuplicate", "FieldValueInvalid"}


class RuleInvalid(ValueError):
    """A rule does not compile."""


class RuleFailed(ValueError):
    """The evaluation of a rule ended in an error."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _RuleInput:
    """The `self` and `oldSelf` of a CEL rule, as a cache key. Inputs are compared by `text`, their repr."""

    text: str
    context: Mapping[str, Any] = field(compare=False)


def _find_match(value: Any, pattern: Any) -> celtypes.StringType:
    match = re.search(_text(pattern), _text(value))
    return celtypes.StringType(match[0] if match else "")


def _text(value: Any) -> str:
    return str(value)


_FUNCTIONS: Mapping[str, Any] = {
    "lowerAscii": lambda s: celtypes.StringType(_text(s).lower()),
    "upperAscii": lambda s: celtypes.StringType(_text(s).upper()),
    "trim": lambda s: celtypes.StringType(_text(s).strip()),
    "split": lambda s, by: celtypes.ListType([celtypes.StringType(p) for p in _text(s).split(_text(by))]),
    "join": lambda parts, by="": celtypes.StringType(_text(by).join(_text(p) for p in parts)),
    "replace": lambda s, old, new: celtypes.StringType(_text(s).replace(_text(old), _text(new))),
    "substring": lambda s, a, b=None: celtypes.StringType(_text(s)[int(a) : None if b is None else int(b)]),
    "indexOf": lambda s, part: celtypes.IntType(_text(s).find(_text(part))),
    "find": _find_match,
    "sum": lambda xs: sum(xs, celtypes.IntType(0)),
    "min": min,
    "max": max,
}


@lru_cache(maxsize=1024)
def compile_expression(rule: str) -> celpy.Runner:
    """Compile a CEL expression. Raise RuleInvalid if it does not compile."""
    environment = celpy.Environment()
    try:
        return environment.program(environment.compile(rule), functions=dict(_FUNCTIONS))
    except CELParseError as error:
        raise RuleInvalid(f"{rule}: {error}") from error


def evaluate(rule: str, context: Mapping[str, Any]) -> Any:
    """Return the value of an expression; `context` has CEL values by name. RuleFailed if the evaluation fails."""
    try:
        return compile_expression(rule).evaluate(dict(context))
    except CELEvalError as error:
        raise RuleFailed(str(error.args[0])) from error


def has_rules(schema: Schema) -> bool:
    """Return whether a schema has a rule at any depth."""
    inner = [*schema.get("properties", {}).values(), schema.get("items"), schema.get("additionalProperties")]
    return bool(schema.get(_RULES)) or any(has_rules(c) for c in inner if isinstance(c, Mapping))


def check_rules(schema: Schema) -> None:
    """Compile every rule of a schema; RuleInvalid at the first one that does not compile."""
    for rule in schema.get(_RULES, ()):
        compile_expression(rule["rule"])
    inner = [*schema.get("properties", {}).values(), schema.get("items"), schema.get("additionalProperties")]
    for child in inner:
        if isinstance(child, Mapping):
            check_rules(child)


def to_cel(value: Any, schema: Schema = _NO_SCHEMA) -> Any:
    """Return a JSON value as its schema's CEL type: integers in a number field become doubles."""
    if type(value) in (int, float) and "number" in (schema.get("type"), kind_of(value)):
        return celtypes.DoubleType(value)
    if isinstance(value, float) and value.is_integer() and schema.get("type") == "integer":
        return celtypes.IntType(int(value))
    if isinstance(value, dict):
        known = schema.get("properties", {})
        free = schema.get("additionalProperties")
        rest = free if isinstance(free, Mapping) else {}
        pairs = {celtypes.StringType(k): to_cel(v, known.get(k, rest)) for k, v in value.items()}
        return celtypes.MapType(pairs)
    if isinstance(value, list):
        return celtypes.ListType([to_cel(v, schema.get("items") or {}) for v in value])
    return json_to_cel(value)


def to_cel_map(values: Mapping[str, Any]) -> Any:
    """Convert a dict whose values are already CEL values to a CEL map."""
    return celtypes.MapType({celtypes.StringType(k): v for k, v in values.items()})


ABSENT = object()


def violations(value: Any, schema: Schema, old: Any = ABSENT, path: str = "") -> Iterator[Cause]:
    """Yield a validation error for each CEL rule in `schema` that `value`, or a value nested in it, violates."""
    if value is None:
        return
    if rules := [rule for rule in schema.get(_RULES, ()) if _applies(rule["rule"], value, old)]:
        text = " ".join(f"{rule['rule']} {rule.get('messageExpression', '')}" for rule in rules)
        paths = [tuple(found.split(".")[1:]) for found in _FIELD_PATH.findall(_PRESENCE.sub(r"\1._", text))]
        now = to_cel(_keep_paths(value, paths), schema)
        before = now if old is ABSENT or old == value else to_cel(_keep_paths(old, paths), schema)
        context = {"self": now, "oldSelf": before}
        given = _RuleInput(text=repr(context), context=context)
        for rule in rules:
            yield from _broken(rule, given, schema.get("type") or kind_of(value), path)
    if isinstance(value, dict):
        yield from _beneath_dict(value, schema, old, path)
    elif isinstance(value, list) and isinstance(schema.get("items"), Mapping):
        yield from _beneath_list(value, schema, old, path)


def _keep_paths(value: Any, paths: Sequence[tuple[str, ...]]) -> Any:
    """Prune `value` to the given field paths. Converting a whole object to CEL costs more than its rules do."""
    if () in paths or not isinstance(value, dict):
        return value
    keys = value.keys() & {path[0] for path in paths}
    return {key: _keep_paths(value[key], [path[1:] for path in paths if path[0] == key]) for key in keys}


def _beneath_dict(value: dict[str, Any], schema: Schema, old: Any, path: str) -> Iterator[Cause]:
    known = schema.get("properties", {})
    free = schema.get("additionalProperties")
    was = old if isinstance(old, dict) else {}
    for key, part in value.items():
        child = known.get(key, free)
        if isinstance(child, Mapping):
            yield from violations(part, child, was.get(key, ABSENT), f"{path}.{key}" if path else key)


def _beneath_list(value: list[Any], schema: Schema, old: Any, path: str) -> Iterator[Cause]:
    shape = shape_of_schema(schema)
    was: dict[str, Any] = {}
    if shape.list_type == "map" and isinstance(old, list):
        was = {shape.item_id(v): v for v in old}
    for i, part in enumerate(value):
        before = was.get(shape.item_id(part), ABSENT) if was else ABSENT
        yield from violations(part, schema["items"], before, f"{path}[{i}]")


def _applies(rule: str, value: Any, old: Any) -> bool:
    """Return whether a rule must be evaluated. Kubernetes skips unchanged values ("validation ratcheting")."""
    if re.search(r"\boldSelf\b", rule):
        return old is not ABSENT and old is not None
    return bool(value != old)


@lru_cache(maxsize=1024)
def _holds(rule: str, given: _RuleInput) -> bool:
    """Evaluate a rule. Results are cached, since this takes milliseconds and each status write rechecks the spec."""
    return bool(evaluate(rule, given.context))


def _broken(rule: Mapping[str, Any], given: _RuleInput, kind: str, path: str) -> Iterator[Cause]:
    try:
        holds = _holds(rule["rule"], given)
        message = "" if holds else _message(rule, given.context)
    except RuleFailed as error:
        holds = False
        message = f"rule evaluation error: {error}"
    if not holds:
        at = path + rule.get("fieldPath", "")
        reason = rule.get("reason", "FieldValueInvalid")
        yield Cause(
            reason=reason if reason in _REASONS else "FieldValueInvalid",
            message=_worded(reason, kind, message),
            field=at.lstrip(".") or "<nil>",
        )


def _message(rule: Mapping[str, Any], context: Mapping[str, Any]) -> str:
    if "messageExpression" in rule:
        try:
            return str(evaluate(rule["messageExpression"], context))
        except RuleFailed:
            pass
    return str(rule.get("message") or f"failed rule: {rule['rule']}")


def _worded(reason: str, kind: str, message: str) -> str:
    """Format the error message for a violated CEL rule. As in Kubernetes, it shows the value's type, not the value."""
    if reason == "FieldValueForbidden":
        return f"Forbidden: {message}"
    if reason == "FieldValueRequired":
        return f"Required value: {message}"
    head = "Duplicate value" if reason == "FieldValueDuplicate" else "Invalid value"
    return f'{head}: "{kind}": {message}'
