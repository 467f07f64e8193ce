"""The options that select other regions, and the options that configure a secondary."""

from dataclasses import asdict, dataclass, replace
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Final

import typer
from typer import Option

from borealis_manage.cli.options import Target
from borealis_manage.cli.spec_options import SpecOptions
from borealis_manage.kube.client import Object
from borealis_manage.operations.regions.members import Member, read_member

PARTS: Final = ("context", "namespace", "kubeconfig", "state")
PeersOption = Annotated[
    list[str] | None,
    Option(
        "--peer",
        metavar="PLACE",
        help="Another region: its context, or a list such as kubeconfig=FILE,namespace=NAME. May be repeated.",
    ),
]


class ServiceType(StrEnum):
    """The types of a gateway's Service."""

    LOAD_BALANCER = "LoadBalancer"
    NODE_PORT = "NodePort"
    CLUSTER_IP = "ClusterIP"


@dataclass(frozen=True, slots=True, kw_only=True)
class Destination:
    """The `--to-*` options, which select the Kubernetes cluster of the second region in a command for two regions.

    They default to the values for the first region.
    """

    to_context: Annotated[str, Option(help="Context of the other region.")] = ""
    to_namespace: Annotated[
        str, Option(help="Namespace in the other region. Default: --namespace, else that of its context.")
    ] = ""
    to_kubeconfig: Annotated[Path | None, Option(help="Kubeconfig of the other region, if it is a different file.")] = (
        None
    )
    to_state: Annotated[Path | None, Option(help="State directory of the other region, in local mode.")] = None

    @property
    def given(self) -> bool:
        """Whether the user gave any of the `--to-*` options, which select the second region."""
        return any(asdict(self).values())

    def beside(self, first: Target) -> Target:
        """Return the Kubernetes connection options for the second region, with defaults from the `first` region."""
        namespace = self.to_namespace or first.namespace
        if self.to_kubeconfig or self.to_state:
            return Target(
                namespace=namespace, context=self.to_context, kubeconfig=self.to_kubeconfig, state=self.to_state
            )
        return replace(first, namespace=namespace, context=self.to_context or first.context)


def read_peers(first: Target, places: list[str] | None, name: str) -> list[Member]:
    """Read the DBCluster `name` from each region given with `--peer`."""
    return [read_member(_parse_place(place).beside(first).connect(), name) for place in places or ()]


def _parse_place(text: str) -> Destination:
    pairs = [part.partition("=") for part in text.split(",")] if "=" in text else [("context", "=", text)]
    if not all(key in PARTS and value for key, _, value in pairs):
        raise typer.BadParameter(f"name a context, or give values to {', '.join(PARTS)}", param_hint="--peer")
    given = {key: value for key, _, value in pairs}
    kubeconfig, state = (Path(given[key]) if key in given else None for key in ("kubeconfig", "state"))
    return Destination(
        to_context=given.get("context", ""),
        to_namespace=given.get("namespace", ""),
        to_kubeconfig=kubeconfig,
        to_state=state,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class GatewayOptions:
    """The names of the two regions, and how their gateways reach each other."""

    region: Annotated[
        str, Option(metavar="NAME", help="Name of the primary's region. Default: --context, or region-1.")
    ] = ""
    to_region: Annotated[
        str, Option(metavar="NAME", help="Name of the secondary's region. Default: --to-context, or a number.")
    ] = ""
    address: Annotated[
        str | None,
        Option(
            metavar="HOST:PORT",
            help="Address of the primary's gateway. It is remembered; '' selects that of its Service.",
        ),
    ] = None
    to_address: Annotated[
        str | None, Option(metavar="HOST:PORT", help="Address of the secondary's gateway, in the same form.")
    ] = None
    service_type: Annotated[
        ServiceType | None,
        Option(
            help="Service type of both gateways. Default: LoadBalancer between two Kubernetes clusters, else ClusterIP."
        ),
    ] = None


@dataclass(frozen=True, slots=True, kw_only=True)
class SecondaryOptions:
    """The fields in which a secondary may differ from its primary."""

    readers: Annotated[
        int | None,
        Option(metavar="N", help="Number of readers; a secondary runs one more. Default: as in the primary."),
    ] = None
    instance_class: Annotated[
        str | None,
        Option("--class", metavar="CLASS", help="Instance class of the secondary. Default: as in the primary."),
    ] = None
    storage_class: Annotated[str | None, Option(metavar="CLASS", help="StorageClass of the secondary's disks.")] = None
    backup_url: Annotated[
        str | None, Option(metavar="URL", help="URL for the secondary's backup. Default: no backup.")
    ] = None
    backup_secret: Annotated[
        str | None, Option(metavar="SECRET", help="Secret with the credentials of that object store.")
    ] = None
    kms_key_id: Annotated[
        str | None, Option(metavar="KEY", help="Encryption key of the secondary. Required if the primary is encrypted.")
    ] = None
    kms_secret: Annotated[
        str | None, Option(metavar="SECRET", help="Secret with the address and the credentials of that KMS.")
    ] = None
    fields: Annotated[
        list[str] | None,
        Option(
            "--set", metavar="FIELD=VALUE", help="Set any field of the secondary's spec, as JSON or text. Repeatable."
        ),
    ] = None

    def to_spec(self) -> Object:
        """Return the fields of the spec that these options set."""
        return SpecOptions(**asdict(self)).to_spec()
