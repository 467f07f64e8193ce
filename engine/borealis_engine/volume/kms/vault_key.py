"""Supports KMS keys of the form `vault://MOUNT/KEY`, in the transit secrets engine of Vault or OpenBao.

Wrapping keys are generated with Vault's `datakey` endpoint. The `encrypt` endpoint is avoided, because it would create
a new transit key if the key's name was mistyped.
"""

import base64
import math
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import hvac
import requests
from hvac.exceptions import Forbidden, InvalidPath, InvalidRequest, VaultError
from requests.adapters import HTTPAdapter

from borealis_engine.contract.encryption import TOKEN_FILE, VAULT_SCHEME
from borealis_engine.service.trust import explain_rejection, make_client_context
from borealis_engine.volume.kms.errors import KeyRefused, KmsUnreachable
from borealis_engine.volume.kms.key import (
    CERTIFICATE,
    REMOTE_CHECK_S,
    REMOTE_GRACE_S,
    TIMEOUT_S,
    WrappingKey,
    read_settings,
)
from borealis_engine.volume.kms.vault_token import TokenRenewal


class VaultKey:
    """A `KmsKey` in Vault. It logs in by the Secret's VAULT_TOKEN, or by the pod's ServiceAccount as VAULT_ROLE."""

    check_s = REMOTE_CHECK_S
    grace_s = REMOTE_GRACE_S

    def __init__(self, key_id: str, folder: Path | None) -> None:
        self.key_id = key_id
        self._folder = folder
        self._mount, _, self._name = key_id.removeprefix(VAULT_SCHEME).rpartition("/")
        self._renewal = TokenRenewal()
        # From the last login by ServiceAccount
        self._login_token = ""
        self._login_until = -math.inf

    @property
    def warning(self) -> str:
        """Why the Secret's token will expire; empty if it will not, or if the pod logs in by its ServiceAccount."""
        return self._renewal.warning

    def generate(self) -> WrappingKey:
        """Generate a key for encrypting the volume's data keys. Return it both in plaintext and encrypted by Vault.

        The ciphertext begins with `vault:VERSION:`, which names the version of the transit key.
        """
        with self._transit() as transit:
            data = transit.generate_data_key(self._name, "plaintext", mount_point=self._mount)["data"]
            encrypted = data["ciphertext"]
            version = encrypted.removeprefix("vault:").partition(":")[0]
            return WrappingKey(plain=base64.b64decode(data["plaintext"]), encrypted=encrypted, version=version)

    def decrypt(self, encrypted: str, version: str) -> bytes:
        """Return the plain form of a wrapping key."""
        with self._transit() as transit:
            answer = transit.decrypt_data(self._name, encrypted, mount_point=self._mount)
            return base64.b64decode(answer["data"]["plaintext"])

    @contextmanager
    def _transit(self) -> Iterator[Any]:
        """Yield an authenticated client of Vault's transit engine, and translate the block's errors to KmsError."""
        settings = read_settings(self._folder)
        address = settings.get("VAULT_ADDR", "")
        if not address.startswith(("https://", "http://")):
            raise KmsUnreachable("the kmsSecret is missing, or has no VAULT_ADDR such as https://vault:8200: add that")
        remedy = f"see that Vault is unsealed, and check VAULT_ADDR and {CERTIFICATE} in the kmsSecret"
        try:
            with requests.Session() as session:
                session.verify = settings.get(CERTIFICATE, True)
                session.mount("https://", _LenientAdapter())
                namespace = settings.get("VAULT_NAMESPACE")
                client = hvac.Client(address, token="", timeout=TIMEOUT_S, session=session, namespace=namespace)
                self._authenticate(client, settings)
                yield client.secrets.transit
        except VaultError as error:
            self._login_until = -math.inf
            # The same statuses without Vault's list of errors come from a proxy
            if isinstance(error, InvalidRequest | Forbidden | InvalidPath) and error.errors is not None:
                raise KeyRefused(
                    f"Vault says {_quote(error)}: see that the key exists and is usable in all its versions, and give "
                    f"the kmsSecret a valid token that may update {self._mount}/datakey/plaintext/{self._name} and "
                    f"{self._mount}/decrypt/{self._name}"
                ) from error
            raise KmsUnreachable(f"{address} says {_quote(error)}: {remedy}") from error
        except (OSError, KeyError, TypeError, ValueError) as error:  # the errors of `requests` are OSErrors
            if reason := explain_rejection(error):
                raise KmsUnreachable(
                    f"the certificate of {address} is rejected ({reason}): put its CA into {CERTIFICATE} of the "
                    "kmsSecret, and one of its names into VAULT_ADDR"
                ) from error
            raise KmsUnreachable(f"{address} does not answer as Vault ({type(error).__name__}): {remedy}") from error

    def _authenticate(self, client: Any, settings: Mapping[str, str]) -> None:
        if token := settings.get("VAULT_TOKEN"):
            client.token = token
            self._renewal.renew_if_due(client)
            return
        now = time.monotonic()
        self._renewal = TokenRenewal()
        if now >= self._login_until:
            auth = _log_in(client, settings)
            self._login_token = auth["client_token"]
            self._login_until = now + auth["lease_duration"] / 2
        client.token = self._login_token


class _LenientAdapter(HTTPAdapter):
    """An HTTP adapter that verifies Vault's certificate with the TLS context from `make_client_context`.

    That context also accepts an intermediate CA as the trust anchor. The `requests` library loads the session's CA into
    it, or the public root certificates if the session has no CA.
    """

    def build_connection_pool_key_attributes(self, request: Any, verify: Any, cert: Any = None) -> Any:
        """Return the connection pool's options, with `ssl_context` set to Borealis's own TLS client context."""
        host, options = super().build_connection_pool_key_attributes(request, verify, cert)
        return host, {**options, "ssl_context": make_client_context(system_roots=False)}


def _log_in(client: Any, settings: Mapping[str, str]) -> Any:
    """Log in to Vault with the pod's ServiceAccount token, and return the `auth` object of the response.

    A failed login does not mean that the key is revoked: Vault also refuses it while the Kubernetes API does not
    answer.
    """
    role = settings.get("VAULT_ROLE")
    mount = settings.get("VAULT_AUTH_PATH", "kubernetes")
    if not role or TOKEN_FILE not in settings:
        raise KmsUnreachable("the kmsSecret gives no login: add VAULT_TOKEN, or on Kubernetes VAULT_ROLE")
    try:
        return client.auth.kubernetes.login(role, settings[TOKEN_FILE], mount_point=mount)["auth"]
    except VaultError as error:
        raise KmsUnreachable(
            f"the login at auth/{mount} fails with {_quote(error)}: bind role {role!r} to the ServiceAccount of the "
            "instances, with the audience vault, or correct VAULT_ROLE and VAULT_AUTH_PATH in the kmsSecret; a Vault "
            f"outside Kubernetes also needs token_reviewer_jwt in auth/{mount}/config"
        ) from error


def _quote(error: Any) -> str:
    """Return Vault's error messages on one line, or the exception's type if there are none."""
    return repr(" ".join(" ".join(error.errors or [type(error).__name__]).split())[:200])
