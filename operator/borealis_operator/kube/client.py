"""Talk to a real API server, over the transport of the official asynchronous client.

Only the transport and the credentials of that client are used. Objects stay plain mappings. Paths come from the table
of kinds, so no discovery is needed.
"""

import asyncio
import json
import os
import urllib.request
from collections.abc import Mapping
from typing import Any, Final

import aiohttp
from kubernetes.aio import client as transport
from kubernetes.aio import config as credentials

from borealis_operator.api.errors import AlreadyExists, Conflict, KubeDown, KubeError, NotFound
from borealis_operator.api.fields import Manifest, Object, section
from borealis_operator.api.names import FIELD_MANAGER
from borealis_operator.kube.kinds import KINDS
from borealis_operator.kube.turns import Turns

TIMEOUT_S: Final = 5.0  # per request, excluding the time in the queue
IN_FLIGHT: Final = 8  # concurrent requests; each needs a TLS connection, and all clusters reconcile at startup
PAGE: Final = 250  # page size for listing kinds that grow with the Kubernetes cluster
JSON: Final = "application/json"
MERGE: Final = "application/merge-patch+json"
APPLY: Final = "application/apply-patch+yaml"


async def connect() -> ApiServer:
    """Connect by the pod's service account, else by KUBECONFIG; KubeError if there is neither."""
    configuration = transport.Configuration()
    path = os.environ.get("KUBECONFIG") or None  # the library reads it only once, when it is imported
    try:
        if os.environ.get("KUBERNETES_SERVICE_HOST") and not os.environ.get("KUBECONFIG"):
            credentials.load_incluster_config(client_configuration=configuration)  # type: ignore[no-untyped-call]
        else:
            await credentials.load_kube_config(path, client_configuration=configuration)  # type: ignore[no-untyped-call]
    except credentials.ConfigException as error:
        raise KubeError(f"no access to a Kubernetes API: {error}; set KUBECONFIG") from error
    configuration.disable_strict_ssl_verification = True  # see `kube.credentials.LenientConnection`
    # Where it trusts the environment, aiohttp looks for a proxy and a .netrc in two threads for each request
    configuration.client_session_kwargs = {"trust_env": bool(urllib.request.getproxies())}
    return ApiServer(transport.ApiClient(configuration))


class ApiServer:
    """A Kubernetes API server; implements `Kube`."""

    def __init__(self, api: Any) -> None:
        self._api = api
        self._turns = Turns(IN_FLIGHT)

    async def close(self) -> None:
        """Close all connections."""
        await self._api.close()

    async def served(self, group: str, version: str) -> frozenset[str]:
        """Return the plural resource names that the API server serves in an API group; empty for an unknown group."""
        try:
            answer = await self._call("GET", f"/apis/{group}/{version}")
        except NotFound:
            return frozenset()
        return frozenset(str(resource["name"]) for resource in answer.get("resources") or ())

    async def get(self, kind: str, namespace: str, name: str) -> Object:
        """Get one Kubernetes object by kind, namespace and name."""
        return await self._call("GET", KINDS[kind].path(namespace, name))

    async def list(self, kind: str, namespace: str, *, selector: str = "") -> list[Object]:
        """List the matching objects of a namespace, or of all if it is empty. Adds `kind`, which list items lack."""
        query = {"labelSelector": selector} if selector else {}
        query |= {} if KINDS[kind].namespaced else {"limit": str(PAGE)}
        head = {"apiVersion": KINDS[kind].api_version, "kind": kind}
        found: list[Object] = []
        while True:
            answer = await self._call("GET", KINDS[kind].path(namespace), query=query)
            found += [head | item for item in answer.get("items") or ()]
            if not (token := section(answer, "metadata").get("continue")):
                return found
            query["continue"] = token

    async def read_path(self, path: str) -> Object:
        """Get a JSON document from an API server path that is not a Kubernetes object.

        The request also accepts application/jwk-set+json, which the endpoint for token signing keys (JWKS) requires.
        """
        return await self._call("GET", path, accept=f"{JSON}, application/jwk-set+json")

    async def create(self, manifest: Manifest) -> Object:
        """Create an object; AlreadyExists if there is one of that name."""
        query = {"fieldManager": FIELD_MANAGER}
        return await self._call("POST", _path(manifest, named=False), body=manifest, query=query)

    async def check_creation(self, manifest: Manifest) -> None:
        """Create the object as a dry run, raising the same errors as `create`."""
        await self._call("POST", _path(manifest, named=False), body=manifest, query={"dryRun": "All"})

    async def apply(self, manifest: Manifest) -> Object:
        """Set the fields of the manifest by server-side apply, also those that another manager owns."""
        query = {"fieldManager": FIELD_MANAGER, "force": "true"}
        return await self._call("PATCH", _path(manifest), body=manifest, query=query, content=APPLY)

    async def replace(self, manifest: Manifest) -> Object:
        """Replace an object if it still has the manifest's resourceVersion. Raise Conflict if it has changed."""
        return await self._call("PUT", _path(manifest), body=manifest, query={"fieldManager": FIELD_MANAGER})

    async def patch(self, kind: str, namespace: str, name: str, body: Manifest, *, status: bool = False) -> Object:
        """Merge `body` into an object or its status (RFC 7386)."""
        path = KINDS[kind].path(namespace, name, "status" if status else "")
        query = {"fieldManager": FIELD_MANAGER}
        return await self._call("PATCH", path, body=body, query=query, content=MERGE)

    async def resize(self, namespace: str, pod: str, container: str, requests: Mapping[str, str]) -> None:
        """Change the requests of a container in place."""
        body = {"spec": {"containers": [{"name": container, "resources": {"requests": dict(requests)}}]}}
        path = KINDS["Pod"].path(namespace, pod, "resize")
        query = {"fieldManager": FIELD_MANAGER}
        await self._call("PATCH", path, body=body, query=query, content="application/strategic-merge-patch+json")

    async def delete(self, kind: str, namespace: str, name: str, *, uid: str) -> None:
        """Delete the object of that uid; Kubernetes deletes its dependents in the background."""
        body = {
            "apiVersion": "v1",
            "kind": "DeleteOptions",
            "propagationPolicy": "Background",
            "preconditions": {"uid": uid},
        }
        await self._call("DELETE", KINDS[kind].path(namespace, name), body=body)

    async def _call(
        self,
        method: str,
        path: str,
        *,
        body: Manifest | None = None,
        query: Mapping[str, str] | None = None,
        content: str = JSON,
        accept: str = JSON,
    ) -> Object:
        try:
            async with self._turns.take(), asyncio.timeout(TIMEOUT_S):
                request = await self._api.param_serialize(
                    method,
                    path,
                    query_params=list((query or {}).items()),
                    header_params={"Accept": accept, "Content-Type": content},
                    body=body,
                    auth_settings=["BearerToken"],
                )
                answer = await self._api.call_api(*request)
                data = await answer.read()
        except (TimeoutError, OSError, aiohttp.ClientError) as error:
            raise KubeDown(f"{method} {path}: {str(error) or type(error).__name__}") from error
        return _decode(method, path, answer.status, data)


def _path(manifest: Manifest, *, named: bool = True) -> str:
    metadata = manifest["metadata"]
    name = metadata["name"] if named else ""
    return KINDS[manifest["kind"]].path(metadata.get("namespace", ""), name)


def _decode(method: str, path: str, status: int, data: bytes) -> Object:
    """Decode a response body, or raise the KubeError that corresponds to its HTTP status."""
    try:
        answer = json.loads(data) if data else {}
    except ValueError:
        answer = {"message": data[:200].decode(errors="replace")}
    if status < 400:
        return dict(answer)
    conflict = AlreadyExists if answer.get("reason") == "AlreadyExists" else Conflict
    blame = {404: NotFound, 409: conflict, 429: KubeDown}.get(status, KubeDown if status >= 500 else KubeError)
    raise blame(f"{method} {path}: {status} {answer.get('message', '')}")
