"""Decide an instance's resources: by its own class, else the cluster's class, else `spec.instance.resources`.

An instance class that is unknown, or too small for the SQL engine, changes no running instance. An instance that has
had a pod keeps the class of that pod, even if the pod is replaced. An instance that never had a pod gets none until the
class is corrected.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final

from borealis_engine.contract.engines import EngineProfile

from borealis_operator.api.cluster import ClusterSpec
from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.instance import Instance
from borealis_operator.api.pods.memory import describe_shortage
from borealis_operator.api.pods.resources import Resources

type Classes = Mapping[str, Resources]
CLUSTER_FIELD: Final = "spec.instance.dbInstanceClass"


@dataclass(frozen=True, slots=True, kw_only=True)
class Size:
    """The effective instance class and resources of one instance."""

    name: str  # the class in force; empty: none
    resources: Resources | None  # None: nothing is known, so no pod is made
    fault: ConfigInvalid | None = None  # what is wrong with the class that was asked for
    unknown: bool = False  # that class is not in the table


def decide_size(spec: ClusterSpec, instance: Instance, classes: Classes) -> Size:
    """Return the size that an instance should have now."""
    asked = instance.instance_class or spec.instance_class
    field = "spec.dbInstanceClass" if instance.instance_class else f"{CLUSTER_FIELD} of the DBCluster"
    if fault := find_class_fault(field, asked, spec.engine, classes):
        kept = _keep_size(spec, instance, _select_fitting(spec.engine, classes), fault)
        return replace(kept, unknown=asked not in classes)
    return Size(name=asked, resources=classes[asked] if asked else spec.resources)


def find_class_fault(field: str, asked: str, engine: EngineProfile, classes: Classes) -> ConfigInvalid | None:
    """Return an error if the instance class is unknown or too small for the engine; None if it is valid or unset."""
    if not asked or asked in (fitting := _select_fitting(engine, classes)):
        return None
    remedy = f"use one of {', '.join(fitting)}" if fitting else "add a larger class to instanceClasses of the chart"
    if asked in classes:
        return ConfigInvalid(field, f"{asked} is too small: {describe_shortage(engine, classes[asked])}", remedy)
    return ConfigInvalid(field, f"there is no class {asked!r}", remedy)


def _select_fitting(engine: EngineProfile, classes: Classes) -> Classes:
    return {name: resources for name, resources in classes.items() if not describe_shortage(engine, resources)}


def _keep_size(spec: ClusterSpec, instance: Instance, classes: Classes, fault: ConfigInvalid) -> Size:
    """Return the size of the instance's last pod. If its class no longer exists, use `spec.instance.resources`."""
    had = instance.status.get("dbInstanceClass")
    if had is None:
        return Size(name="", resources=None, fault=fault)
    name = str(had) if had in classes else ""
    return Size(name=name, resources=classes[name] if name else spec.resources, fault=fault)
