"""The retention settings in effect, and the reductions that are waiting out their notice period.

See docs/design/operator.md#the-notice-period.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from borealis_operator.api.fields import Raw, section

RETENTION_KEY: Final = "retention"  # in the ConfigMap of the volume's record
TTL: Final = "spec.ttl"

type Value = int | str  # as in the spec; `spec.ttl` is in seconds, and 0 if the cluster does not expire


@dataclass(frozen=True, slots=True, kw_only=True)
class Reduction:
    """A change of a retention setting in the spec that lets the operator discard data earlier than before."""

    field: str
    before: Value
    after: Value
    due: float  # when it takes effect, in seconds since 1970


@dataclass(frozen=True, slots=True, kw_only=True)
class Retention:
    """The retention settings in effect in this pass, with the pending and the newly applied reductions."""

    in_force: Mapping[str, Value] = field(default_factory=dict)  # by field
    pending: tuple[Reduction, ...] = ()  # still in their notice period
    applied: tuple[Reduction, ...] = ()  # that take effect in this pass


def join_names(names: Iterable[str]) -> str:
    """Encode a list of names, such as `spec.global.peers`, as one sorted, comma-separated value."""
    return ",".join(sorted(names))


def split_names(value: Value) -> set[str]:
    """Split a comma-separated list of names, as written by `join_names`, into a set."""
    return set(filter(None, str(value).split(",")))


def dump_in_force(in_force: Mapping[str, Value], *, cluster_uid: str) -> str:
    """Serialize the retention settings in effect as JSON, for the ConfigMap that is kept with the volume."""
    return json.dumps({"clusterUid": cluster_uid, "inForce": in_force}, sort_keys=True, separators=(",", ":"))


def read_in_force(record: Raw | None, *, cluster_uid: str) -> dict[str, Value] | None:
    """Read the retention settings in effect, by spec field, from the ConfigMap `record`; None if absent or damaged.

    `spec.ttl` counts from the creation of the DBCluster that set it. It is therefore reset to 0 if another DBCluster
    has since adopted the volume.
    """
    try:
        stored = json.loads(section(record or {}, "data")[RETENTION_KEY])
        in_force = dict(stored["inForce"])
        is_adopted = stored["clusterUid"] != cluster_uid
    except KeyError, TypeError, ValueError:
        return None
    if is_adopted:
        in_force[TTL] = 0
    return in_force
