"""managedFields: which manager wrote each field last, updated by every write.

An entry is identified by manager, operation, apiVersion and subresource. An update takes the fields that it changes
from all other managers. An apply owns exactly the fields of its configuration.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from borealis_local.machinery.fields import FieldSet, compare, from_v1, to_v1
from borealis_local.machinery.shape import Shape

Object = dict[str, Any]
SYSTEM = frozenset(
    {
        "name",
        "namespace",
        "generateName",
        "creationTimestamp",
        "deletionTimestamp",
        "deletionGracePeriodSeconds",
        "selfLink",
        "uid",
        "generation",
        "managedFields",
        "resourceVersion",
    }
)


@dataclass(frozen=True, slots=True, kw_only=True)
class FieldManager:
    """The key of an entry of managedFields."""

    manager: str
    operation: str  # Apply | Update
    api_version: str
    subresource: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class OwnedFields:
    """The fields that a manager owns, and the time of its last write."""

    fields: FieldSet
    time: str


Owners = dict[FieldManager, OwnedFields]


def read_owners(obj: Mapping[str, Any]) -> Owners:
    """Return the entries of `metadata.managedFields`."""
    owners: Owners = {}
    for raw in obj.get("metadata", {}).get("managedFields") or []:
        if not raw:
            continue
        author = FieldManager(
            manager=raw.get("manager", ""),
            operation=raw.get("operation", "Update"),
            api_version=raw.get("apiVersion", ""),
            subresource=raw.get("subresource", ""),
        )
        owners[author] = OwnedFields(fields=from_v1(raw.get("fieldsV1") or {}), time=raw.get("time", ""))
    return owners


def with_owners(obj: Object, owners: Owners) -> Object:
    """Return `obj` with these owners in managedFields: appliers first, then by time, as Kubernetes orders them."""

    def order(item: tuple[FieldManager, OwnedFields]) -> tuple[bool, str, str]:
        return (item[0].operation != "Apply", item[1].time, item[0].manager)

    listed = [_raw(a, e) for a, e in sorted(owners.items(), key=order) if e.fields]
    metadata = {k: v for k, v in obj.get("metadata", {}).items() if k != "managedFields"}
    if listed:
        metadata["managedFields"] = listed
    return {**obj, "metadata": metadata}


def _raw(author: FieldManager, entry: OwnedFields) -> Object:
    raw: Object = {
        "manager": author.manager,
        "operation": author.operation,
        "apiVersion": author.api_version,
        "time": entry.time,
        "fieldsType": "FieldsV1",
        "fieldsV1": to_v1(entry.fields),
    }
    if author.subresource:
        raw["subresource"] = author.subresource
    return raw


def ownable(obj: Mapping[str, Any]) -> Object:
    """Return the part of an object that managers can own: all but its kind and system metadata."""
    kept = {k: v for k, v in obj.items() if k not in ("apiVersion", "kind", "metadata")}
    metadata = {k: v for k, v in obj.get("metadata", {}).items() if k not in SYSTEM}
    return {**kept, "metadata": metadata} if metadata else kept


def after_update(live: Mapping[str, Any], new: Object, author: FieldManager, *, shape: Shape, now: str) -> Object:
    """Return `new` with its managedFields adjusted for an update of `live` by the field manager `author`.

    `author` becomes the sole owner of each added or modified field. Removed fields lose all of their owners.
    """
    before = ownable(live)
    after = ownable(new)
    change = compare(before, after, shape)
    taken = (change.added | change.modified) - {("f:metadata",)}
    touched = taken | change.removed
    sent = new.get("metadata", {}).get("managedFields")
    owners = {} if sent in ([], [{}]) else read_owners(live)
    kept = {
        a: OwnedFields(fields=(e.fields - change.removed) if a == author else (e.fields - touched), time=e.time)
        for a, e in owners.items()
    }
    if taken:
        mine = kept.get(author)
        kept[author] = OwnedFields(fields=(mine.fields if mine else frozenset()) | taken, time=now)
    return with_owners(new, kept)
