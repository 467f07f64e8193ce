"""Describes the type, default and bounds of a JSON schema in words, for the CRDs and for the chart's values."""

import json
from collections.abc import Iterator, Mapping
from typing import Any, Final

from tools.markdown_blocks import quote_names

type Schema = Mapping[str, Any]
_RANGES: Final = (
    ("minimum", "maximum", ""),
    ("minLength", "maxLength", " characters"),
    ("minItems", "maxItems", " items"),
    ("minProperties", "maxProperties", " entries"),
)


def describe_type(schema: Schema) -> str:
    """Return the type, such as `list of string`."""
    if schema.get("x-kubernetes-int-or-string"):
        return "integer or string"
    if "items" in schema:
        return f"list of {describe_type(schema['items'])}"
    if isinstance(schema.get("additionalProperties"), dict):
        return f"map of {describe_type(schema['additionalProperties'])}"
    return "time" if schema.get("format") == "date-time" else str(schema.get("type", "string"))


def describe_bounds(schema: Schema) -> str:
    """Return the values that the schema allows; empty if it allows every value of its type."""
    return "; ".join(_find_bounds(schema))


def describe_value(value: object) -> str:
    """Return a default as code, in a form that YAML reads."""
    return f"`{json.dumps(value)}`"


def _find_bounds(schema: Schema) -> Iterator[str]:
    if "enum" in schema:
        yield quote_names(value if value != "" else '""' for value in schema["enum"])
    for low, high, unit in _RANGES:
        if low in schema and high in schema:
            yield f"{schema[low]} to {schema[high]}{unit}"
        elif high in schema:
            yield f"at most {schema[high]}{unit}"
        elif low in schema:
            yield "not empty" if unit and schema[low] == 1 else f"at least {schema[low]}{unit}"
    element = schema.get("items") or schema.get("additionalProperties")
    if isinstance(element, dict) and (bounds := describe_bounds(element)):
        yield f"each: {bounds}"
