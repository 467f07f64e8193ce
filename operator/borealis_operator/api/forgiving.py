"""Parse the spec of a running cluster leniently: invalid fields are treated as unset, and the rest still applies.

A user's mistake must not stop the reconciliation of a running cluster, because failovers depend on it. Each
`ConfigInvalid` is collected and reported in a condition.
"""

from collections.abc import Callable
from dataclasses import replace

from borealis_engine.contract.logins import MAPPINGS_FIELD

from borealis_operator.api.catalogue import VARIANT_FIELD, Catalogue
from borealis_operator.api.cluster import Cluster, parse_cluster
from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import Raw, section
from borealis_operator.api.iam import salvage_mappings

Faults = tuple[ConfigInvalid, ...]


def parse_running(raw: Raw, catalogue: Catalogue) -> tuple[Cluster, Faults]:
    """Parse a DBCluster that has had a writer, treating invalid fields as unset. Return it and the validation errors.

    The result's `spec.image` is empty if the operator's `catalogue` no longer has an engine image for the version that
    the cluster runs.
    """
    running = str(section(raw, "status").get("engineVersion", ""))
    lost = list[ConfigInvalid]()
    if running and running not in catalogue.images:
        problem = f"this operator has no engine image for {running}, which the cluster runs, and cannot create pods"
        lost.append(ConfigInvalid("spec.engineVersion", problem, "name one in engine.images of the chart"))
        catalogue = replace(catalogue, images={**catalogue.images, running: ""})
    cluster, faults = forgive(lambda given: parse_cluster(given, catalogue), raw)
    spec = cluster.spec
    wrong_fields = tuple(fault.field for fault in faults)
    if spec.iam and MAPPINGS_FIELD in wrong_fields:
        spec = replace(spec, iam=salvage_mappings(section(raw, "spec"), spec.iam))
    if VARIANT_FIELD in wrong_fields:  # the standard image may lack libraries that the data needs
        spec = replace(spec, image=str(section(raw, "status").get("engineImage") or ""))
    return replace(cluster, spec=spec, wrong_fields=wrong_fields), (*lost, *faults)


def forgive[T](parse: Callable[[Raw], T], raw: Raw) -> tuple[T, Faults]:
    """Parse `raw`, dropping invalid spec fields one by one. Raise ConfigInvalid if a field cannot be dropped."""
    faults = list[ConfigInvalid]()
    while True:
        try:
            return parse(raw), tuple(faults)
        except ConfigInvalid as fault:
            head, _, path = fault.field.partition(".")
            lesser = without(section(raw, "spec"), path) if head == "spec" else None
            if lesser is None:
                raise
            faults.append(fault)
            raw = {**raw, "spec": lesser}


def without(raw: Raw, path: str) -> Raw | None:
    """Return a copy without the field at a dotted path; None if there is no such field.

    If a parent of the field is not a mapping or lacks the field, the parent is removed instead. Keys may themselves
    contain dots, as parameter names do.
    """
    if path in raw:
        return {key: value for key, value in raw.items() if key != path}
    for at in (i for i, letter in enumerate(path) if letter == "."):
        key = path[:at]
        rest = path[at + 1 :]
        if key in raw:
            inner = without(section(raw, key), rest)
            return without(raw, key) if inner is None else {**raw, key: inner}
    return None


def summarize(faults: Faults) -> ConfigInvalid | None:
    """Combine the validation errors of a spec into one: the first in full, and only the field names of the rest."""
    if not faults:
        return None
    first = faults[0]
    others = sorted({fault.field for fault in faults[1:]})
    also = f" (also wrong: {', '.join(others)})" if others else ""
    return ConfigInvalid(first.field, first.problem, f"{first.remedy}{also}")
