"""A small synchronous client of the API server, for the commands."""

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlencode

import urllib3

from borealis_local.errors import CommandError
from borealis_local.state import State, read_identity

Object = dict[str, Any]
TIMEOUT_S = 10.0
APPLY = "application/apply-patch+yaml"
NOT_UP = "borealis local is not up: start it with `borealis local up`"


class RequestFailed(CommandError):
    """The API server refused a request; `code` is the HTTP status."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(message)
        self.code = code


@dataclass(frozen=True, slots=True, kw_only=True)
class Kind:
    """A kind that the API server serves, as its discovery documents describe it."""

    api_version: str
    kind: str
    plural: str
    namespaced: bool
    names: frozenset[str]  # lower case: plural, singular, kind, short names
    categories: frozenset[str]

    def path(self, namespace: str, name: str = "") -> str:
        """Return the path of a collection, or of one object if `name` is set."""
        base = f"/apis/{self.api_version}" if "/" in self.api_version else f"/api/{self.api_version}"
        scope = f"/namespaces/{namespace}" if self.namespaced and namespace else ""
        return f"{base}{scope}/{self.plural}" + (f"/{name}" if name else "")


@dataclass(frozen=True, slots=True, kw_only=True)
class ApiClient:
    """Sends requests to one API server."""

    place: str  # which Kubernetes this is, in words that can follow "in"
    server: str  # URL
    local: bool  # whether it is local mode, whose Services this machine reaches
    open_pool: Callable[[], urllib3.PoolManager]
    credentials: Callable[[], Mapping[str, str]]  # headers; called for each request, because tokens expire

    @classmethod
    def of(cls, state: State) -> "ApiClient":
        """Return the client of a state directory; CommandError if local mode was never up there."""
        identity = read_identity(state)
        if identity is None:
            raise CommandError(NOT_UP)
        return cls(
            place=f"local mode ({state.root})",
            server=identity.server,
            local=True,
            open_pool=lambda: urllib3.PoolManager(ca_certs=str(state.tls / "tls.crt")),
            credentials=lambda: {"Authorization": f"Bearer {identity.token}"},
        )

    def request(
        self, method: str, path: str, body: object = None, *, kind: str = "application/json", accept: str = ""
    ) -> Any:
        """Send a request and return the parsed answer.

        CommandError if the server does not answer, RequestFailed if it refuses.
        """
        headers = {**self.credentials(), "User-Agent": "borealis"}
        headers |= {"Content-Type": kind} if body is not None else {}
        headers |= {"Accept": accept or "application/json"}
        text = json.dumps(body) if body is not None else None
        try:
            with self.open_pool() as pool:
                url = self.server + path
                return _parsed(pool.request(method, url, body=text, headers=headers, timeout=TIMEOUT_S, retries=False))
        except (OSError, urllib3.exceptions.HTTPError) as error:
            raise CommandError(NOT_UP if self.local else f"{self.place} does not answer: {error}") from error

    def is_up(self) -> bool:
        """Return whether the server answers."""
        try:
            self.request("GET", "/readyz")
        except CommandError:
            return False
        return True

    # --- objects ---------------------------------------------------------------------------------------------------

    def kinds(self) -> list[Kind]:
        """Return all kinds that the server serves."""
        versions = ["v1"]
        groups = self.request("GET", "/apis")["groups"]
        versions += [v["groupVersion"] for g in groups for v in g["versions"]]
        return [kind for version in versions for kind in self._kinds_of(version)]

    def _kinds_of(self, version: str) -> list[Kind]:
        served = self.find(("/apis/" if "/" in version else "/api/") + version) or {}
        return [_kind(version, raw) for raw in served.get("resources", ()) if "/" not in raw["name"]]

    def find_kind(self, name: str) -> Kind:
        """Return the kind with this name, plural or short name; CommandError lists the kinds if there is none."""
        kinds, wanted = self.kinds(), name.lower().partition(".")[0]
        for kind in kinds:
            if wanted in kind.names:
                return kind
        listed = ", ".join(sorted({k.kind.lower() for k in kinds}))
        raise CommandError(f'there is no kind "{name}"; there are: {listed}')

    def apply(self, obj: Mapping[str, Any], namespace: str) -> Object:
        """Apply an object server-side with field manager `borealis`, and return the result."""
        wanted = (obj.get("apiVersion", ""), obj.get("kind", ""))
        kind = next((k for k in self._kinds_of(wanted[0]) if k.kind == wanted[1]), None)
        if kind is None:
            raise CommandError(f'no matches for kind "{wanted[1]}" in version "{wanted[0]}"')
        metadata = obj.get("metadata") or {}
        path = kind.path(metadata.get("namespace") or namespace, metadata.get("name", ""))
        query = urlencode({"fieldManager": "borealis", "force": "true", "fieldValidation": "Strict"})
        return dict(self.request("PATCH", f"{path}?{query}", obj, kind=APPLY))

    def find(self, path: str) -> Object | None:
        """Return the object at `path`, or None if it does not exist."""
        try:
            return dict(self.request("GET", path))
        except RequestFailed as error:
            if error.code == 404:
                return None
            raise

    def items(self, path: str) -> Sequence[Object]:
        """Return the objects of the collection at `path`."""
        return list(self.request("GET", path)["items"])


def _parsed(response: urllib3.BaseHTTPResponse) -> Any:
    text = response.data.decode(errors="replace")
    if response.status >= 400:
        try:
            message = json.loads(text)["message"]
        except (ValueError, KeyError):
            message = text or response.reason
        raise RequestFailed(response.status, message)
    return json.loads(text) if "json" in response.headers.get("Content-Type", "") else text


def _kind(version: str, raw: Mapping[str, Any]) -> Kind:
    names = {raw["name"], raw["singularName"], raw["kind"].lower(), *raw.get("shortNames", ())}
    return Kind(
        api_version=version,
        kind=raw["kind"],
        plural=raw["name"],
        namespaced=raw["namespaced"],
        names=frozenset(names - {""}),
        categories=frozenset(raw.get("categories", ())),
    )
