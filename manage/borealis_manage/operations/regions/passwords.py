"""Keeps the master password equal across regions, because applications read the Secret of their own region."""

import base64
from typing import Final

from borealis_manage.errors import InvalidState
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import access, clusters
from borealis_manage.operations.regions.members import Member
from borealis_manage.phrases import Action

MERGE: Final = "application/merge-patch+json"
MARK: Final = "borealis.dev/copy-of"  # annotation of a Secret that this module has made, and may change


def name_copy(cluster: str) -> str:
    """Return the name of the Secret in which a secondary region keeps its copy of the primary's master password."""
    return f"{cluster}-global-password"


def copy_password(primary: Member, client: ApiClient, spec: Object) -> None:
    """Copy the primary's password into the secondary's Secret. A user-supplied Secret is only checked, not changed."""
    password = read_password(primary)
    own = (spec.get("masterUserSecret") or {}).get("name")
    name = own or f"{primary.name}-master"
    data = {"password": base64.b64encode(password.encode()).decode()}
    live = client.find(_path(client, name))
    if live is None and name == name_copy(primary.name):
        metadata = {"name": name, "annotations": {MARK: primary.name}}
        client.create(_path(client), {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data})
    elif live is None or (live.get("data") or {}).get("password") != data["password"]:
        if live is None or (own and not _is_copy(live)):
            raise InvalidState(
                f"{client.locate(f'Secret {name}')} lacks the primary's password",
                field="spec.masterUserSecret",
                remedy="put it there under the key password",
            )
        client.request("PATCH", _path(client, name), {"data": data}, kind=MERGE)


def adopt_copy(secondary: Member) -> None:
    """Set a secondary DBCluster as the owner of its master password Secret, so that both are deleted together."""
    path = _path(secondary.client, name_copy(secondary.name))
    if (live := secondary.client.find(path)) and _is_copy(live):
        owner = {"apiVersion": clusters.API_VERSION, "kind": "DBCluster", "name": secondary.name}
        owners = [{**owner, "uid": secondary.cluster["metadata"]["uid"]}]
        secondary.client.request("PATCH", path, {"metadata": {"ownerReferences": owners}}, kind=MERGE)


def require_same_password(primary: Member, successor: Member) -> None:
    """Raise InvalidState unless the region that is to become the primary has the same master password in its Secret."""
    if read_password(primary) != read_password(successor):
        raise InvalidState(
            f"region {successor.region} has another master password, with which applications could not log in",
            reason="PasswordDiffers",
            remedy=("run ", Action("global add"), " for it again, which copies the primary's"),
        )


def read_password(member: Member) -> str:
    """Return a region's master password.

    A user-supplied Secret is preferred, because the operator copies changes to `<cluster>-master` only with a delay.
    """
    own = (member.cluster["spec"].get("masterUserSecret") or {}).get("name")
    given = (access.read_secret(member.client, member.client.namespace, own) or {}) if own else {}
    return given.get("password", b"").decode() or access.read_master(member.client, member.cluster)["password"]


def _is_copy(secret: Object) -> bool:
    return MARK in (secret["metadata"].get("annotations") or {})


def _path(client: ApiClient, name: str = "") -> str:
    return f"/api/v1/namespaces/{client.namespace}/secrets" + (f"/{name}" if name else "")
