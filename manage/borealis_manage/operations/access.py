"""The way to a cluster's database: the master user's login, and an address that this machine reaches."""

import base64
import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

from borealis_engine.contract.engines import DEFAULT_ENGINE, EngineProfile

from borealis_manage.errors import CommandError
from borealis_manage.kube import tunnel
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters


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
        user, secret, database = (quote(part, safe="") for part in (self.user, self.password, self.database))
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.engine.scheme}://{user}:{secret}@{host}:{self.port}/{database}"


def read_secret(client: ApiClient, namespace: str, name: str) -> dict[str, bytes] | None:
    """Return the values of a Secret; None if it does not exist."""
    secret = client.find(f"/api/v1/namespaces/{namespace}/secrets/{quote(name, safe='')}")
    return None if secret is None else {key: base64.b64decode(text) for key, text in (secret.get("data") or {}).items()}


def find_login(client: ApiClient, cluster: Mapping[str, Any], *, reader: bool) -> Login:
    """Return the login at the cluster IP of the writer or reader endpoint; CommandError while there is none."""
    name, namespace = cluster["metadata"]["name"], cluster["metadata"]["namespace"]
    secret_name = ((cluster.get("status") or {}).get("masterUserSecret") or {}).get("name") or f"{name}-master"
    secret = read_secret(client, namespace, secret_name)
    service = client.find(f"/api/v1/namespaces/{namespace}/services/{name}{'-ro' if reader else ''}")
    if secret is None or service is None:
        raise CommandError(f"{name} has no endpoint yet ({clusters.progress(cluster)})")
    values, engine = {key: value.decode() for key, value in secret.items()}, clusters.engine_of(cluster)
    return Login(
        host=service["spec"]["clusterIP"],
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
    """Return whether this process reaches the client's Services: in local mode, or from one of its pods."""
    inside = (os.environ.get("KUBERNETES_SERVICE_HOST"), "kubernetes.default.svc")
    return client.local or urlsplit(client.server).hostname in inside


@contextmanager
def reach(
    client: ApiClient,
    cluster: Object,
    *,
    reader: bool = False,
    port: int = 0,
    complain: Callable[[str], None] | None = None,
) -> Iterator[Login]:
    """Yield a login whose address this machine reaches during the block, by a tunnel on `port` if it needs one.

    A CommandError of the block also says what is wrong with the tunnel. For clients in other processes, `complain`
    receives the reason whenever a connection cannot begin.
    """
    login, metadata = find_login(client, cluster, reader=reader), cluster["metadata"]
    if reaches_services(client):
        yield login
        return
    find = partial(_find_pods, client, metadata["namespace"], metadata["name"], reader=reader)
    route = tunnel.Route(metadata["namespace"], login.port, find, complain)
    with tunnel.open_tunnel(client, route, port) as opened:
        try:
            yield replace(login, host=tunnel.LOOPBACK, port=opened.server_address[1])
        except CommandError as error:
            if opened.trouble:
                way = "a reader" if reader else "the writer"
                raise CommandError(f"{error}\nThe tunnel to {way}: {opened.trouble}") from error
            raise


def _find_pods(client: ApiClient, namespace: str, name: str, *, reader: bool) -> list[str]:
    """Return the pods behind an endpoint. As at the reader endpoint, the writer stands in for missing readers."""
    cluster = clusters.select_cluster(client, namespace, name)
    status, pods = cluster.get("status") or {}, list[str]()
    if reader and status.get("selector"):
        listed = client.items(f"/api/v1/namespaces/{namespace}/pods?{urlencode({'labelSelector': status['selector']})}")
        pods += [pod["metadata"]["name"] for pod in listed if clusters.is_ready(pod) and not clusters.is_deleted(pod)]
    pods += [status["writer"]] if status.get("writer") else []
    if not pods:
        raise CommandError(f"{name} has no writer ({clusters.progress(cluster)})")
    return pods
