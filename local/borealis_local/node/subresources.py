"""Serves the pod subresources that the API server delegates to the kubelet: `log`, and GET requests to `proxy`."""

from typing import Final

import aiohttp
from aiohttp import web
from borealis_engine.contract.addresses import join_host_port

from borealis_local.errors import ApiError, bad_request
from borealis_local.node.kubelet import Kubelet
from borealis_local.node.logs import LogQuery, read_run, serve_log
from borealis_local.node.worker import log_path
from borealis_local.server.paths import RequestTarget
from borealis_local.server.writes import Object
from borealis_local.state import State

PROXY_TIMEOUT: Final = aiohttp.ClientTimeout(total=10)


async def answer_for_pod(
    state: State, kubelet: Kubelet, request: web.Request, target: RequestTarget, pod: Object
) -> web.StreamResponse:
    """Answer a GET of a pod's log or proxy."""
    if target.subresource == "proxy":
        return await _proxy(request, target, pod)
    names = [c["name"] for c in pod["spec"]["containers"]]
    uid = pod["metadata"]["uid"]
    container = request.query.get("container") or names[0]
    if container not in names + [c["name"] for c in pod["spec"].get("initContainers", ())]:
        raise bad_request(f"container {container} is not valid for pod {target.name}")
    path = log_path(state, target.namespace, target.name, container)
    query = LogQuery(request.query)
    if not query.previous:
        return await serve_log(request, path, lambda: kubelet.has_pod(uid))
    run = kubelet.find_ended_run(uid, container)
    if run is None:
        raise bad_request(f'previous terminated container "{container}" in pod "{target.name}" not found')
    return web.Response(body=query.render_past(read_run(path, *run)), content_type="text/plain")


async def _proxy(request: web.Request, target: RequestTarget, pod: Object) -> web.Response:
    address = (pod.get("status") or {}).get("podIP")
    if not address:
        raise bad_request("address not allowed")
    url = f"http://{join_host_port(address, target.port or 80)}/{target.path}"
    headers = {name: value for name, value in request.headers.items() if name.lower().startswith("x-")}
    try:
        async with aiohttp.request(
            "GET", url, params=request.query, headers=headers, timeout=PROXY_TIMEOUT, allow_redirects=False
        ) as reply:
            return web.Response(status=reply.status, body=await reply.read(), content_type=reply.content_type)
    except (aiohttp.ClientError, TimeoutError) as error:
        raise ApiError(503, "ServiceUnavailable", f"error trying to reach service: {error}") from error
