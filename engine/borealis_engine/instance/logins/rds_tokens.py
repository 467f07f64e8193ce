"""Checks the token that AWS's SDKs make for RDS (`generate_db_auth_token`): a URL that is signed by Signature V4.

Verifying such a signature requires the secret key, and AWS STS does not verify signatures for the service `rds-db`. So
the user supplies the access keys in a Secret. They need not be real AWS keys.
"""

import hmac
from collections.abc import Mapping
from typing import Final
from urllib.parse import parse_qsl, urlsplit

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from borealis_engine.contract.logins import IdentityKind, LoginPolicy
from borealis_engine.instance.logins.attempts import Identity, LoginRefused, Refusal, require_current
from borealis_engine.instance.logins.sts import parse_signing_time

SIGNATURE: Final = "X-Amz-Signature"
SERVICE: Final = "rds-db"


def identify_access_key(token: str, role: str, policy: LoginPolicy, *, now: float) -> Identity:
    """Return the identity of the access key that has signed an RDS authentication token.

    Raise LoginRefused unless the token is valid at the time `now` for this cluster and the SQL role `role`.
    """
    try:
        url = urlsplit(f"https://{token}")
        query = dict(parse_qsl(url.query, strict_parsing=True, max_num_fields=16))
        key_id, _, region, _, _ = query["X-Amz-Credential"].split("/")
        signed_at = parse_signing_time(query["X-Amz-Date"])
        seconds = float(query["X-Amz-Expires"])
        given = query.pop(SIGNATURE)
        secret = policy.access_keys.get(key_id)
        good = secret and hmac.compare_digest(_sign(url.netloc, query, key_id, secret, region).encode(), given.encode())
    except KeyError, ValueError:
        raise LoginRefused(Refusal.MALFORMED, "the token is not a signed URL for RDS") from None
    if not good:
        raise LoginRefused(Refusal.WRONG_SIGNATURE, "no access key of a mapping has signed the token")
    identity = Identity(kind=IdentityKind.ACCESS_KEY, name=key_id)
    if url.hostname not in policy.hosts:
        message = f"the token is signed for another host than {', '.join(policy.hosts)}: see spec.iam.hostnames"
        raise LoginRefused(Refusal.WRONG_CLUSTER, message, identity)
    if (query.get("Action"), query.get("DBUser")) != ("connect", role):
        raise LoginRefused(Refusal.WRONG_ROLE, "the token is signed for another role", identity)
    require_current(signed_at, signed_at + seconds, now=now, identity=identity)
    return identity


def _sign(endpoint: str, query: Mapping[str, str], key_id: str, secret: str, region: str) -> str:
    """Return the signature that an SDK gives to this query."""
    request = AWSRequest(method="GET", url=f"https://{endpoint}/", params=query)
    request.context["timestamp"] = query["X-Amz-Date"]
    signer = SigV4Auth(Credentials(key_id, secret), SERVICE, region)
    return str(signer.signature(signer.string_to_sign(request, signer.canonical_request(request)), request))
