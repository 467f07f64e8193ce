"""The container images of a release. MySQL's is not among them, because of its license.

See docs/design/mysql.md#licence.
"""

import gzip
import os
import re
import shutil
import tempfile
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path

from tools.release import run


def list_images(registry: str, majors: Sequence[str]) -> list[str]:
    """Return the names of the images, as the Makefile has them."""
    return _make("release-image-names", registry, majors).split()


def build_images(registry: str, majors: Sequence[str], platform: str) -> list[str]:
    """Build the images into docker's store, and return their names with the architecture at the end of each tag."""
    refresh = os.environ.get("REFRESH", "1")
    _make("release-images", registry, majors, f"PLATFORM={platform}", f"REFRESH={refresh}", "PG_SOURCE=pgdg")
    names = {name: f"{name}-{platform.partition('/')[2]}" for name in list_images(registry, majors)}
    for name, own in names.items():
        run("docker", "tag", name, own)
    return list(names.values())


def group_engines(names: Sequence[str]) -> list[dict[str, str]]:
    """Return the engine images of each variant, by their major versions."""
    variants = defaultdict[str, dict[str, str]](dict)
    for name in names:
        if found := re.search(r"/(engine[^/:]*):(\d+)-[^/]*$", name):
            variants[found[1]][found[2]] = name
    return list(variants.values())


def save_images(names: Sequence[str], target: Path) -> None:
    """Write a compressed archive for `docker load`. It has each shared layer once."""
    with tempfile.TemporaryDirectory(dir=target.parent) as scratch:
        plain = Path(scratch, "images.tar")
        run("docker", "save", "--output", plain, *names)
        with plain.open("rb") as source, gzip.open(target, "wb", compresslevel=6) as compressed:
            shutil.copyfileobj(source, compressed)


def _make(target: str, registry: str, majors: Sequence[str], *more: str) -> str:
    variables = (f"REGISTRY={registry}", f"MAJORS={' '.join(majors)}", *more)
    return run("make", "--silent", "--no-print-directory", "--jobs=1", target, *variables)
