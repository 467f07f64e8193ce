"""Checks JSON web tokens: those of Kubernetes' ServiceAccounts, and the ID tokens of an OpenID Connect issuer.

Invariant: only public keys verify, each by its own algorithm. So a token cannot choose `none` or an HMAC.
"""

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final

import jwt

from borealis_engine.contract.logins import LIFETIME_S, IdentityKind, OidcIssuer
from borealis_engine.instance.logins.attempts import Identity, LoginRefused, Refusal, require_audience, require_current

ALGORITHMS: Final = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA")
SERVICE_ACCOUNT: Final = "system:serviceaccount:"  # begins the claim `sub`, before NAMESPACE:NAME


def parse_keys(text: str | bytes) -> tuple[jwt.PyJWK, ...]:
    """Return the public signing keys of a JWKS. Raise ValueError if it has none."""
    try:
        keys = [key for key in json.loads(text)["keys"] if key.get("use", "sig") == "sig"]
        usable = tuple(key for key in jwt.PyJWKSet(keys).keys if key.algorithm_name in ALGORITHMS)
    except jwt.PyJWTError, LookupError, TypeError, AttributeError, ValueError, NotImplementedError, RecursionError:
        usable = ()
    if not usable:
        raise ValueError("the set of keys has no public key for signatures")
    return usable


@dataclass(frozen=True, slots=True, kw_only=True)
class WebToken:
    """A token that is not verified yet. Its issuer and the id of its key only say which key to try."""

    text: str = field(repr=False)
    issuer: object
    key_id: object

    def verify(self, keys: Sequence[jwt.PyJWK]) -> Mapping[str, Any]:
        """Return the claims. Raise LoginRefused unless one of the keys has signed them."""
        for key in self.select_keys(keys):
            with suppress(jwt.PyJWTError):
                claims: Mapping[str, Any] = json.loads(jwt.api_jws.decode(self.text, key, [key.algorithm_name]))
                return claims
        raise LoginRefused(Refusal.WRONG_SIGNATURE, "no key of the issuer has signed the token")

    def select_keys(self, keys: Sequence[jwt.PyJWK]) -> list[jwt.PyJWK]:
        """Return the keys that may have signed the token."""
        return [key for key in keys if self.key_id in (None, key.key_id)]


def parse_web_token(text: str) -> WebToken:
    """Parse a JWT without verifying it. Raise LoginRefused if the text is not a JWT."""
    try:
        parts = jwt.decode_complete(text, options={"verify_signature": False})
    except jwt.PyJWTError, RecursionError:
        raise LoginRefused(
            Refusal.MALFORMED, "the password is not a token, and this role accepts only tokens"
        ) from None
    return WebToken(text=text, issuer=parts["payload"].get("iss"), key_id=parts["header"].get("kid"))


def identify_service_account(claims: Mapping[str, Any], audience: str, *, now: float) -> Identity:
    """Return the ServiceAccount of verified claims. Raise LoginRefused for a wrong audience or validity period."""
    subject = claims.get("sub")
    if not isinstance(subject, str) or not subject.startswith(SERVICE_ACCOUNT):
        raise LoginRefused(Refusal.MALFORMED, "the token names no ServiceAccount")
    name = subject.removeprefix(SERVICE_ACCOUNT).replace(":", "/", 1)
    return _require_valid(claims, Identity(kind=IdentityKind.SERVICE_ACCOUNT, name=name), audience, now)


def identify_user(claims: Mapping[str, Any], issuer: OidcIssuer, audience: str, *, now: float) -> Identity:
    """Return the OIDC user of verified claims. Raise LoginRefused for a wrong audience or validity period."""
    name = claims.get(issuer.username_claim)
    if not isinstance(name, str) or not name:
        raise LoginRefused(Refusal.MALFORMED, f"the token lacks the claim {issuer.username_claim}")
    if issuer.username_claim == "email" and claims.get("email_verified", True) not in (True, "true"):
        raise LoginRefused(Refusal.MALFORMED, "the issuer has not verified the token's email address")
    identity = Identity(kind=IdentityKind.OIDC_USER, name=name, groups=tuple(_strings(claims.get(issuer.groups_claim))))
    return _require_valid(claims, identity, issuer.audience or audience, now)


def _require_valid(claims: Mapping[str, Any], identity: Identity, audience: str, now: float) -> Identity:
    require_audience(_strings(claims.get("aud")), audience, identity)
    try:
        issued, expires, begins = (float(at) for at in (claims["iat"], claims["exp"], claims.get("nbf", claims["iat"])))
    except KeyError, TypeError, ValueError, OverflowError:
        raise LoginRefused(Refusal.MALFORMED, "the token lacks the times iat and exp", identity) from None
    # Entra, Google and Okta issue tokens of an hour. A ServiceAccount's lifetime can be set, and a longer one is
    # refused outright: the kubelet would leave it in place long after it has stopped working
    if identity.kind is IdentityKind.OIDC_USER and expires > issued + LIFETIME_S:
        if issued + LIFETIME_S <= now < expires:
            message = f"the token was issued more than {LIFETIME_S} s ago: get a new one for each connection"
            raise LoginRefused(Refusal.LONG_LIVED, message, identity)
        expires = issued + LIFETIME_S
    require_current(issued, expires, now=now, identity=identity)
    require_current(max(issued, begins), expires, now=now, identity=identity)
    return identity


def _strings(claim: object) -> list[str]:
    """Return a claim that may be one string or a list of them."""
    return [each for each in (claim if isinstance(claim, list) else [claim]) if isinstance(each, str)]
