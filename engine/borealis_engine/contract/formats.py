"""Compatibility between releases for JSON that is stored or sent between pods.

A program that parses JSON ignores the fields of an object that it does not know, and keeps them if it writes that
object again. A program that writes JSON lists in the object's field `required` the new fields that must not be ignored.
A program that does not know one of those fields refuses the object. No release removes a field or changes its meaning.
docs/design/upgrades.md#unknown-fields has the reasons.
"""

import json
from collections.abc import Callable, Container, Iterable, Mapping
from dataclasses import asdict, dataclass, field, fields, is_dataclass
from enum import EnumType
from typing import Any, Final, Self

import cattrs
from cattrs.gen import make_dict_structure_fn

REQUIRED: Final = "required"
_UNKNOWN: Final = "unknown"


class FormatTooNew(ValueError):
    """A later release wrote an object, and marked a field as required that this release does not know."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Extensible:
    """A value that preserves JSON fields added by a later release. `unknown` holds them as JSON text, or is empty."""

    unknown: str = field(default="", repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class JsonValue(Extensible):
    """A frozen value with a JSON form."""

    def to_json(self) -> str:
        """Return one line of JSON whose keys are the field names."""
        return render_json(self)

    @classmethod
    def from_json(cls, text: str | bytes) -> Self:
        """Parse the output of `to_json`. Unknown keys are preserved, unless they are marked as required."""
        return parse_value(cls, json.loads(text))


def find_unknown(raw: Mapping[str, Any], known: Container[str]) -> dict[str, Any]:
    """Return the fields of the JSON object `raw` whose names are not in `known`.

    The result includes the field `required`, in which a later release lists the fields that must not be ignored. Raise
    FormatTooNew if that list names an unknown field, and TypeError if `raw` is not an object.
    """
    if not isinstance(raw, Mapping):
        raise TypeError(f"an object is expected, not {type(raw).__name__}")
    unknown = {name: value for name, value in raw.items() if name not in known}
    if needed := [name for name in unknown.get(REQUIRED, ()) if name in unknown]:
        raise FormatTooNew(
            f"a later release wrote it, and requires {', '.join(needed)}, which this one does not know: "
            "upgrade Borealis to that release"
        )
    return unknown


def keep_unknown(raw: Mapping[str, Any], known: Container[str]) -> str:
    """Serialize the fields of `raw` that this release does not know, for `Extensible.unknown`; empty if none."""
    unknown = find_unknown(raw, known)
    return json.dumps(unknown, sort_keys=True) if unknown else ""


def add_unknown(raw: Mapping[str, Any], unknown: str) -> dict[str, Any]:
    """Return a copy of `raw` that includes the unknown fields saved by `keep_unknown`."""
    return {**raw, **json.loads(unknown)} if unknown else dict(raw)


def parse_value[T](kind: type[T], raw: Mapping[str, Any]) -> T:
    """Parse a JSON object into the dataclass `kind`. Each `Extensible` in it keeps its unknown fields.

    Field types determine the conversion to tuples, enums and dataclasses. Raise FormatTooNew as `find_unknown` does,
    TypeError if a field without a default is missing or malformed, and ValueError for an unknown enum value.
    """
    try:
        return _VALUES.structure(raw, kind)
    except (KeyError, AttributeError) as error:
        raise TypeError(f"a field of {kind.__name__} is missing or has another shape: {error}") from error


def render_value(value: Any) -> dict[str, Any]:
    """Convert a dataclass to a JSON object, including the preserved unknown fields at every level."""
    return asdict(value, dict_factory=_render_fields)


def render_json(value: Any) -> str:
    """Serialize a dataclass as one line of JSON. This is equivalent to `render_value`, but avoids its slow copying."""
    return _ENCODER.encode(value)


def _render_top(value: Any) -> dict[str, Any]:
    return _render_fields((each.name, getattr(value, each.name)) for each in fields(value))


def _render_fields(pairs: Iterable[tuple[str, Any]]) -> dict[str, Any]:
    raw = dict(pairs)
    return add_unknown(raw, raw.pop(_UNKNOWN, ""))


def _make_parser(kind: Any) -> Callable[[Mapping[str, Any], Any], Any]:
    names = frozenset(each.name for each in fields(kind)) - {_UNKNOWN}
    parse = make_dict_structure_fn(kind, _VALUES)  # it ignores keys that are not fields
    return lambda raw, _: parse({**raw, _UNKNOWN: keep_unknown(raw, names)}, kind)


def _parse_scalar(value: Any, kind: Any) -> Any:
    """Convert a JSON scalar if the field's type is an enum, and otherwise return it unchanged.

    This replaces the default coercion of cattrs, which would turn null into "None", and "false" into True.
    """
    return kind(value) if isinstance(kind, EnumType) else value


_ENCODER: Final = json.JSONEncoder(separators=(",", ":"), default=_render_top)
_VALUES: Final = cattrs.Converter(detailed_validation=False)
_VALUES.register_structure_hook_factory(is_dataclass, _make_parser)
for _scalar in (str, int, float, bool):
    _VALUES.register_structure_hook(_scalar, _parse_scalar)
