"""The CRDs as an API server applies them."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from borealis_local.machinery import cel, schema
from borealis_operator.api.catalogue import ENGINE_OF, Catalogue

from tests.repository import load_crds

ROOT = Path(__file__).parents[3]
CRDS = {crd["spec"]["names"]["kind"]: crd for crd in load_crds()}
CATALOGUE = Catalogue(images={major: f"engine:{major}" for major in ENGINE_OF})


def crd_schema(kind: str) -> dict[str, Any]:
    (version,) = CRDS[kind]["spec"]["versions"]
    return dict(version["schema"]["openAPIV3Schema"])


def manifest(spec: Mapping[str, Any], *, kind: str = "DBCluster", name: str = "orders") -> dict[str, Any]:
    metadata = {"name": name, "namespace": "shop", "uid": "u1"}
    return {"apiVersion": "borealis.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": dict(spec)}


def admit(new: dict[str, Any], old: dict[str, Any] | None = None) -> list[str]:
    """Default, prune and validate as an API server does; give what is wrong."""
    shape = crd_schema(new["kind"])
    filled = schema.default(new, shape)
    _, unknown = schema.prune(filled, shape, root=True)
    causes = schema.validate(filled, shape, root=True) or list(
        cel.violations(filled, shape, schema.default(old, shape) if old else cel.ABSENT)
    )
    return unknown + [str(cause) for cause in causes]
