"""Checks the token of an AWS identity: the signed headers of a GetCallerIdentity, which the agent sends on to STS.

Invariant: a token chooses neither the URL, nor the body, nor any header that is not listed here. It must have signed
the cluster's audience, so that one which was made for another service or cluster is of no use.
"""

import asyncio
import base64
import hashlib
import json
import re
from collections import OrderedDict
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Final

import aiohttp

from borealis_engine.contract.logins import (
    AWS_AUDIENCE_HEADER,
    AWS_BODY,
    AWS_CONTENT_TYPE,
    AWS_PREFIX,
    LIFETIME_S,
    IdentityKind,
)
from borealis_engine.instance.logins.attempts import Identity, LoginRefused, Refusal, require_audience, require_current
from borealis_engine.instance.logins.requests import ServerSilent, request

WAITING: Final = 32  # maximum concurrent requests to STS; any client that can connect can cause one
REMEMBERED: Final = 4096  # tokens whose answer is kept, because STS throttles
REMEDY: Final = "correct it or spec.iam.sts.region, and let the instances' pods reach it"
_DATE: Final = "x-amz-date"
_PASSED_ON: Final = ("authorization", _DATE, "x-amz-security-token", AWS_AUDIENCE_HEADER)
_AUTHORIZATION: Final = re.compile(
    r"AWS4-HMAC-SHA256 Credential=\w+/\d{8}/[-a-z0-9]+/sts/aws4_request, ?"
    r"SignedHeaders=([-a-z0-9;]+), ?Signature=[0-9a-f]{64}",
    re.ASCII,
)
_ARN: Final = re.compile(rb"<GetCallerIdentityResult>.*?<Arn>(arn:[-\w:/+=,.@]+)</Arn>", re.DOTALL)


def parse_signing_time(text: str) -> float:
    """Parse the X-Amz-Date of a signature into seconds since 1970. Raise ValueError if it is malformed."""
    return datetime.strptime(text, "%Y%m%dT%H%M%SZ").replace(tzinfo=UTC).timestamp()


def parse_headers(token: str, audience: str, *, now: float) -> Mapping[str, str]:
    """Extract the signed headers for STS from a token. Raise LoginRefused if it fails any local check."""
    try:
        given = json.loads(base64.urlsafe_b64decode(token.removeprefix(AWS_PREFIX) + "=="))
        headers = {name.lower(): value for name, value in given.items() if name.lower() in _PASSED_ON}
        plain = all(value.isascii() and value.isprintable() for value in headers.values())
        signature = _AUTHORIZATION.fullmatch(headers["authorization"])
        signed_at = parse_signing_time(headers[_DATE])
    except ValueError, LookupError, TypeError, AttributeError, RecursionError:
        raise LoginRefused(Refusal.MALFORMED, "the token has no signed headers of a request to STS") from None
    if not plain or not signature or not {_DATE, AWS_AUDIENCE_HEADER} <= set(signature[1].split(";")):
        raise LoginRefused(Refusal.MALFORMED, f"the token must sign {_DATE} and {AWS_AUDIENCE_HEADER} for STS")
    require_audience([headers.get(AWS_AUDIENCE_HEADER, "")], audience)
    require_current(signed_at, signed_at + LIFETIME_S, now=now)
    return {**headers, "content-type": AWS_CONTENT_TYPE}


class Sts:
    """Asks an AWS STS endpoint which identity has signed a login token.

    Concurrent logins with the same token share one request to STS.
    """

    def __init__(self, url: str, session: aiohttp.ClientSession) -> None:
        self.url = url
        self.fault: str | None = None  # why the last request had no answer; None if it had one, or there was none
        self._session = session
        self._known: OrderedDict[bytes, Identity] = OrderedDict()  # by the digest of the headers, oldest first
        self._waiting: dict[bytes, asyncio.Task[Identity | LoginRefused]] = {}  # likewise

    async def identify(self, headers: Mapping[str, str]) -> Identity:
        """Ask AWS STS which identity signed a login token's `headers`. Raise LoginRefused if STS confirms none."""
        digest = hashlib.sha256(json.dumps(headers, sort_keys=True).encode()).digest()
        if known := self._known.get(digest):
            return known
        if digest not in self._waiting:
            if len(self._waiting) >= WAITING:
                raise LoginRefused(Refusal.UNAVAILABLE, f"{WAITING} other logins wait for STS: try again")
            self._waiting[digest] = asyncio.create_task(self._ask(digest, headers))
        answer = await asyncio.shield(self._waiting[digest])
        if isinstance(answer, LoginRefused):
            raise answer
        return answer

    async def _ask(self, digest: bytes, headers: Mapping[str, str]) -> Identity | LoginRefused:
        """Call STS GetCallerIdentity with a token's signed headers, and return the identity or the refusal.

        A refusal is returned instead of raised, because this runs as a shared task whose waiters may all have left.
        """
        try:
            status, body = await request(self._session, self.url, body=AWS_BODY, headers=headers)
            found = _ARN.search(body) if status == 200 else None
            if not found and status != 403:
                raise ServerSilent(f"{self.url} names no identity, and answers with status {status}")
        except ServerSilent as error:
            self.fault = f"{error}; {REMEDY}"
            return LoginRefused(Refusal.UNAVAILABLE, str(error))
        finally:
            del self._waiting[digest]
        self.fault = None
        if not found:
            return LoginRefused(Refusal.WRONG_SIGNATURE, f"STS refuses the signature, which must be for {self.url}")
        identity = self._known[digest] = Identity(kind=IdentityKind.AWS, name=found[1].decode())
        if len(self._known) > REMEMBERED:
            self._known.popitem(last=False)
        return identity
