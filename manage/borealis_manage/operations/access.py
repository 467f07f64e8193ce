"""Access to a cluster's database: the master user's login, and an address that is reachable from this machine."""

import base64
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

from borealis_engine.contract.addresses import join_host_port
from borealis_engine.contract.dbcluster.status import read_status
from borealis_engine.contract.engines import DEFAULT_ENGINE, POSTGRESQL, EngineProfile

from borealis_manage.errors import CommandError, InvalidArgument, InvalidState, NotFound, Unavailable
from borealis_manage.kube import tunnel
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters
from borealis_manage.phrases import Argument, see


@dataclass(frozen=True, slots=True, kw_only=True)
class Login:
    """Address and credentials for a connection to a database server."""

    host: str
    port: int
    user: str
    password: str = field(repr=False)
    database: str  # empty if the engine needs none
    engine: EngineProfile = field(default=DEFAULT_ENGINE, repr=False)

    @property
    def uri(self) -> str:
        """Connection URI, password included."""
        return self.uri_at([self.host])

    def uri_at(self, hosts: Sequence[str]) -> str:
        """Return the connection URI, with the comma-separated `hosts` in place of this login's host."""
        user, secret, database = (quote(part, safe="") for part in (self.user, self.password, self.database))
        places = ",".join(join_host_port(host, self.port) for host in hosts)
        return f"{self.engine.scheme}://{user}:{secret}@{places}/{database}"


def read_secret(client: ApiClient, namespace: str, name: str) -> dict[str, bytes] | None:
    """Return the values of a Secret; None if it does not exist."""
    secret = client.find(f"/api/v1/namespaces/{namespace}/secrets/{quote(name, safe='')}")
    return None if secret is None else {key: base64.b64decode(text) for key, text in (secret.get("data") or {}).items()}


def read_master(client: ApiClient, cluster: Mapping[str, Any]) -> dict[str, str]:
    """Return the values of the master user's Secret. Raise CommandError if it does not exist yet."""
    name = cluster["metadata"]["name"]
    namespace = cluster["metadata"]["namespace"]
    secret_name = read_status(cluster).master_user_secret.name or f"{name}-master"
    if (secret := read_secret(client, namespace, secret_name)) is None:
        raise _no_endpoint(cluster)
    return {key: value.decode() for key, value in secret.items()}


def find_address(client: ApiClient, cluster: Mapping[str, Any], host: str) -> str:
    """Return the cluster IP of the Service with the DNS name `host`. Raise CommandError if it does not exist yet."""
    service = client.find(f"/api/v1/namespaces/{cluster['metadata']['namespace']}/services/{host.partition('.')[0]}")
    if service is None:
        raise _no_endpoint(cluster)
    return str(service["spec"]["clusterIP"])


def _no_endpoint(cluster: Mapping[str, Any]) -> Unavailable:
    return Unavailable(f"{cluster['metadata']['name']} has no endpoint yet ({clusters.progress(cluster)})")


def choose_endpoint(cluster: Mapping[str, Any], *, custom: str, instance: str) -> str:
    """Return the DNS name of a custom endpoint or else of an instance; empty if neither is named.

    For an unknown name, raise NotFound listing the valid ones. An instance's name may omit the cluster's prefix.
    """
    if not custom and not instance:
        return ""
    name = cluster["metadata"]["name"]
    status = read_status(cluster)
    kind, field = ("custom endpoint", "customEndpoints") if custom else ("instance", "instanceEndpoints")
    entries = status.custom_endpoints if custom else status.instance_endpoints
    hosts = {entry.name: entry.endpoint for entry in entries}
    host = hosts.get(custom or instance)
    if not host and not custom:
        host = hosts.get(f"{name}-{instance}")
    if host:
        return host
    known = f"use one of {', '.join(hosts)}" if hosts else f"status.{field} lists none"
    raise NotFound(f'{name} has no {kind} "{custom or instance}"', remedy=known)


def choose_proxy(cluster: Mapping[str, Any]) -> str:
    """Return the DNS name of the cluster's proxy. Raise CommandError if it has none."""
    name = cluster["metadata"]["name"]
    if host := read_status(cluster).proxy_endpoint:
        return host
    if (engine := clusters.engine_of(cluster)) is not POSTGRESQL:
        raise InvalidArgument(f"there is no proxy for {engine.title}", field=Argument("proxy"), remedy="leave it out")
    if (cluster["spec"].get("proxy") or {}).get("enabled"):
        raise Unavailable(f"the proxy of {name} has no Service yet", remedy=see("status"))
    raise InvalidState(f"{name} has no proxy", field="spec.proxy.enabled", remedy="set spec.proxy.enabled to true")


def find_login(client: ApiClient, cluster: Mapping[str, Any], *, reader: bool, endpoint: str = "") -> Login:
    """Return the master user's login at an endpoint's cluster IP. Raise CommandError if it does not exist yet.

    `endpoint` is the DNS name of a custom endpoint, an instance or the proxy. If it is empty, `reader` chooses between
    the reader and the writer endpoint.
    """
    values = read_master(client, cluster)
    engine = clusters.engine_of(cluster)
    return Login(
        host=find_address(client, cluster, endpoint or endpoint_name(cluster, reader=reader)),
        port=int(values.get("port") or engine.port),
        user=values.get("username") or values["user"],
        password=values["password"],
        database=values.get("dbname") or engine.default_database,
        engine=engine,
    )


def endpoint_name(cluster: Mapping[str, Any], *, reader: bool) -> str:
    """Return the name of an endpoint in Kubernetes' DNS, which the server's certificate also has."""
    return f"{cluster['metadata']['name']}{'-ro' if reader else ''}.{cluster['metadata']['namespace']}.svc"


def reaches_services(client: ApiClient) -> bool:
    """Return whether this process can connect to Services directly: in local mode, or inside the same Kubernetes."""
    if client.is_delegated:
        return False
    inside = (os.environ.get("KUBERNETES_SERVICE_HOST"), "kubernetes.default.svc")
    return client.local or urlsplit(client.server).hostname in inside


@contextmanager
def reach(
    client: ApiClient,
    cluster: Object,
    *,
    reader: bool = False,
    endpoint: str = "",
    port: int = 0,
    complain: Callable[[str], None] | None = None,
) -> Iterator[Login]:
    """Yield a login that works from this machine during the block, through a tunnel on `port` if necessary.

    Any tunnel error is added to a CommandError raised in the block. For clients in other processes, `complain` is
    called with the reason whenever a connection cannot be opened.

    `endpoint` is the DNS name of a custom endpoint, an instance or the proxy. If it is empty, `reader` chooses between
    the reader and the writer endpoint.
    """
    clusters.require_running(cluster)
    if not reader and not endpoint:
        clusters.require_primary(cluster, "write", instead=("to read here, add ", Argument("reader")))
    login = find_login(client, cluster, reader=reader, endpoint=endpoint)
    metadata = cluster["metadata"]
    if reaches_services(client):
        yield login
        return
    find = partial(_find_pods, client, metadata["namespace"], metadata["name"], reader=reader, endpoint=endpoint)
    route = tunnel.Route(metadata["namespace"], login.port, find, complain)
    with tunnel.open_tunnel(client, route, port) as opened:
        try:
            yield replace(login, host=tunnel.LOOPBACK, port=opened.server_address[1])
        except CommandError as error:
            if opened.problem:
                way = endpoint or ("a reader" if reader else "the writer")
                error.add_detail(f"The tunnel to {way}: {opened.problem}")
            raise


def _find_pods(client: ApiClient, namespace: str, name: str, *, reader: bool, endpoint: str) -> list[str]:
    """Return the pods behind an endpoint. Like the reader endpoint, fall back to the writer if no reader is ready."""
    cluster = clusters.select_cluster(client, namespace, name)
    status = read_status(cluster)
    pods: list[str] = []
    if endpoint and endpoint == status.proxy_endpoint:
        selector = f"borealis.dev/cluster={name},borealis.dev/component=proxy,borealis.dev/role=serving"
        if not (pods := _list_ready(client, namespace, selector)):
            raise Unavailable(f"no pod of {endpoint} is ready", remedy=see("status"))
        return pods
    if endpoint:
        return _find_members(client, cluster, endpoint)
    if reader and status.selector:
        lagging = {entry.pod for entry in status.lagging_readers}
        pods += [pod for pod in _list_ready(client, namespace, status.selector) if pod not in lagging]
    pods += [status.writer] if status.writer else []
    if not pods:
        raise Unavailable(
            f"{name} has no {'reader' if clusters.is_secondary(cluster) else 'writer'} ({clusters.progress(cluster)})"
        )
    return pods


def _find_members(client: ApiClient, cluster: Object, endpoint: str) -> list[str]:
    """Return the ready pods behind a custom endpoint or an instance endpoint. Raise Unavailable if there are none."""
    metadata = cluster["metadata"]
    status = read_status(cluster)
    members = [each.name for each in status.instance_endpoints if each.endpoint == endpoint]
    members += [name for each in status.custom_endpoints if each.endpoint == endpoint for name in each.members]
    selector = f"borealis.dev/cluster={metadata['name']},borealis.dev/instance in ({','.join(members)})"
    if not members or not (pods := _list_ready(client, metadata["namespace"], selector)):
        raise Unavailable(f"{endpoint} leads to no instance that serves", remedy=see("status"))
    return pods


def _list_ready(client: ApiClient, namespace: str, selector: str) -> list[str]:
    listed = client.items(f"/api/v1/namespaces/{namespace}/pods?{urlencode({'labelSelector': selector})}")
    return [pod["metadata"]["name"] for pod in listed if clusters.is_ready(pod) and not clusters.is_deleted(pod)]
