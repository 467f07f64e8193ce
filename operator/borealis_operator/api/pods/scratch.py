"""Parse `spec.instance.scratch`: the ephemeral Kubernetes volume that holds an instance's data directory."""

from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.quantities import parse_bytes, parse_quantity

from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import Raw, quantity, section, subsection, text

FIELD: Final = "spec.instance.scratch"
DATA: Final = "data"  # name of the volume in an instance's pod


@dataclass(frozen=True, slots=True, kw_only=True)
class Scratch:
    """`spec.instance.scratch`: the size and StorageClass of the ephemeral volume for an instance's data directory.

    Without a size, the data directory is an emptyDir on the Kubernetes node's disk.
    """

    size: str = ""  # a Kubernetes quantity
    class_name: str = ""  # StorageClass; empty: the default one

    def __str__(self) -> str:
        if not self.size:
            return "the disk of the Kubernetes node"
        return f"a volume of {self.size}" + (f" of class {self.class_name}" if self.class_name else "")


def parse_scratch(spec: Raw) -> Scratch:
    """Parse `spec.instance.scratch`. ConfigInvalid names an invalid field."""
    given = subsection(spec, "instance", "scratch")
    size = quantity(given, "size", f"{FIELD}.size", zero=False)
    if given and not size:
        raise ConfigInvalid(f"{FIELD}.size", "is missing", "name a size such as 100Gi, or leave the section out")
    return Scratch(size=size, class_name=text(given, "className", f"{FIELD}.className"))


def read_scratch(pod: Raw) -> Scratch:
    """Return the scratch volume settings that a live instance pod was created with."""
    claim = section(_find_volume(pod), "ephemeral", "volumeClaimTemplate", "spec")
    size = str(section(claim, "resources", "requests").get("storage") or "")
    return Scratch(size=size, class_name=str(claim.get("storageClassName") or ""))


def read_size_limit(pod: Raw) -> int:
    """Return the sizeLimit in bytes that an admission webhook has set on a pod's emptyDir; 0 if there is none."""
    return parse_bytes(str(section(_find_volume(pod), "emptyDir").get("sizeLimit") or 0))


def _find_volume(pod: Raw) -> Raw:
    volumes = section(pod, "spec").get("volumes") or ()
    return next((volume for volume in volumes if volume.get("name") == DATA), {})


def has_scratch(pod: Raw, asked: Scratch) -> bool:
    """Whether an instance pod's ephemeral disk has the StorageClass and size in `asked`, whatever the size's unit."""
    live = read_scratch(pod)
    return live.class_name == asked.class_name and _amount(live) == _amount(asked)


def _amount(scratch: Scratch) -> object:
    return parse_quantity(scratch.size) if scratch.size else None
