"""Authenticates console requests, and selects the Kubernetes credentials for each.

Invariant: a shared console stores no credentials. Each request carries its own token.
"""

import re
import secrets
from collections.abc import Iterator
from dataclasses import replace
from typing import Final, Protocol

from aiohttp import web

from borealis_manage.kube.client import ApiClient

COOKIE: Final = "borealis-console"
# Browsers drop a cookie above 4096 bytes, and OIDC tokens can be longer, so a token is split across cookies
PART: Final = 3800
MOST_PARTS: Final = 4
TOKEN: Final = re.compile(rf"[\w.~+/=-]{{1,{PART * MOST_PARTS}}}", re.ASCII)


class Logins(Protocol):
    """The authentication method of a console."""

    base: str  # the URL prefix of all pages
    is_shared: bool

    def find_client(self, request: web.Request) -> ApiClient | None:
        """Return the API client for the request's user, or None if the user is not logged in."""


class OwnLogins:
    """Authentication for a single-user console on loopback, which uses that user's kubeconfig.

    Browsers send a host's cookies to all of its ports, so another local server could receive the session cookie. To
    prevent that, the cookie is restricted to a random URL path.
    """

    is_shared = False

    def __init__(self, client: ApiClient) -> None:
        self.base = f"/{secrets.token_urlsafe(12)}"
        self._client = client
        self._session = secrets.token_urlsafe(32)
        self._secrets = set[str]()

    def invite(self) -> str:
        """Return the path of a new single-use login link."""
        self._secrets.add(secret := secrets.token_urlsafe(32))
        return f"{self.base}/login?secret={secret}"

    def admit(self, secret: str, response: web.StreamResponse) -> bool:
        """Redeem a login link's secret, and set the session cookie. Return False if it is unknown or already used."""
        known = next((each for each in self._secrets if secrets.compare_digest(each.encode(), secret.encode())), None)
        if known is not None:
            self._secrets.remove(known)
            response.set_cookie(COOKIE, self._session, path=self.base, httponly=True, samesite="Strict")
        return known is not None

    def find_client(self, request: web.Request) -> ApiClient | None:
        """Return the user's API client if the request has the valid session cookie, and otherwise None."""
        given = request.cookies.get(COOKIE, "").encode(errors="replace")
        return self._client if secrets.compare_digest(given, self._session.encode()) else None


class TokenLogins:
    """Authentication for a multi-user console, in which each user supplies a Kubernetes bearer token.

    `client` is an API client without credentials. `is_secure` means that browsers reach the console over HTTPS.
    """

    base = ""
    is_shared = True

    def __init__(self, client: ApiClient, *, is_secure: bool) -> None:
        self._client = client
        self._is_secure = is_secure

    def find_client(self, request: web.Request) -> ApiClient | None:
        """Return a client with the bearer token from an authenticating proxy, or else the token in the cookies."""
        scheme, _, bearer = request.headers.get("Authorization", "").partition(" ")
        stored = "".join(request.cookies.get(name, "") for name in _name_parts())
        return self.open_client(bearer if scheme.lower() == "bearer" else stored)

    def open_client(self, token: str) -> ApiClient | None:
        """Return a client that sends this bearer token, or None if the token is malformed."""
        headers = {"Authorization": f"Bearer {token}"}
        return replace(self._client, credentials=lambda: headers) if TOKEN.fullmatch(token) else None

    def store(self, token: str, response: web.StreamResponse) -> None:
        """Store a token in cookies. An empty token deletes the cookies, which logs the user out."""
        for number, name in enumerate(_name_parts()):
            if part := token[number * PART : (number + 1) * PART]:
                response.set_cookie(name, part, httponly=True, samesite="Strict", secure=self._is_secure)
            else:
                response.del_cookie(name)


def _name_parts() -> Iterator[str]:
    return (f"{COOKIE}-{number}" for number in range(MOST_PARTS))
