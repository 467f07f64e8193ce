"""Issues the tokens of ServiceAccounts (TokenRequest), and publishes the key that verifies them, as Kubernetes does.

The key lives in memory, so a restart of local mode rotates it. The API server itself accepts no such token.
"""

import secrets
import time
from datetime import UTC, datetime
from functools import cached_property
from typing import Final

from cryptography.hazmat.primitives.asymmetric import ec

from borealis_local.errors import Cause, bad_request, invalid
from borealis_local.server.writes import Object

ISSUER: Final = "https://kubernetes.default.svc.cluster.local"
DISCOVERY_PATH: Final = "/.well-known/openid-configuration"
KEYS_PATH: Final = "/openid/v1/jwks"
KEYS_TYPE: Final = "application/jwk-set+json"
ALGORITHM: Final = "ES256"
GROUP: Final = "authentication.k8s.io"
DEFAULT_S: Final = 3600
SHORTEST_S: Final = 600
LONGEST_S: Final = 1 << 32
DISCOVERY: Final = {
    "issuer": ISSUER,
    "jwks_uri": ISSUER + KEYS_PATH,
    "response_types_supported": ["id_token"],
    "subject_types_supported": ["public"],
    "id_token_signing_alg_values_supported": [ALGORITHM],
}


class TokenIssuer:
    """Signs ServiceAccount tokens with one key. PyJWT is imported lazily, since most runs never need it."""

    def __init__(self) -> None:
        self._key_id = secrets.token_urlsafe(16)

    @cached_property
    def _key(self) -> ec.EllipticCurvePrivateKey:
        return ec.generate_private_key(ec.SECP256R1())

    def key_set(self) -> Object:
        """Return the JWKS."""
        from jwt.algorithms import ECAlgorithm

        public = ECAlgorithm.to_jwk(self._key.public_key(), as_dict=True)
        return {"keys": [{**public, "use": "sig", "alg": ALGORITHM, "kid": self._key_id}]}

    def answer_request(self, account: Object, request: Object) -> Object:
        """Issue a token for a ServiceAccount, and return the TokenRequest with the token in its status.

        Raise ApiError if the request is invalid.
        """
        import jwt

        name = account["metadata"]["name"]
        namespace = account["metadata"]["namespace"]
        now = int(time.time())
        audiences, seconds = _parse_spec(request, name)
        claims = {
            "iss": ISSUER,
            "sub": f"system:serviceaccount:{namespace}:{name}",
            "aud": audiences,
            "iat": now,
            "nbf": now,
            "exp": now + seconds,
            "kubernetes.io": {
                "namespace": namespace,
                "serviceaccount": {"name": name, "uid": account["metadata"]["uid"]},
            },
        }
        return {
            "apiVersion": f"{GROUP}/v1",
            "kind": "TokenRequest",
            "metadata": {"name": name, "namespace": namespace},
            "spec": {"audiences": audiences, "expirationSeconds": seconds},
            "status": {
                "token": jwt.encode(claims, jwt.Key.load(self._key, ALGORITHM), ALGORITHM, {"kid": self._key_id}),
                "expirationTimestamp": datetime.fromtimestamp(now + seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
            },
        }


def _parse_spec(request: Object, name: str) -> tuple[list[str], int]:
    """Return the audiences and the lifetime in seconds, with Kubernetes' defaults and bounds."""
    spec = request.get("spec") or {} if isinstance(request, dict) else None
    if not isinstance(spec, dict):
        raise bad_request("the body is not a TokenRequest")
    audiences = spec.get("audiences") or [ISSUER]
    seconds = spec.get("expirationSeconds", DEFAULT_S)
    if not isinstance(audiences, list) or not all(isinstance(a, str) for a in audiences) or type(seconds) is not int:
        raise bad_request("spec.audiences must be a list of strings, and spec.expirationSeconds a whole number")
    if spec.get("boundObjectRef"):
        raise bad_request("local mode binds no token to an object: leave out spec.boundObjectRef")
    if not SHORTEST_S <= seconds <= LONGEST_S:
        why = f"Invalid value: {seconds}: may not specify a duration less than 10 minutes, or above 2^32 seconds"
        cause = Cause(reason="FieldValueInvalid", message=why, field="spec.expirationSeconds")
        raise invalid(GROUP, "TokenRequest", name, [cause])
    return audiences, seconds
