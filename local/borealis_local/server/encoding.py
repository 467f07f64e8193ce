"""Translates between HTTP and the API's verbs: reads queries and bodies, writes JSON, tables and warnings."""

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any

from aiohttp import web

from borealis_local.errors import Cause, DocumentError, bad_request, invalid
from borealis_local.machinery import events, patches, protobuf
from borealis_local.machinery.documents import read_value
from borealis_local.machinery.resources import Resource
from borealis_local.machinery.tables import table
from borealis_local.server import writes
from borealis_local.server.api import Selection
from borealis_local.server.deletion import DeleteOptions
from borealis_local.server.paths import RequestTarget
from borealis_local.server.watch import DEFAULT_TIMEOUT_S, WatchRequest
from borealis_local.server.writes import Object, WriteOptions

LISTED = 512  # objects whose JSON is kept: each pass of the operator lists the same ones again
_NEEDED = "Required value: is required for apply patch"

# --- in ------------------------------------------------------------------------------------------------------------


async def read_body(request: web.Request) -> Object:
    """Return the object in a request's body; ApiError 400 if there is none."""
    parsed = _parse(await request.read(), request.content_type)
    if not isinstance(parsed, (dict, list)):
        raise bad_request("the body is not an object")
    return parsed  # type: ignore[return-value]  # a list is the JSON patch of a Scale


def _parse(raw: bytes, kind: str) -> Any:
    """Return the parsed body; ApiError 400 if it is damaged, 415 if it is protobuf of an unknown kind."""
    try:
        if kind != protobuf.MEDIA_TYPE:
            return read_value(raw, strict=False) if "yaml" in kind else json.loads(raw)
        decoded = protobuf.decode(raw)
    except (ValueError, RecursionError, DocumentError) as error:
        raise bad_request(f"error decoding the body: {error}") from error
    if decoded is None:
        raise writes.unsupported_media(kind, "application/json, application/yaml")
    return decoded


def read_options(request: web.Request, subresource: str) -> WriteOptions:
    """Return the write options of the query; without `fieldManager` the name of the user agent is the manager."""
    query = request.query
    agent = request.headers.get("User-Agent", "").partition("/")[0] or "unknown"
    manager = query.get("fieldManager", "")
    if not manager and request.content_type == writes.APPLY:
        cause = Cause(
            reason="FieldValueRequired", message="Required value: is required for apply patch", field="fieldManager"
        )
        raise invalid("meta.k8s.io", "PatchOptions", "", [cause])
    return WriteOptions(
        manager=manager or agent,
        force=query.get("force") in ("true", "1"),
        dry_run="dryRun" in query,
        strict=query.get("fieldValidation") == "Strict",
        subresource=subresource,
    )


async def read_delete_options(request: web.Request) -> DeleteOptions:
    """Return the DeleteOptions of the body, or of the query if there is no body."""
    raw: dict[str, Any] = dict(request.query)
    if request.can_read_body and (text := await request.read()):
        asked = _parse(text, request.content_type)
        raw |= asked if isinstance(asked, dict) else {}
    return DeleteOptions.parse(raw)


def read_selection(request: web.Request, found: RequestTarget) -> Selection:
    """Return the object filter given by a request's namespace, label selector and field selector."""
    query = request.query
    fields = query.get("fieldSelector", "")
    return Selection(namespace=found.namespace, labels=query.get("labelSelector", ""), fields=fields)


def read_watch_request(request: web.Request, found: RequestTarget) -> WatchRequest:
    """Return the options of a watch; ApiError 400 if resourceVersion is not a number."""
    query = request.query
    version = query.get("resourceVersion", "")
    if version and not version.isdigit():
        raise bad_request(f'invalid resource version: "{version}"')
    return WatchRequest(
        selection=read_selection(request, found),
        version=int(version) if version else None,
        bookmarks=query.get("allowWatchBookmarks") in ("true", "1"),
        initial_events=query.get("sendInitialEvents") in ("true", "1"),
        timeout=float(query.get("timeoutSeconds") or DEFAULT_TIMEOUT_S),
    )


def require_version(resource: Resource, obj: Object) -> None:
    """Raise an ApiError 422 if an update has no resourceVersion, for kinds that need one."""
    metadata = obj.get("metadata") or {}
    if not metadata.get("resourceVersion"):
        text = 'Invalid value: "": must be specified for an update'
        cause = Cause(reason="FieldValueInvalid", message=text, field="metadata.resourceVersion")
        raise invalid(resource.group, resource.kind, metadata.get("name", ""), [cause])


def scale_patch(scale: Object, patch: Any, kind: str) -> Object:
    """Return a Scale with a patch applied; `kind` is the patch's content type."""
    if kind == writes.JSON_PATCH:
        return patches.json_patch(scale, patch)  # type: ignore[no-any-return]
    return patches.merge_patch(scale, patch)  # type: ignore[no-any-return]


# --- out -----------------------------------------------------------------------------------------------------------


def json_response(document: Mapping[str, Any], *, status: int = 200) -> web.Response:
    """Return a response with `document` as compact JSON."""
    text = json.dumps(document, separators=(",", ":"))
    return web.Response(text=text, status=status, content_type="application/json")


def accepted_form(request: web.Request) -> str:
    """Return the representation that the client prefers: `Table`, `PartialObjectMetadata` or empty for the object."""
    for offer in request.headers.get("Accept", "").split(","):
        kind, *parameters = (p.strip() for p in offer.split(";"))
        if kind in ("application/json", "*/*", "application/*"):
            pairs = dict(p.partition("=")[::2] for p in parameters)
            if pairs.get("v", "v1") == "v1":
                return pairs.get("as", "")
    return ""


def metadata_only(obj: Object) -> Object:
    """Return an object's metadata as a PartialObjectMetadata."""
    return {"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": obj["metadata"]}


def renderer(
    request: web.Request, resource: Resource, version: int
) -> Callable[[Mapping[str, Any]], Mapping[str, Any]]:
    """Return a function that renders an object as the Accept header requests: whole, as a Table, or as metadata."""
    wanted = accepted_form(request)
    include = request.query.get("includeObject", "Metadata")

    def render(stored: Mapping[str, Any]) -> Mapping[str, Any]:
        obj = events.from_core(resource, stored)
        if wanted == "Table":
            return table(resource, [obj], version=str(version), now=datetime.now(UTC), include=include)
        return metadata_only(obj) if wanted.startswith("PartialObjectMetadata") else obj

    return render


def object_response(
    request: web.Request, resource: Resource, obj: Object, *, status: int = 200, warnings: list[str] | None = None
) -> web.Response:
    """Return the response with one object; `warnings` become Warning headers."""
    version = int(obj["metadata"].get("resourceVersion", 0))
    response = json_response(renderer(request, resource, version)(obj), status=status)
    for warning in warnings or ():
        response.headers.add("Warning", f"299 - {json.dumps(warning)}")
    return response


def list_response(request: web.Request, resource: Resource, items: list[Object], *, version: int) -> web.Response:
    """Return the HTTP response to a list request. `version` is the list's resourceVersion."""
    wanted = accepted_form(request)
    items = [events.from_core(resource, o) for o in items]
    if wanted == "Table":
        include = request.query.get("includeObject", "Metadata")
        return json_response(table(resource, items, version=str(version), now=datetime.now(UTC), include=include))
    listed = {"kind": f"{resource.kind}List", "apiVersion": resource.api_version}
    metadata = {"metadata": {"resourceVersion": str(version)}}
    if wanted.startswith("PartialObjectMetadata"):
        listed = {"kind": "PartialObjectMetadataList", "apiVersion": "meta.k8s.io/v1"}
        return json_response({**listed, **metadata, "items": [metadata_only(o) for o in items]})
    texts = ",".join(_render_item(_IdentityKey(each), typed=not resource.custom) for each in items)
    text = f'{json.dumps(listed | metadata, separators=(",", ":"))[:-1]},"items":[{texts}]}}'
    return web.Response(text=text, content_type="application/json")


@dataclass(frozen=True, slots=True, eq=False)
class _IdentityKey:
    """Wraps a stored object as a cache key. Stored objects are immutable, so they are compared by identity."""

    obj: Object

    def __hash__(self) -> int:
        return id(self.obj)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _IdentityKey) and other.obj is self.obj


@lru_cache(maxsize=LISTED)
def _render_item(item: _IdentityKey, *, typed: bool) -> str:
    """Serialize one item of a list response as JSON.

    With `typed`, omit kind and apiVersion, as Kubernetes does for the items of a list such as a PodList.
    """
    left_out = ("kind", "apiVersion") if typed else ()
    return json.dumps({k: v for k, v in item.obj.items() if k not in left_out}, separators=(",", ":"))
