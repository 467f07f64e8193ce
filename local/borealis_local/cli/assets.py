"""Files that ship with Borealis (CRDs, admission policies, examples), from the source tree or the package."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

from borealis_engine.contract.engines import MYSQL, POSTGRESQL
from borealis_engine.service.paths import is_dir
from borealis_manage.errors import CommandError

import borealis_local
from borealis_local.cli.manifests import read_manifests

FIRST_CLUSTERS = {POSTGRESQL: "quickstart.yaml", MYSQL: "mysql.yaml"}  # among the examples
_IN_THE_TREE = {"policies": "helm/borealis/policies"}


def directory(name: str) -> Path:
    """Return the directory `crds`, `policies` or `examples`; CommandError if the package lacks it."""
    package = Path(borealis_local.__file__).parent
    tree = package.parent.parent
    for candidate in (package / name, tree / _IN_THE_TREE.get(name, name)):
        if is_dir(candidate):
            return candidate
    raise CommandError(f"the directory {name}/ is neither in the package nor in a source tree around it")


def documents(path: Path) -> Iterator[dict[str, Any]]:
    """Return the Kubernetes objects in a manifest file or folder."""
    return (manifest.object for manifest in read_manifests([path]))
