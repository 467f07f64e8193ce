"""The public keys of an OpenID Connect issuer, found by its discovery document and fetched again as they change.

Invariant: the last good keys stay in force while the issuer does not answer.
"""

import asyncio
import json
import logging
import ssl
import time
from typing import Final
from urllib.parse import urlsplit

import aiohttp
import jwt

from borealis_engine.contract.logins import OidcIssuer, is_protected_url
from borealis_engine.instance.logins.attempts import LoginRefused, Refusal
from borealis_engine.instance.logins.requests import ServerSilent, request
from borealis_engine.instance.logins.web_tokens import WebToken, parse_keys
from borealis_engine.service.trust import make_client_context

log = logging.getLogger(__name__)
DISCOVERY: Final = "/.well-known/openid-configuration"
REFRESH_S: Final = 60.0  # a key that the issuer has withdrawn may still be accepted for this long
RETRY_S: Final = 5.0  # least seconds between two fetches, however many tokens name an unknown key
REMEDY: Final = "correct the URL or spec.iam.oidc.certificateAuthority, and let the instances' pods reach the issuer"


class IssuerKeys:
    """The keys of one issuer."""

    def __init__(self, issuer: OidcIssuer, session: aiohttp.ClientSession) -> None:
        self.issuer = issuer
        self.fault: str | None = ""  # why the last fetch has failed; None if it has not, empty before the first
        self._session = session
        self._keys: tuple[jwt.PyJWK, ...] = ()
        self._fetched_at = -RETRY_S  # when the last fetch ended, by the monotonic clock
        self._fetching = asyncio.Lock()

    async def follow_issuer(self) -> None:
        """Refresh the issuer's keys periodically, until cancelled."""
        while True:
            await self._refresh()
            await asyncio.sleep(RETRY_S if self.fault else REFRESH_S)

    async def find_keys(self, token: WebToken) -> tuple[jwt.PyJWK, ...]:
        """Return the keys, refreshed first if the token names an unknown one. Raise LoginRefused if none are known."""
        if not token.select_keys(self._keys):
            await self._refresh()
        if not self._keys:
            raise LoginRefused(Refusal.UNAVAILABLE, f"the issuer's keys are not known: {self.fault}")
        return self._keys

    async def _refresh(self) -> None:
        async with self._fetching:
            if time.monotonic() - self._fetched_at < RETRY_S:
                return
            try:
                self._keys = await self._fetch()
                self.fault = None
            except (ServerSilent, ValueError) as error:
                if (fault := f"{error}; {REMEDY}") != self.fault:
                    log.warning("could not fetch the signing keys of the OIDC issuer: %s", error)
                self.fault = fault
            self._fetched_at = time.monotonic()

    async def _fetch(self) -> tuple[jwt.PyJWK, ...]:
        url = self.issuer.url.rstrip("/") + DISCOVERY
        trust = _trust_only(self.issuer.authority) if self.issuer.authority else True
        answer = await self._get(url, trust)
        try:
            document = json.loads(answer)
            named = document["issuer"]
            keys_url = str(document["jwks_uri"])
        except LookupError, TypeError, ValueError, RecursionError:
            raise ValueError(f"{url} is not an OpenID Connect discovery document") from None
        if named != self.issuer.url:
            raise ValueError(f"the issuer calls itself {str(named)[:200]!r}, and the URL must be exactly that")
        if not is_protected_url(keys_url) or urlsplit(keys_url).scheme not in ("https", urlsplit(url).scheme):
            raise ValueError(f"{url} names keys that are not served by HTTPS")
        return parse_keys(await self._get(keys_url, trust))

    async def _get(self, url: str, trust: ssl.SSLContext | bool) -> bytes:
        status, body = await request(self._session, url, trust=trust)
        if status != 200:
            raise ServerSilent(f"{url} answers with status {status}")
        return body


def _trust_only(authority: str) -> ssl.SSLContext:
    pem = authority.removeprefix("\ufeff").encode("ascii", "replace").decode()  # `ssl` takes only ASCII
    context = make_client_context(system_roots=False)
    try:
        context.load_verify_locations(cadata=pem)
    except ssl.SSLError:
        raise ValueError("spec.iam.oidc.certificateAuthority has no certificate in PEM") from None
    return context
