"""Parses a part of a Kubernetes status into a dataclass, whichever release of the operator wrote it.

The key of a field is its name in camel case, unless the field's metadata has a `KEY`. A key that is absent, null or an
empty object leaves the field at its default, and an unknown key is ignored. The CRD has validated the types.
"""

from collections.abc import Callable, Mapping
from dataclasses import Field, fields, is_dataclass
from typing import Any, Final

import cattrs
from cattrs.gen import make_dict_structure_fn, override

KEY: Final = "key"


def parse_part[T](kind: type[T], raw: Mapping[str, Any]) -> T:
    """Parse a status, or an object nested in it, into the dataclass `kind`."""
    return _PARTS.structure(raw, kind)


def name_key(field: Field[Any]) -> str:
    """Return the JSON key of a dataclass field in a Kubernetes status. By default it is the name in camel case."""
    first, *others = field.name.split("_")
    return str(field.metadata.get(KEY) or first + "".join(map(str.capitalize, others)))


def _make_parser(kind: Any) -> Callable[[Mapping[str, Any], Any], Any]:
    keys: dict[str, Any] = {each.name: override(rename=name_key(each)) for each in fields(kind)}
    parse = make_dict_structure_fn(kind, _PARTS, **keys)
    return lambda raw, _: parse({key: value for key, value in raw.items() if value not in (None, {})}, kind)


_PARTS: Final = cattrs.Converter(detailed_validation=False)
_PARTS.register_structure_hook_factory(is_dataclass, _make_parser)
_PARTS.register_structure_hook(float, lambda number, _: number)  # JSON has one type of number, and 2 is printed as 2
