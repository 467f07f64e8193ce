"""Creates authentication tokens for tests: signed JSON web tokens, with a fake OIDC issuer, and RDS IAM tokens."""

import json
import secrets
import ssl
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import cache
from typing import Any, Final

import botocore.session
import jwt
from aiohttp import web
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from borealis_engine.contract.logins import LIFETIME_S, KubernetesIssuer, default_audience

AUDIENCE: Final = default_audience("default", "demo")
KUBERNETES: Final = "https://kubernetes.default.svc.cluster.local"


class SigningKey:
    """A new private key for signing test tokens: RSA, as most issuers use, or EC, which is much faster to generate."""

    def __init__(self, algorithm: str = "ES256") -> None:
        self.id = secrets.token_hex(8)
        self._algorithm = algorithm
        is_rsa = algorithm == "RS256"
        self._key = rsa.generate_private_key(65537, 2048) if is_rsa else ec.generate_private_key(ec.SECP256R1())

    @property
    def key_set(self) -> str:
        """The JWKS with its public key."""
        public = jwt.get_algorithm_by_name(self._algorithm).to_jwk(self._key.public_key(), as_dict=True)
        return json.dumps({"keys": [{**public, "kid": self.id, "alg": self._algorithm, "use": "sig"}]})

    @property
    def as_kubernetes(self) -> KubernetesIssuer:
        """The issuer configuration that the operator would send if this were the API server's signing key."""
        return KubernetesIssuer(url=KUBERNETES, keys=self.key_set)

    def sign(self, *, age: float = 0, lifetime: float = LIFETIME_S, key_id: str = "", **claims: Any) -> str:
        """Return a token of ServiceAccount default/web that is `age` seconds old. A claim that is None is left out."""
        issued = int(time.time() - age)
        usual = {"iss": KUBERNETES, "sub": "system:serviceaccount:default:web", "aud": [AUDIENCE]}
        given = {**usual, "iat": issued, "exp": issued + lifetime, **claims}
        payload = {name: value for name, value in given.items() if value is not None}
        key = jwt.Key.load(self._key, self._algorithm)
        return jwt.encode(payload, key, self._algorithm, {"kid": key_id or self.id})


@dataclass(slots=True, kw_only=True)
class OidcServer:
    """A fake OIDC issuer on loopback. Tests change its fields to control its responses."""

    url: str = ""
    key: SigningKey = field(default_factory=SigningKey)
    discovery: dict[str, str] = field(default_factory=dict)  # replaces fields of the discovery document
    status: int = 200
    requests: int = 0

    async def answer(self, request: web.Request) -> web.Response:
        """Serve the discovery document and the keys."""
        self.requests += 1
        document = json.dumps({"issuer": self.url, "jwks_uri": f"{self.url}/keys", **self.discovery})
        return web.Response(text=self.key.key_set if request.path == "/keys" else document, status=self.status)


@asynccontextmanager
async def run_oidc_server(tls: ssl.SSLContext | None = None) -> AsyncIterator[OidcServer]:
    """Run a fake OpenID Connect token issuer on loopback while the context is active."""
    issuer = OidcServer()
    app = web.Application()
    app.add_routes([web.get(path, issuer.answer) for path in ("/.well-known/openid-configuration", "/keys")])
    runner = web.AppRunner(app, access_log=None, shutdown_timeout=0.2)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
        issuer.url = f"{'https' if tls else 'http'}://127.0.0.1:{runner.addresses[0][1]}"
        yield issuer
    finally:
        await runner.cleanup()


def make_rds_token(key_id: str, secret: str, host: str, role: str) -> str:
    """Return an RDS IAM authentication token, which the AWS SDK's `generate_db_auth_token` computes offline."""
    return str(_rds_client(key_id, secret).generate_db_auth_token(DBHostname=host, Port=5432, DBUsername=role))


@cache
def _rds_client(key_id: str, secret: str) -> Any:
    keys = {"aws_access_key_id": key_id, "aws_secret_access_key": secret}
    return _session().create_client("rds", "eu-west-1", endpoint_url="http://127.0.0.1:9", **keys)


_session: Final = cache(botocore.session.Session)  # cached, because each session reloads the service models
