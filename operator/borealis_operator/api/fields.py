"""Read and validate fields of raw objects. In each function, `field` is the field's path for error messages.

The CRDs validate the same rules. These checks matter when a CRD is older than the operator, or is not enforced.
"""

import re
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from borealis_operator.api.errors import ConfigInvalid

type Raw = Mapping[str, Any]  # a part of an object, as the API server returns it
type Manifest = Mapping[str, Any]  # a whole object that must not be changed in place
type Object = dict[str, Any]  # a whole object that its holder may change

QUANTITY = re.compile(r"([0-9]+(?:\.[0-9]+)?)(?:(m)| ?(k|Ki|[MGTP]i?)B?)?")
OBJECT_NAME = r"[a-z0-9]([-a-z0-9.]*[a-z0-9])?"  # no slash: the name becomes a part of a path in the API
DURATION = re.compile(r"(?:([0-9]{1,5})d)?(?:([0-9]{1,5})h)?(?:([0-9]{1,5})m)?(?:([0-9]{1,5})s)?")
UNIT_SECONDS = (86400, 3600, 60, 1)  # of the groups of DURATION


def section(raw: Raw, *path: str) -> Raw:
    """Return the mapping at `path`; empty if any part of the path is missing."""
    here: Any = raw
    for key in path:
        here = here.get(key) if isinstance(here, Mapping) else None
    return here if isinstance(here, Mapping) else {}


def subsection(spec: Raw, *path: str) -> Raw:
    """Return the mapping at `path` of a spec; empty if it is left out, and ConfigInvalid if it is something else."""
    here = spec
    for depth, key in enumerate(path, 1):
        found = here.get(key)
        if found is not None and not isinstance(found, Mapping):
            raise ConfigInvalid(
                ".".join(("spec", *path[:depth])), "is not a mapping", "write its entries as name: value"
            )
        here = found or {}
    return here


def text(raw: Raw, key: str, field: str, *, default: str = "", pattern: str = "", remedy: str = "") -> str:
    """Return the string `raw[key]`. A non-empty value must match `pattern` in full, if a pattern is given.

    Otherwise raise ConfigInvalid, with the field's path `field` and the advice `remedy`.
    """
    value = raw.get(key)
    value = default if value is None else value
    if not isinstance(value, str):
        raise ConfigInvalid(field, f"{value!r} is not a string", remedy or "put it in quotes")
    if value and pattern and not re.fullmatch(pattern, value):
        raise ConfigInvalid(field, f"{value!r} is not allowed", remedy)
    return value


def number(raw: Raw, key: str, field: str, *, default: int, low: int, high: int) -> int:
    """Return a whole number from `low` to `high`."""
    value = raw.get(key)
    value = default if value is None else value
    if not isinstance(value, int) or isinstance(value, bool) or not low <= value <= high:
        raise ConfigInvalid(field, f"{value!r} is out of range", f"use a whole number from {low} to {high}")
    return value


def flag(raw: Raw, key: str, field: str, *, default: bool = False) -> bool:
    """Return a field that is true or false, or `default` if it is missing."""
    value = raw.get(key)
    if value is not None and not isinstance(value, bool):
        raise ConfigInvalid(field, f"{value!r} is neither true nor false", "use true or false, without quotes")
    return default if value is None else value


def quantity(raw: Raw, key: str, field: str, *, default: str = "", zero: bool = True) -> str:
    """Return a quantity as Kubernetes spells it: 10GB is 10G, and 10GiB is 10Gi. `zero` says whether it may be 0."""
    value = raw.get(key)
    value = default if value is None else str(value)
    found = QUANTITY.fullmatch(value)
    if value and not (found and (zero or float(found[1]))):
        raise ConfigInvalid(field, f"{value!r} is not a valid quantity", "use a form such as 10Gi or 500m")
    return "".join(found.groups("")) if found else ""


def duration(raw: Raw, key: str, field: str, *, default: str) -> float:
    """Return a span of time such as 90s, 1h30m or 1d in seconds; it is never 0."""
    value = text(raw, key, field, default=default)
    if not (seconds := span_seconds(value)):
        raise ConfigInvalid(field, f"{value!r} is not a duration", "use a form such as 30s, 5m, 1h30m or 1d")
    return seconds


def span_seconds(value: str) -> float:
    """Return a duration such as 1h30m in seconds; 0 if `value` is not a valid duration."""
    found = DURATION.fullmatch(value)
    return sum(float(count) * unit for count, unit in zip(found.groups("0"), UNIT_SECONDS, strict=True)) if found else 0


def timestamp(value: Any) -> float:
    """Return an RFC 3339 time as seconds since 1970; 0 if `value` is empty or not a string."""
    if not isinstance(value, str) or not value:
        return 0.0
    return datetime.fromisoformat(value.replace("Z", "+00:00")).timestamp()
