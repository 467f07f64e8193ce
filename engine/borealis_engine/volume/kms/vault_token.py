"""Renews the VAULT_TOKEN of a kmsSecret, and warns in advance if renewals cannot keep it valid.

Vault refuses an expired token in the same way as a revoked one. An expiry therefore looks like a revocation of the
encryption key, which stops the database.
"""

import math
import time
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any, Final

from hvac.exceptions import Forbidden, InvalidRequest

RENEW_S: Final = 300.0  # seconds between two renewals, at most
RETRY_S: Final = 60.0  # the same after a refusal
REMEDY: Final = (
    "the database stops when it expires: replace it with one from `vault token create -orphan -period=768h "
    "-policy=POLICY`, whose policy may update auth/token/renew-self and read auth/token/lookup-self; or use VAULT_ROLE"
)


class TokenRenewal:
    """Periodically renews the Vault token in a Secret. The user may replace that token at any time."""

    def __init__(self) -> None:
        self.warning = ""  # why the token will expire, with the remedy; empty if it will not
        self._token = ""
        self._due = -math.inf  # time of the next renewal, by the monotonic clock

    def renew_if_due(self, client: Any) -> None:
        """Renew the hvac client's token if that is due.

        If Vault refuses the renewal, no error is raised. Only an attempt to use the encryption key shows whether access
        to it has been revoked.
        """
        now = time.monotonic()
        if client.token == self._token and now < self._due:
            return
        renewal = _ask(client.auth.token.renew_self)
        facts = _ask(client.auth.token.lookup_self).get("data")
        problem = explain_expiry(facts, renewal)
        self.warning = f"VAULT_TOKEN in the kmsSecret {problem}, and {REMEDY}" if problem else ""
        left = renewal["auth"]["lease_duration"] if renewal else math.inf
        self._token = client.token
        self._due = now + min(RENEW_S if renewal and facts else RETRY_S, left / 3)


def explain_expiry(facts: Mapping[str, Any] | None, renewal: Mapping[str, Any]) -> str:
    """Return why a Vault token may expire despite renewals, or an empty string if it will not.

    `facts` is Vault's response to `lookup-self`, or None if Vault refused that request. `renewal` is its response to
    `renew-self`, or empty if Vault refused the renewal.
    """
    if facts is None:
        return "may not look up its own lifetime" if renewal else "may neither renew itself nor look up its lifetime"
    end = facts.get("expire_time")  # None for a token without a TTL
    until = f"{datetime.fromisoformat(end).astimezone(UTC):%Y-%m-%d %H:%M} UTC" if end else ""
    if until and not renewal:
        return f"cannot be renewed beyond {until}"
    if until and (facts.get("explicit_max_ttl") or not facts.get("period")):
        # Vault warns once the maximum TTL shortens a renewal. Until then it does not show that limit
        return f"reaches its maximum TTL at {until}" if renewal.get("warnings") else "has a maximum TTL"
    return "" if facts.get("orphan") else "is revoked together with the token that created it"


def _ask(request: Any) -> Mapping[str, Any]:
    try:
        return dict(request())
    except InvalidRequest, Forbidden:
        return {}
