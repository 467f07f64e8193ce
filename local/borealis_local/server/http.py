"""The HTTP interface of the API server: authentication, routes, and errors as Status objects.

Invalid requests get the same answers as from Kubernetes, so that its clients need no special cases.
"""

import hmac
import logging
from collections.abc import Awaitable, Callable
from dataclasses import replace

from aiohttp import web

from borealis_local.errors import ApiError, method_not_allowed, no_such_path
from borealis_local.machinery import discovery, events, openapi
from borealis_local.machinery.resources import Resource
from borealis_local.server import encoding, tokens, watch
from borealis_local.server.api import Api
from borealis_local.server.deletion import status_of
from borealis_local.server.paths import RequestTarget, parse_path
from borealis_local.server.store import Key
from borealis_local.server.writes import Object

log = logging.getLogger(__name__)
Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]
PodHandler = Callable[[web.Request, RequestTarget, Object], Awaitable[web.StreamResponse]]


class Server:
    """The HTTP request handlers of local mode's Kubernetes API server."""

    def __init__(self, api: Api, *, token: str, ask_node: PodHandler | None = None) -> None:
        """Serve `api` to clients with `token`. `ask_node` handles the `log` and `proxy` subresources of pods."""
        self._api = api
        self._token = token
        self._ask_node = ask_node
        self._issuer = tokens.TokenIssuer()

    def application(self) -> web.Application:
        """Return the aiohttp application."""
        app = web.Application(middlewares=[self._guard], client_max_size=16 * 1024 * 1024)
        for path in ("/healthz", "/readyz", "/livez"):
            app.router.add_get(path, self._healthy)
        app.router.add_get("/version", self._version)
        app.router.add_get("/openapi/v3", self._openapi)
        app.router.add_get("/openapi/v3/{prefix:.+}", self._openapi)
        app.router.add_get(tokens.DISCOVERY_PATH, self._issuer_discovery)
        app.router.add_get(tokens.KEYS_PATH, self._issuer_keys)
        app.router.add_route("*", "/api{tail:.*}", self._any)
        return app

    @web.middleware
    async def _guard(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        try:
            self._authenticate(request)
            return await handler(request)
        except ApiError as error:
            return encoding.json_response(error.status(), status=error.code)
        except web.HTTPException as error:
            status = ApiError(error.status, error.reason.replace(" ", ""), error.text or error.reason, {})
            return encoding.json_response(status.status(), status=error.status)
        except ConnectionError, TimeoutError:
            raise
        except Exception as error:
            log.exception("API request %s %s failed", request.method, request.path)
            internal = ApiError(500, "InternalError", f"Internal error occurred: {error!r}", {})
            return encoding.json_response(internal.status(), status=500)

    def _authenticate(self, request: web.Request) -> None:
        scheme, _, token = request.headers.get("Authorization", "").partition(" ")
        if scheme.lower() != "bearer" or not hmac.compare_digest(token.strip().encode(), self._token.encode()):
            raise ApiError(401, "Unauthorized", "Unauthorized")

    # --- what is not an object -------------------------------------------------------------------------------------

    async def _healthy(self, _: web.Request) -> web.Response:
        return web.Response(text="ok")

    async def _version(self, _: web.Request) -> web.Response:
        return encoding.json_response(discovery.VERSION)

    async def _openapi(self, request: web.Request) -> web.Response:
        prefix = request.match_info.get("prefix")
        if prefix is None:
            return encoding.json_response(openapi.index(self._api.registry))
        return encoding.json_response(_found(openapi.document(self._api.registry, prefix)))

    async def _issuer_discovery(self, _: web.Request) -> web.Response:
        return encoding.json_response(tokens.DISCOVERY)

    async def _issuer_keys(self, request: web.Request) -> web.Response:
        if not any(kind in request.headers.get("Accept", "*/*") for kind in (tokens.KEYS_TYPE, "*/*")):
            raise web.HTTPNotAcceptable
        return web.json_response(self._issuer.key_set(), content_type=tokens.KEYS_TYPE)

    def _discover(self, path: str) -> Object | None:
        match path.strip("/").split("/"):
            case ["api"]:
                return discovery.core_versions()
            case ["apis"]:
                return discovery.group_list(self._api.registry)
            case ["api", version]:
                return _found(discovery.resource_list(self._api.registry, "", version))
            case ["apis", group]:
                groups = discovery.group_list(self._api.registry)["groups"]
                listed = _found(next((g for g in groups if g["name"] == group), None))
                return {"kind": "APIGroup", "apiVersion": "v1", **listed}
            case ["apis", group, version]:
                return _found(discovery.resource_list(self._api.registry, group, version))
        return None

    # --- objects ---------------------------------------------------------------------------------------------------

    async def _any(self, request: web.Request) -> web.StreamResponse:
        document = self._discover(request.path)
        if document is not None:
            return encoding.json_response(document)
        found = parse_path(request.path, self._api.registry)
        if not found.name:
            return await self._collection(request, found)
        if found.subresource == "token":
            if request.method != "POST":
                raise method_not_allowed()
            answer = self._issuer.answer_request(self._read(found), await encoding.read_body(request))
            return encoding.json_response(answer, status=201)
        if request.method == "GET":
            return await self._get(request, found)
        verbs = {"PUT": self._update, "PATCH": self._patch, "DELETE": self._delete}
        if found.subresource == "scale":
            verbs = {"PUT": self._scale, "PATCH": self._scale}
        verb = verbs.get(request.method)
        if verb is None or found.subresource == "proxy" or (found.subresource and request.method == "DELETE"):
            raise method_not_allowed()
        return await verb(request, found)

    async def _get(self, request: web.Request, found: RequestTarget) -> web.StreamResponse:
        obj = self._read(found)
        if found.subresource in ("log", "proxy"):
            if self._ask_node is None:
                raise no_such_path()
            return await self._ask_node(request, found, obj)
        if found.subresource == "scale":
            return encoding.json_response(self._api.scale(found.resource, obj))
        return encoding.object_response(request, found.resource, obj)

    async def _collection(self, request: web.Request, found: RequestTarget) -> web.StreamResponse:
        match request.method:
            case "GET" if request.query.get("watch") in ("true", "1"):
                return await self._watch(request, found)
            case "GET":
                return self._list(request, found)
            case "POST":
                return await self._create(request, found)
            case "DELETE":
                return await self._delete_all(request, found)
        raise method_not_allowed()

    def _read(self, found: RequestTarget) -> Object:
        return self._api.writes.read(found.resource, found.namespace, found.name)

    async def _create(self, request: web.Request, found: RequestTarget) -> web.Response:
        if found.resource.namespaced and not found.namespace:
            raise method_not_allowed()
        options = encoding.read_options(request, "")
        obj = events.to_core(found.resource, await encoding.read_body(request))
        made = self._api.writes.create(found.resource, found.namespace, obj, options)
        return encoding.object_response(request, found.resource, made, status=201, warnings=options.warnings)

    async def _update(self, request: web.Request, found: RequestTarget) -> web.Response:
        options = encoding.read_options(request, found.subresource if found.subresource != "finalize" else "")
        obj = events.to_core(found.resource, await encoding.read_body(request))
        if found.resource.custom or found.resource.kind in ("CustomResourceDefinition", "Lease"):
            encoding.require_version(found.resource, obj)
        new = self._api.writes.update(found.resource, found.namespace, found.name, obj, options)
        return encoding.object_response(request, found.resource, new, warnings=options.warnings)

    async def _patch(self, request: web.Request, found: RequestTarget) -> web.Response:
        options = encoding.read_options(request, found.subresource)
        version = self._api.store.version
        known = self._api.store.get(Key(found.resource.store, found.namespace, found.name)) is not None
        new = self._api.writes.patch(
            found.resource, found.namespace, found.name, request.content_type, await request.read(), options
        )
        status = 201 if not known and self._api.store.version > version else 200
        return encoding.object_response(request, found.resource, new, status=status, warnings=options.warnings)

    async def _delete(self, request: web.Request, found: RequestTarget) -> web.Response:
        options = await encoding.read_delete_options(request)
        obj, gone = self._api.delete(found.resource, found.namespace, found.name, options)
        if gone and found.resource.kind != "Pod":
            return encoding.json_response(status_of(found.resource, obj))
        return encoding.object_response(request, found.resource, obj)

    async def _delete_all(self, request: web.Request, found: RequestTarget) -> web.Response:
        options = replace(await encoding.read_delete_options(request), collection=True)
        doomed = self._api.list(found.resource, encoding.read_selection(request, found))
        for obj in doomed:
            metadata = obj["metadata"]
            self._api.delete(found.resource, metadata.get("namespace", ""), metadata["name"], options)
        return self._many(request, found.resource, doomed)

    async def _scale(self, request: web.Request, found: RequestTarget) -> web.Response:
        obj = self._read(found)
        body = await encoding.read_body(request)
        if request.method == "PATCH":
            body = encoding.scale_patch(self._api.scale(found.resource, obj), body, request.content_type)
        return encoding.json_response(
            self._api.rescale(found.resource, obj, body, encoding.read_options(request, "scale"))
        )

    def _list(self, request: web.Request, found: RequestTarget) -> web.Response:
        return self._many(
            request, found.resource, self._api.list(found.resource, encoding.read_selection(request, found))
        )

    def _many(self, request: web.Request, resource: Resource, items: list[Object]) -> web.Response:
        return encoding.list_response(request, resource, items, version=self._api.store.version)

    async def _watch(self, request: web.Request, found: RequestTarget) -> web.StreamResponse:
        asked = encoding.read_watch_request(request, found)
        asked.selection.predicate(found.resource)  # raises for an invalid selector before the stream begins
        response = web.StreamResponse(headers={"Content-Type": "application/json"})
        await response.prepare(request)
        render = encoding.renderer(request, found.resource, self._api.store.version)
        try:
            async for line in watch.events(self._api, found.resource, asked, render):
                await response.write(line)
        except ApiError as error:
            await response.write(watch.error_line(error))
        except ConnectionResetError:  # the client has disconnected
            return response
        return response


def _found(document: Object | None) -> Object:
    if document is None:
        raise no_such_path()
    return document
