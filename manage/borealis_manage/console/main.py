"""`borealis-console`: the multi-user web console that the Helm chart deploys. It has no credentials of its own."""

import argparse
import sys
from functools import partial
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import urllib3
from aiohttp import web
from borealis_engine.service.paths import is_file
from borealis_engine.service.trust import make_client_context
from kubernetes.client import Configuration

from borealis_manage.console.logins import TokenLogins
from borealis_manage.console.server import Console, share_connections
from borealis_manage.kube.client import ApiClient
from borealis_manage.kube.contexts import DEFAULT_NAMESPACE

PORT: Final = 7403


def connect_anonymously(server: str, authority: Path) -> ApiClient:
    """Return a client without credentials for an API server whose certificate `authority` has signed."""
    configuration = Configuration()
    configuration.ssl_ca_cert = str(authority)
    return ApiClient(
        place="Kubernetes",
        namespace=DEFAULT_NAMESPACE,
        server=server.rstrip("/"),
        local=False,
        open_pool=partial(
            urllib3.PoolManager, ca_certs=str(authority), ssl_context=make_client_context(system_roots=False)
        ),
        credentials=dict,
        configuration=configuration,
        is_delegated=True,
    )


def make_shared_console(server: str, authority: Path, urls: list[str], prometheus: str = "") -> Console:
    """Return a multi-user console, whose users log in with bearer tokens for the Kubernetes API at `server`."""
    client = connect_anonymously(server, authority)
    logins = TokenLogins(share_connections(client), is_secure=all(url.startswith("https:") for url in urls))
    return Console(logins, urls, prometheus=prometheus)


def parse_origin(url: str) -> str:
    """Return a URL as browsers send it in `Origin`."""
    parts = urlsplit(url.lower())
    if parts.scheme not in ("http", "https") or not parts.hostname or parts.path.strip("/"):
        raise argparse.ArgumentTypeError(f"{url!r}: give a URL without a path, such as https://console.example.com")
    return f"{parts.scheme}://{parts.netloc.removesuffix(':443' if parts.scheme == 'https' else ':80')}"


def main() -> None:
    """Run the program `borealis-console`."""
    parser = argparse.ArgumentParser(
        prog="borealis-console", description="Serves the web console to users who log in with a Kubernetes token."
    )
    parser.add_argument("--ca-file", type=Path, required=True, help="CA certificate of the API server")
    parser.add_argument("--server", default="https://kubernetes.default.svc", help="URL of the API server")
    parser.add_argument(
        "--url", type=parse_origin, action="append", help="URL at which browsers reach the console; repeatable"
    )
    parser.add_argument("--prometheus-url", default="", help="URL of a Prometheus, for charts of the last seven days")
    parser.add_argument("--address", help="address to listen on; default: all")
    parser.add_argument("--port", type=int, default=PORT)
    given = parser.parse_args()
    if not is_file(given.ca_file):
        sys.exit(f"borealis-console: --ca-file: there is no file {given.ca_file}")
    urls = given.url or [f"http://{host}:{given.port}" for host in ("localhost", "127.0.0.1")]
    console = make_shared_console(given.server, given.ca_file, urls, given.prometheus_url)
    web.run_app(console.make_application(), host=given.address, port=given.port, access_log=None, shutdown_timeout=2)
