"""A small synchronous Kubernetes API client for the `borealis` command and the console."""

import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, replace
from functools import cache, partial
from typing import Any
from urllib.parse import quote, urlencode

import urllib3
from borealis_engine.service.trust import explain_rejection

from borealis_manage.errors import CommandError, NotInstalled, RequestFailed, Unreachable
from borealis_manage.phrases import Argument

Object = dict[str, Any]
TIMEOUT_S = 10.0
APPLY = "application/apply-patch+yaml"
NOT_UP = "borealis local is not up: start it with `borealis local up`"
ELSEWHERE = (", or choose another ", Argument("context"))
OWN_KINDS = re.compile(r"/apis/borealis\.dev/[^/]+/")
NO_SUCH_PATH = ("404 page not found", "the server could not find the requested resource")
NOT_ALLOWED = re.compile(r'User ".*" cannot \w+ (resource|path)')  # the message of an RBAC denial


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
        return f"{base}{scope}/{self.plural}" + (f"/{quote(name, safe=':')}" if name else "")


@dataclass(frozen=True, slots=True, kw_only=True)
class ApiClient:
    """Sends requests to one API server."""

    place: str  # describes the Kubernetes cluster in messages, after the word "in"
    namespace: str  # from --namespace, or else from the kubeconfig context
    server: str  # URL
    local: bool  # whether this is local mode, whose Services are directly reachable from this machine
    open_pool: Callable[[], AbstractContextManager[urllib3.PoolManager]]
    credentials: Callable[[], Mapping[str, str]]  # headers; called for each request, because tokens expire
    configuration: Any = None  # the `kubernetes` package's Configuration, for port-forwards; None for a state directory
    is_delegated: bool = False  # acts for a user of a shared console, who must not gain the console's network access
    warn: Callable[[str], None] | None = None  # shows the user a warning about a change that was made

    def locate(self, what: str, namespace: str | None = None, kind: Kind | None = None) -> str:
        """Return "<what> in namespace N of <Kubernetes cluster>" for a message; no namespace if `kind` has none."""
        scope = "" if kind and not kind.namespaced else f" namespace {namespace or self.namespace} of"
        return f"{what} in{scope} {self.place}"

    def keep_connection(self) -> ApiClient:
        """Return a client that keeps its HTTP connection open between requests.

        The network may silently drop an idle connection, so the caller must retry failed requests unless the API server
        is on this machine.
        """
        pool = cache(lambda: self.open_pool().__enter__())  # urllib3 closes the pool when it is garbage collected
        return replace(self, open_pool=lambda: nullcontext(pool()))

    def request(
        self, method: str, path: str, body: object = None, *, kind: str = "application/json", accept: str = ""
    ) -> Any:
        """Send a request to the API server, and return the parsed response.

        Raise Unreachable if the server does not respond, NotInstalled if Borealis's CRDs are missing, and RequestFailed
        if the request is rejected.
        """
        headers = {"Accept": accept or "application/json"} | ({} if body is None else {"Content-Type": kind})
        with self._send(method, path, headers, None if body is None else json.dumps(body), TIMEOUT_S) as reply:
            text = reply.data.decode(errors="replace")
            try:
                return json.loads(text) if "json" in reply.headers.get("Content-Type", "") else text
            except ValueError as error:
                raise self._explain_impostor("broken JSON") from error

    def lines(self, path: str, *, timeout: float, headers: Mapping[str, str] | None = None) -> Iterator[str]:
        """GET `path`, and yield the lines of the response as they arrive.

        Raise the same errors as `request`, including Unreachable if no data arrives for `timeout` seconds.
        """
        with self._send("GET", path, headers or {}, None, timeout) as reply:
            yield from (line.decode(errors="replace").removesuffix("\n") for line in reply)

    @contextmanager
    def _send(
        self, method: str, path: str, headers: Mapping[str, str], body: str | None, seconds: float
    ) -> Iterator[urllib3.BaseHTTPResponse]:
        """Send an HTTP request, and yield the response with its body unread. Raise CommandError if it fails."""
        sent = {**self.credentials(), "User-Agent": "borealis", **headers}
        limits = urllib3.Timeout(connect=min(seconds, TIMEOUT_S), read=seconds)
        try:
            with self.open_pool() as pool:
                send = partial(pool.request, timeout=limits, retries=False, preload_content=False)
                with send(method, self.server + path, body=body, headers=sent) as reply:
                    is_page = "text/html" in reply.headers.get("Content-Type", "")
                    if 300 <= reply.status < 400 or (is_page and reply.status != 401):
                        raise self._explain_impostor(f"a web page, HTTP status {reply.status}")
                    if reply.status >= 400:
                        answer = reply.data.decode(errors="replace") or reply.reason or ""
                        raise self._explain_refusal(path, reply.status, answer)
                    yield reply
        except (OSError, urllib3.exceptions.HTTPError) as error:
            raise self._explain_silence(error) from error

    def _explain_silence(self, error: Exception) -> Unreachable:
        if self.local:
            return Unreachable(NOT_UP)
        if rejection := explain_rejection(error):
            remedy = ("check the kubeconfig's certificate-authority and server", *ELSEWHERE)
            return Unreachable(f"the certificate of {self.place} is rejected ({rejection})", remedy=remedy)
        cause = error.__cause__ if isinstance(error, urllib3.exceptions.NewConnectionError) else error
        timed_out = isinstance(cause, urllib3.exceptions.TimeoutError)
        reason = "timed out" if timed_out else getattr(cause, "strerror", None) or cause
        return Unreachable(f"{self.place} does not answer ({reason})", remedy=("check the network", *ELSEWHERE))

    def _explain_impostor(self, answer: str) -> Unreachable:
        return Unreachable(
            f"{self.place} does not answer as an API server ({answer})",
            remedy="check the kubeconfig's server, and any proxy",
        )

    def _explain_refusal(self, path: str, code: int, answer: str) -> CommandError:
        try:
            message = str(json.loads(answer)["message"])
        except ValueError, KeyError, TypeError:
            message = answer.strip()
        if code == 404 and OWN_KINDS.match(path) and message.startswith(NO_SUCH_PATH):
            return NotInstalled(
                f"{self.place} lacks Borealis's CRDs",
                remedy=("install its chart (`helm install borealis helm/borealis`)", *ELSEWHERE),
            )
        if code == 401:
            return RequestFailed(
                code, f"{self.place} does not accept your credentials", remedy="log in again, or renew the kubeconfig"
            )
        if code == 403 and NOT_ALLOWED.search(message):
            ask = f"ask an administrator for that permission in {self.place}, or choose another "
            return RequestFailed(code, message, remedy=(ask, Argument("namespace"), " or ", Argument("context")))
        return RequestFailed(code, message)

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
        """Look up a resource kind by its name, plural or short name. If unknown, raise CommandError listing all."""
        kinds = self.kinds()
        wanted = name.lower().partition(".")[0]
        for kind in kinds:
            if wanted in kind.names:
                return kind
        listed = ", ".join(sorted({k.kind.lower() for k in kinds}))
        raise CommandError(f'there is no kind "{name}"; there are: {listed}')

    def find_kind_of(self, obj: Mapping[str, Any]) -> Kind | None:
        """Return the kind of an object; None if the server does not serve it."""
        return next((k for k in self._kinds_of(obj["apiVersion"]) if k.kind == obj["kind"]), None)

    def apply(self, obj: Mapping[str, Any], namespace: str) -> Object:
        """Apply an object server-side with field manager `borealis`, and return the result."""
        kind = self.find_kind_of(obj)
        if kind is None:
            raise CommandError(f'no matches for kind "{obj["kind"]}" in version "{obj["apiVersion"]}"')
        metadata = obj.get("metadata") or {}
        path = kind.path(metadata.get("namespace") or namespace, metadata.get("name", ""))
        query = urlencode({"fieldManager": "borealis", "force": "true", "fieldValidation": "Strict"})
        return dict(self.request("PATCH", f"{path}?{query}", obj, kind=APPLY))

    def create(self, collection: str, obj: Mapping[str, Any], *, dry_run: bool = False) -> Object:
        """Create an object, and return it. The server rejects an existing name and unknown fields."""
        query = "fieldManager=borealis&fieldValidation=Strict" + ("&dryRun=All" if dry_run else "")
        return dict(self.request("POST", f"{collection}?{query}", obj))

    def delete(self, path: str, uid: str) -> None:
        """Request the deletion of the object at `path`. Do nothing if it does not exist.

        If the object was recreated with a different `uid`, it is not deleted, and RequestFailed is raised.
        """
        try:
            self.request("DELETE", path, {"propagationPolicy": "Background", "preconditions": {"uid": uid}})
        except RequestFailed as error:
            if error.status != 404:
                raise

    def find(self, path: str) -> Object | None:
        """Return the object at `path`, or None if it does not exist."""
        if "%2F" in path.partition("?")[0]:  # names cannot contain a slash, which the server would read as a separator
            return None
        try:
            return dict(self.request("GET", path))
        except RequestFailed as error:
            if error.status == 404:
                return None
            raise

    def items(self, path: str) -> Sequence[Object]:
        """Return the objects of the collection at `path`."""
        return list(self.request("GET", path)["items"])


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
