"""The request and response types of the console's pages."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters


@dataclass(frozen=True, kw_only=True)
class Visit:
    """One HTTP request from a logged-in user. `client` uses the namespace in the URL."""

    client: ApiClient
    base: str  # the URL prefix of all pages
    is_shared: bool  # the process is not the user's, so it must not act with its own identity
    name: str = ""  # of the DBCluster in the path
    action: str = ""
    given: Mapping[str, str] = field(default_factory=dict)  # the query of a GET, or the form of a POST
    is_post: bool = False
    prometheus: str = ""  # its URL

    @cached_property
    def cluster(self) -> Object:
        """The DBCluster named in the URL, read once per request."""
        return clusters.read_named(self.client, self.name)

    def locate(self, name: str = "") -> str:
        """Return the URL prefix of a cluster's pages; by default, of the cluster in this request."""
        return f"{self.base}/namespaces/{self.client.namespace}/clusters/{name or self.name}"


@dataclass(frozen=True, slots=True)
class Page:
    """A template and its values."""

    template: str
    values: Mapping[str, Any]
    status: int = 200


@dataclass(frozen=True, slots=True)
class Redirect:
    """The page to which the browser goes after a change."""

    path: str


type Answer = Page | Redirect
