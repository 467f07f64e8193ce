"""The user's settings for one pod, and their digest, which alone decides whether the pod is outdated.

Kubernetes admission controllers may rewrite images and add containers, tolerations and limits, and each Borealis
release renders pods in its own way. The digest covers none of that. It leaves out empty fields, so a new field changes
no digest until a user sets it.

See docs/design/operator-pods.md#pod-digests.
"""

import hashlib
import json
from collections.abc import Iterable
from dataclasses import asdict, dataclass, field
from typing import Final

from borealis_engine.contract.audit import LogExport
from borealis_engine.contract.quantities import parse_bytes
from borealis_engine.contract.serverless import CapacityRange

from borealis_operator.api.backup import Backup, read_backup
from borealis_operator.api.fields import Raw, section
from borealis_operator.api.names import GROUP, MATERIALIZER, STORAGE
from borealis_operator.api.pods.containers import own_container
from borealis_operator.api.pods.placement import Placement
from borealis_operator.api.pods.resources import Resources, describe_resources, read_resources
from borealis_operator.api.pods.scratch import Scratch, read_scratch

ANNOTATION_DIGEST: Final = f"{GROUP}/digest"


@dataclass(frozen=True, slots=True, kw_only=True)
class PodRequest:
    """The settings that cannot change on a running pod. Changing any field requires a new pod."""

    resources: Resources = field(default_factory=Resources)
    placement: Placement = field(default_factory=Placement)
    scratch: Scratch = field(default_factory=Scratch)
    image: str = ""  # materializer only: other pods get a new image only on the user's request
    backup: Backup | None = None  # materializer only
    log_export: LogExport | None = None  # instances only
    huge_pages: int = 0  # bytes; instances only
    confinement: str = ""  # not for storage nodes and proxies
    capacity: CapacityRange | None = None  # serverless instances only

    @property
    def digest(self) -> str:
        """A hash of these settings, stored in a pod annotation. A pod with a different hash is recreated.

        Every release must compute the same hash, or upgrading the operator would restart all pods.
        """
        parts = {
            "resources": describe_resources(self.resources),
            "placement": self.placement.to_spec(),
            "scratch": self.scratch.size and [parse_bytes(self.scratch.size), self.scratch.class_name],
            "image": self.image,
            "backup": self.backup and asdict(self.backup, dict_factory=_leave_out_empty),
            "logExport": self.log_export and asdict(self.log_export, dict_factory=_leave_out_empty),
            "hugePages": self.huge_pages,
            "confinement": self.confinement,
            "capacity": self.capacity and [self.capacity.least, self.capacity.most],
        }
        text = json.dumps(_leave_out_empty(parts.items()), sort_keys=True)
        return hashlib.sha256(text.encode()).hexdigest()[:16]

    def is_met_by(self, pod: Raw) -> bool:
        """Return whether a live pod was created with these settings."""
        return (read_digest(pod) or _infer_request(pod).digest) == self.digest


def _leave_out_empty(fields: Iterable[tuple[str, object]]) -> dict[str, object]:
    return {name: value for name, value in fields if value}


def read_digest(pod: Raw) -> str:
    """Return the hash of the settings that a pod was created with; empty for a pod from before release 0.2.0."""
    return str(section(pod, "metadata", "annotations").get(ANNOTATION_DIGEST, ""))


def _infer_request(pod: Raw) -> PodRequest:
    """Infer the settings that a pod was created with, for an old pod that lacks the annotation with their hash.

    The releases that created such pods supported neither placement nor resources for storage pods.
    """
    container = own_container(pod)
    if container.get("name") == STORAGE:
        return PodRequest()
    image = container.get("image", "") if container.get("name") == MATERIALIZER else ""
    return PodRequest(resources=read_resources(pod), scratch=read_scratch(pod), image=image, backup=read_backup(pod))
