"""Validate the parts of a spec that the operator passes on to Kubernetes, using the API server's rules.

The API server would reject an invalid value only when the new pod is created, after the old one has been deleted. A
`Shape` is a validator that rejects it earlier. It returns the value without empty fields, as the API server does, so
that equivalent values compare equal.
"""

import re
from collections.abc import Callable, Collection, Mapping
from typing import Any, Final

from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import Raw
from borealis_operator.api.names import GROUP, LABEL_MANAGED


class Misshapen(ValueError):
    """A value failed validation. `path` locates it within the spec field, as in `[0].key`."""

    def __init__(self, path: str, problem: str, remedy: str) -> None:
        super().__init__(path, problem, remedy)
        self.problem = f"{path.removeprefix('.')} {problem}".lstrip()
        self.remedy = remedy


type Shape = Callable[[Any, str], Any]  # (value, its path) -> the value without empty fields, or Misshapen
type Rule = Callable[[Raw], str]  # returns the remedy if the fields of a record do not go together, else ""


def shaped(raw: Raw, key: str, field: str, shape: Shape) -> Any:
    """Validate `raw[key]` with `shape` and return it; None if it is missing. ConfigInvalid names `field`."""
    try:
        return None if raw.get(key) is None else shape(raw[key], "")
    except Misshapen as error:
        raise ConfigInvalid(field, error.problem, error.remedy) from None


def string(pattern: str, remedy: str) -> Shape:
    """Return a validator for a string that fully matches `pattern`."""

    def check(value: Any, path: str) -> str:
        if not isinstance(value, str):
            raise Misshapen(path, f"is {value!r}, which is not a string", "put it in quotes")
        if not re.fullmatch(pattern, value, re.DOTALL):
            raise Misshapen(path, f"is {value!r}, which is not allowed", remedy)
        return value

    return check


def one_of(*choices: str) -> Shape:
    """Return a validator for a string from a fixed set."""
    return string("|".join(choices), f"use one of {', '.join(filter(None, choices))}")


def whole(low: int, high: int) -> Shape:
    """Return a validator for an integer from `low` to `high`."""

    def check(value: Any, path: str) -> int:
        if not isinstance(value, int) or isinstance(value, bool) or not low <= value <= high:
            raise Misshapen(path, f"is {value!r}, which is out of range", f"use a whole number from {low} to {high}")
        return value

    return check


def list_of(item: Shape) -> Shape:
    """Return a validator for a list whose items are validated by `item`."""

    def check(value: Any, path: str) -> list[Any]:
        if not isinstance(value, list):
            raise Misshapen(path, "is not a list", "begin each entry with a dash")
        return [item(each, f"{path}[{index}]") for index, each in enumerate(value)]

    return check


def map_of(key: Shape, item: Shape) -> Shape:
    """Return a validator for a mapping with user-defined keys, such as labels."""

    def check(value: Any, path: str) -> dict[str, Any]:
        if not isinstance(value, Mapping):
            raise Misshapen(path, "is not a mapping", "write each entry as name: value")
        return {key(name, f"{path} has a name that"): item(each, f"{path}.{name}") for name, each in value.items()}

    return check


def record(fields: Mapping[str, Shape], *, required: Collection[str] = (), rule: Rule | None = None) -> Shape:
    """Return a validator for a mapping with fixed fields.

    Empty nested mappings are kept, because an empty selector selects everything.
    """

    def check(value: Any, path: str) -> dict[str, Any]:
        known = f"its fields are {', '.join(fields)}"
        if not isinstance(value, Mapping):
            raise Misshapen(path, "is not a mapping", known)
        if unknown := sorted(set(value) - set(fields)):
            raise Misshapen(path, f"has the unknown field {unknown[0]!r}", known)
        given = {name: fields[name](each, f"{path}.{name}") for name, each in value.items() if each is not None}
        kept = {name: each for name, each in given.items() if each not in ("", [])}
        if missing := [name for name in required if name not in kept]:
            raise Misshapen(path, f"lacks {missing[0]}", "add it")
        if rule and (remedy := rule(kept)):
            raise Misshapen(path, "has fields that cannot be combined", remedy)
        return kept

    return check


_DNS_LABEL: Final = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_DNS_NAME: Final = rf"(?![^/]{{254}}){_DNS_LABEL}(\.{_DNS_LABEL})*"
_WORD: Final = r"[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?"
KEY_PATTERN: Final = rf"({_DNS_NAME}/)?{_WORD}"

NAME: Final = string(f"({_DNS_NAME})?", "use the name of an object of Kubernetes, such as my-name")
NAMESPACE: Final = string(rf"(?!.{{64}}){_DNS_LABEL}", "use the name of a namespace, such as shop")
KEY: Final = string(KEY_PATTERN, "use a name such as team or example.com/team")
VALUE: Final = string(f"({_WORD})?", "use up to 63 letters, digits, '-', '_' and '.', such as blue-1")
LABELS: Final = map_of(KEY, VALUE)


def _user_key(value: Any, path: str) -> str:
    """Check the name of a label or annotation that a user adds to an object of the cluster."""
    key: str = KEY(value, path)
    if key == LABEL_MANAGED or f".{GROUP}/" in f".{key}":
        raise Misshapen(path, f"is {key!r}, which Borealis sets itself", "leave it out")
    return key


USER_LABELS: Final = map_of(_user_key, VALUE)
USER_ANNOTATIONS: Final = map_of(_user_key, string(".*", ""))


def _values_fit(requirement: Raw) -> str:
    operator = requirement["operator"]
    values = requirement.get("values", [])
    if operator in ("Gt", "Lt"):
        fits = len(values) == 1 and bool(re.fullmatch("[0-9]{1,18}", values[0]))
        return "" if fits else 'give Gt and Lt one whole number in quotes, as in values: ["4"]'
    fits = bool(values) == (operator in ("In", "NotIn"))
    return "" if fits else "give values for In and NotIn, and none for Exists and DoesNotExist"


def requirements(*more_operators: str) -> Shape:
    """Return a validator for `matchExpressions`."""
    operator = one_of("In", "NotIn", "Exists", "DoesNotExist", *more_operators)
    fields = {"key": KEY, "operator": operator, "values": list_of(VALUE)}
    return list_of(record(fields, required=("key", "operator"), rule=_values_fit))


def selector(value: Any, path: str) -> dict[str, Any]:
    """Check a label selector of Kubernetes."""
    given = record({"matchLabels": LABELS, "matchExpressions": requirements()})(value, path)
    return {name: each for name, each in given.items() if each}
