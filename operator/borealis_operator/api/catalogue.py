"""Parse the installation's settings: engine images, instance classes, and the selector of the operator's pods.

A version is available only if it has a container image, so the default is never a version that cannot start. PostgreSQL
and MySQL share no version number, so the version alone is the key of the standard image. The key `VERSION-VARIANT`
names an alternative image.
"""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from borealis_engine.contract.engines import ENGINES, POSTGRESQL, EngineProfile

from borealis_operator.api.clients import Peer
from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import OBJECT_NAME
from borealis_operator.api.pods.classes import DEFAULT_CLASSES
from borealis_operator.api.pods.resources import Resources

ENV_ENGINE_IMAGES: Final = "BOREALIS_ENGINE_IMAGES"  # JSON: {"17": "image:tag", "8.4": "image:tag", ...}
ENV_DEFAULT_MAJOR: Final = "BOREALIS_DEFAULT_ENGINE_VERSION"
ENV_OPERATOR_PEER: Final = "BOREALIS_OPERATOR_PEER"  # JSON: the operator's pods as a peer of a NetworkPolicy
ENV_OPENSHIFT: Final = "BOREALIS_OPENSHIFT"  # `true` where admission assigns the user of each pod
ENV_CLUSTER_DOMAIN: Final = "BOREALIS_CLUSTER_DOMAIN"
CLUSTER_DOMAIN: Final = "cluster.local"
VARIANT_FIELD: Final = "spec.imageVariant"
VARIANT: Final = r"[a-z0-9]([-a-z0-9]{0,30}[a-z0-9])?"
ENGINE_OF: Final[Mapping[str, EngineProfile]] = {major: e for e in ENGINES.values() for major in e.versions}


@dataclass(frozen=True, slots=True, kw_only=True)
class Catalogue:
    """The operator-wide settings from the Helm chart, such as the available container images and instance classes."""

    images: Mapping[str, str]  # by major version of any engine, or by `name_image`; never empty
    classes: Mapping[str, Resources] = field(default_factory=lambda: DEFAULT_CLASSES)
    operator_peer: Peer | None = None  # the operator's own pods; None: clusters get no NetworkPolicy
    openshift: bool = False
    cluster_domain: str = CLUSTER_DOMAIN  # the DNS suffix of the Kubernetes cluster
    default_major: str = ""  # default major version of new clusters; ignored if it has no image

    def list_majors(self, engine: EngineProfile) -> list[str]:
        """Return the engine's major versions that have a container image, oldest first, or raise ConfigInvalid."""
        if majors := [major for major in engine.versions if major in self.images]:
            return majors
        remedy = f'add one for "{engine.usual}" to engine.images of the chart'
        raise ConfigInvalid("spec.engine", f"{engine.title} has no engine image in this operator", remedy)

    def choose_default(self, engine: EngineProfile) -> str:
        """Return the default major version for a new cluster: the installation's default, or else the engine's."""
        majors = self.list_majors(engine)
        return self.default_major if self.default_major in majors else engine.choose_version(majors)

    def image(self, engine: EngineProfile, major: str, variant: str = "") -> str:
        """Return the container image for a major version. If there is none, ConfigInvalid lists the alternatives."""
        if variant:
            return self._find_variant(major, variant)
        if major not in self.images:
            there = ", ".join(self.list_majors(engine))
            remedy = f"recreate the DBCluster with one of {there}, or add an image to engine.images of the chart"
            raise ConfigInvalid("spec.engineVersion", f"{major} has no engine image in this operator", remedy)
        return self.images[major]

    def _find_variant(self, major: str, variant: str) -> str:
        if (key := name_image(major, variant)) in self.images:
            return self.images[key]
        there = ", ".join(each.partition("-")[2] for each in sorted(self.images) if each.startswith(f"{major}-"))
        remedy = (f"use one of {there}, or " if there else "") + f'add "{key}" to engine.images of the chart'
        raise ConfigInvalid(VARIANT_FIELD, f"this operator has no image {key}", remedy)


def name_image(major: str, variant: str) -> str:
    """Return the key of an image in `engine.images` of the chart."""
    return f"{major}-{variant}" if variant else major


def parse_catalogue(text: str) -> Catalogue:
    """Parse `BOREALIS_ENGINE_IMAGES`, a JSON map of major versions to container images, or raise ConfigInvalid."""
    example = POSTGRESQL.usual
    remedy = f'give a JSON object such as {{"{example}": "image:tag"}} with majors of {", ".join(ENGINE_OF)}'
    try:
        raw = json.loads(text)
    except ValueError as error:
        raise ConfigInvalid(ENV_ENGINE_IMAGES, "is not JSON", remedy) from error
    if not isinstance(raw, dict) or not raw:
        raise ConfigInvalid(ENV_ENGINE_IMAGES, "is not a JSON object with at least one major", remedy)
    for key, image in raw.items():
        major, has_variant, variant = key.partition("-")
        is_known = major in ENGINE_OF and (not has_variant or re.fullmatch(VARIANT, variant))
        if not is_known or not isinstance(image, str) or not image:
            raise ConfigInvalid(ENV_ENGINE_IMAGES, f"has the unknown entry {key!r}", remedy)
    return Catalogue(images=raw)


def parse_cluster_domain(text: str) -> str:
    """Parse `BOREALIS_CLUSTER_DOMAIN`; Kubernetes' default if it is empty."""
    domain = text.lower().strip(".") or CLUSTER_DOMAIN
    if not re.fullmatch(OBJECT_NAME, domain):
        raise ConfigInvalid(ENV_CLUSTER_DOMAIN, f"{text!r} is not a DNS name", f"use a form such as {CLUSTER_DOMAIN}")
    return domain


def parse_operator_peer(text: str) -> Peer | None:
    """Parse `BOREALIS_OPERATOR_PEER`, the NetworkPolicy peer that selects the operator's pods; None if empty."""
    if not text:
        return None
    try:
        raw = json.loads(text)
    except ValueError as error:
        raise ConfigInvalid(ENV_OPERATOR_PEER, "is not JSON", "give a peer of a NetworkPolicy, or nothing") from error
    if not isinstance(raw, dict) or not raw.get("podSelector") or not raw.get("namespaceSelector"):
        raise ConfigInvalid(ENV_OPERATOR_PEER, "does not name pods of a namespace", "give both selectors, or nothing")
    return raw
