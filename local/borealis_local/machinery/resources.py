"""What the API server knows about a kind: names, scope, subresources, and how its objects merge and print."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from borealis_local.machinery.schema import Schema
from borealis_local.machinery.shape import Shape


class Group(NamedTuple):
    """An API group and a plural resource name, under which the objects of all versions of a kind are stored."""

    group: str
    plural: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Column:
    """A column in the output of `kubectl get`.

    `path` is the JSON path of the field to show. It is empty if the module `machinery.tables` computes the value.
    """

    name: str
    path: str = ""
    type: str = "string"
    format: str = ""
    description: str = ""
    priority: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class ScalePaths:
    """JSON paths of the numbers that the scale subresource reads and writes."""

    spec: str
    status: str
    selector: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Resource:
    """One served version of a kind."""

    group: str
    version: str
    kind: str
    plural: str
    singular: str
    namespaced: bool
    short_names: tuple[str, ...] = ()
    categories: tuple[str, ...] = ()
    status: bool = False
    scale: ScalePaths | None = None
    generation: bool = False  # whether metadata.generation counts changes of the desired state
    shape: Shape = field(default_factory=Shape)
    columns: tuple[Column, ...] = ()
    schema: Schema | None = None  # of custom resources
    storage_version: bool = True

    @property
    def store(self) -> Group:
        """The key under which this kind's objects are stored. Events of core/v1 and events.k8s.io share one key."""
        return Group("" if self.group == "events.k8s.io" else self.group, self.plural)

    @property
    def api_version(self) -> str:
        """The apiVersion of its objects: `group/version`, or `v1` for the core group."""
        return f"{self.group}/{self.version}" if self.group else self.version

    @property
    def custom(self) -> bool:
        """Whether a CRD defines the kind."""
        return self.schema is not None

    @property
    def prefix(self) -> str:
        """URL path of the group and version."""
        return f"/apis/{self.api_version}" if self.group else f"/api/{self.version}"


def value_at(value: Any, path: str) -> Any:
    """Return the value at a simple JSON path (`.spec.readers`), or None."""
    for step in path.strip(".").split("."):
        value = value.get(step) if isinstance(value, Mapping) else None
    return value


def with_value_at(obj: Mapping[str, Any], path: str, value: Any) -> dict[str, Any]:
    """Return a copy of `obj` with `value` at a simple JSON path."""
    head, _, rest = path.strip(".").partition(".")
    if not rest:
        return {**obj, head: value}
    inner = obj.get(head)
    parent = inner if isinstance(inner, Mapping) else {}
    return {**obj, head: with_value_at(parent, rest, value)}
