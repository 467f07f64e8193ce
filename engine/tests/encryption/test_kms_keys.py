"""The three kinds of KMS key: a file, Vault's own server, and moto's server for AWS KMS."""

import json
import os
import re
import secrets
import threading
import time
from contextlib import contextmanager
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, HTTPServer

import hvac
import jwt
import pytest
from borealis_engine.contract.encryption import TOKEN_FILE, WrappedRing
from borealis_engine.testing.aws import AwsServer, run_aws_server
from borealis_engine.testing.vault import AS_IN_THE_GUIDE, POLICY, run_vault
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.kms.errors import KeyRefused, KmsUnreachable
from borealis_engine.volume.kms.wrapping import open_kms_key, unwrap_if_same, unwrap_ring, wrap_ring
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

JSON = "application/json"


@pytest.fixture
def mount(tmp_path):
    """Return a function that writes keys of the Secret, and returns a KMS key that reads it."""

    def write(key_id, **entries):
        for name, value in entries.items():
            (tmp_path / name).write_bytes(value if isinstance(value, bytes) else f"{value}\n".encode())
        return open_kms_key(key_id, tmp_path)

    return write


def wrap_checked(key):
    """Return a ring with two data keys, wrapped; what is stored of it opens again, and shows no key."""
    ring = KeyRing([os.urandom(32), os.urandom(32)])
    wrapped = WrappedRing.from_json(wrap_ring(key, ring).to_json())
    assert unwrap_ring(key, wrapped).data_keys == ring.data_keys
    assert (wrapped.kms_key_id, wrapped.key_ids) == (key.key_id, ring.key_ids)
    return wrapped


@contextmanager
def answering(answer):
    """Answer all requests with a status, a body and its type, as a KMS in trouble or a proxy would. Yield the URL."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            status, body, kind = answer
            self.send_response(status)
            self.send_header("Content-Type", kind)
            self.end_headers()
            self.wfile.write(body.encode())

        def log_message(self, *_):
            pass

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


# --- a Secret ---------------------------------------------------------------------------------------------------


def test_a_secret_keeps_opening_with_its_previous_key(mount):
    old = os.urandom(32)
    wrapped = wrap_checked(mount("secret://mine", key=old))
    with pytest.raises(KeyRefused, match=f"Secret 'mine' lacks the key .*{wrapped.version}"):
        unwrap_ring(mount("secret://mine", key=os.urandom(32)), wrapped)
    key = mount("secret://mine", **{"previous-2026": old})
    assert unwrap_ring(key, wrapped).key_ids == wrapped.key_ids
    assert wrap_checked(key).version != wrapped.version


@pytest.mark.parametrize(
    ("entries", "words"),
    [({}, "missing or empty"), ({"key": b"ab" * 32}, "has 64 bytes"), ({"other": b"x"}, "0 bytes")],
)
def test_an_unfit_secret_is_refused(mount, entries, words):
    with pytest.raises(KeyRefused, match=words):
        wrap_ring(mount("secret://mine", **entries), KeyRing.generate())


def test_a_damaged_ring_gives_no_keys(mount):
    key = mount("secret://mine", key=os.urandom(32))
    with pytest.raises(KeyRefused, match="damaged"):
        unwrap_ring(key, replace(wrap_checked(key), data_keys=wrap_checked(key).data_keys))


# --- Vault ------------------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def server():
    with run_vault() as server:
        yield server


@pytest.fixture
def vault(server):
    return server.root


@pytest.fixture
def transit(server, mount):
    """A new key of Vault, its name, and the token with the least rights by which it is used."""
    name = secrets.token_hex(4)
    settings = server.create_key(name)
    return mount(f"vault://transit/{name}", **settings), name, settings["VAULT_TOKEN"]


@pytest.mark.long
def test_vault_rotates_takes_a_version_away_and_gives_it_back(vault, transit):
    key, name, token = transit
    old = wrap_checked(key)
    vault.secrets.transit.rotate_key(name)
    new = wrap_checked(key)
    assert (old.version, new.version) == ("v1", "v2")
    vault.secrets.transit.update_key_configuration(name, min_decryption_version=2)
    with pytest.raises(KeyRefused, match="too old"):
        unwrap_ring(key, old)
    assert unwrap_ring(key, new).key_ids == new.key_ids
    vault.secrets.transit.update_key_configuration(name, min_decryption_version=1)
    assert unwrap_ring(key, old).key_ids == old.key_ids
    assert "last_renewal_time" in vault.auth.token.lookup(token)["data"]
    assert key.warning == ""


EXPIRING = {
    "plain": ({"period": None}, "maximum TTL"),
    "capped": ({"period": "2h", "explicit_max_ttl": "1h"}, r"reaches its maximum TTL at 20\d\d-"),
    "renewable": ({"period": None, "ttl": "1h"}, "has a maximum TTL"),
    "limited": ({"period": "1h", "explicit_max_ttl": "48h"}, "has a maximum TTL"),
    "not renewable": ({"period": None, "renewable": False}, r"cannot be renewed beyond 20\d\d-"),
    "child": ({"no_parent": False}, "revoked together with the token that created it"),
    "only the key's policy": ({"policies": ["key-only"]}, "may neither renew itself"),
}


@pytest.mark.long
@pytest.mark.parametrize(("changes", "words"), EXPIRING.values(), ids=EXPIRING)
def test_a_token_that_will_expire_is_announced_until_it_is_replaced(vault, transit, mount, changes, words):
    key, _, lasting = transit
    vault.sys.create_or_update_policy("key-only", 'path "transit/*" { capabilities = ["update"] }')
    token = vault.auth.token.create(**AS_IN_THE_GUIDE | changes)["auth"]["client_token"]
    mount(key.key_id, VAULT_TOKEN=token)
    wrap_checked(key)
    assert re.search(f"{words}.*vault token create -orphan -period", key.warning), key.warning
    assert token not in key.warning
    mount(key.key_id, VAULT_TOKEN=lasting)
    wrap_checked(key)
    assert key.warning == ""


@pytest.mark.long
def test_a_token_with_a_short_period_is_renewed_in_time(vault, transit, mount):
    key = transit[0]
    until = time.monotonic() + 5
    mount(key.key_id, VAULT_TOKEN=vault.auth.token.create(**AS_IN_THE_GUIDE | {"period": "4s"})["auth"]["client_token"])
    while time.monotonic() < until:
        wrap_checked(key)
        time.sleep(0.2)  # the interval of the checks


@pytest.mark.long
def test_vault_refuses_a_revoked_token_and_a_new_one_is_read(vault, transit, mount):
    key, _, token = transit
    wrapped = wrap_checked(key)
    vault.auth.token.revoke(token)
    with pytest.raises(KeyRefused, match="permission denied") as refusal:
        unwrap_ring(key, wrapped)
    assert token not in str(refusal.value)
    mount(key.key_id, VAULT_TOKEN=vault.token)
    assert unwrap_ring(key, wrapped).key_ids == wrapped.key_ids


@pytest.mark.long
@pytest.mark.parametrize("path", ["transit/mistyped", "mistyped/key"])
def test_vault_creates_no_key_for_a_wrong_name(vault, mount, path):
    with pytest.raises(KeyRefused, match=r"not found|no handler"):
        wrap_ring(mount(f"vault://{path}", VAULT_ADDR=vault.url, VAULT_TOKEN=vault.token), KeyRing.generate())
    with pytest.raises(hvac.exceptions.InvalidPath):
        vault.secrets.transit.read_key("mistyped")


@pytest.mark.long
def test_vault_logs_in_a_service_account_and_a_failed_login_is_no_verdict(vault, mount):
    """Vault's JWT method takes the same request as its Kubernetes method, and needs no API server."""
    signer = ec.generate_private_key(ec.SECP256R1())
    public = signer.public_key().public_bytes(
        serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    vault.sys.enable_auth_method("jwt", path="kubernetes")
    vault.write_data("auth/kubernetes/config", data={"jwt_validation_pubkeys": [public.decode()]})
    role = {"role_type": "jwt", "bound_audiences": ["vault"], "user_claim": "sub", "token_policies": [POLICY]}
    vault.write_data("auth/kubernetes/role/shop", data=role)
    vault.secrets.transit.create_key("by-role")
    claims = {"sub": "system:serviceaccount:shop:db", "aud": "vault", "iat": int(time.time())}
    token = jwt.encode(claims, jwt.Key.load(signer, "ES256"), "ES256")
    wrapped = wrap_checked(
        mount("vault://transit/by-role", VAULT_ADDR=vault.url, VAULT_ROLE="shop", **{TOKEN_FILE: token})
    )
    with pytest.raises(KmsUnreachable, match=r"bind role 'other'.* token_reviewer_jwt"):
        unwrap_ring(mount("vault://transit/by-role", VAULT_ROLE="other"), wrapped)


@pytest.mark.parametrize(
    "answer",
    [
        (503, '{"errors": ["Vault is sealed"]}', JSON),
        (429, '{"errors": ["rate limit quota exceeded"]}', JSON),
        (404, "default backend", "text/plain"),
        (403, "<h1>blocked</h1>", "text/html"),
        (200, "<h1>welcome</h1>", "text/html"),
    ],
    ids=lambda answer: answer[1],
)
def test_a_sealed_vault_or_a_proxy_gives_no_verdict(mount, answer):
    with answering(answer) as url:
        key = mount("vault://transit/key", VAULT_ADDR=url, VAULT_TOKEN="any")
        with pytest.raises(KmsUnreachable, match="check VAULT_ADDR"):
            key.decrypt("vault:v1:x", "v1")
    with pytest.raises(KmsUnreachable, match="does not answer"):
        key.decrypt("vault:v1:x", "v1")


@pytest.mark.parametrize(
    ("entries", "words"),
    [
        ({}, "no VAULT_ADDR"),
        ({"VAULT_ADDR": "http://127.0.0.1:1"}, "add VAULT_TOKEN"),
        ({"VAULT_ADDR": "http://127.0.0.1:1", "VAULT_TOKEN": "two\nlines"}, "VAULT_TOKEN in the kmsSecret is not one"),
    ],
)
def test_unfit_settings_of_vault_are_named(mount, entries, words):
    with pytest.raises(KmsUnreachable, match=words):
        mount("vault://transit/key", **entries).generate()


# --- AWS KMS ----------------------------------------------------------------------------------------------------


@pytest.fixture
def aws():
    with run_aws_server() as server:
        yield server


@pytest.mark.long
def test_aws_disables_a_key_and_points_its_alias_to_another(aws, mount):
    kms = aws.client("kms")
    old, new = (kms.create_key()["KeyMetadata"]["Arn"] for _ in range(2))
    key = mount("alias/shop", **aws.settings)
    with pytest.raises(KeyRefused, match="name a key of this account"):
        key.generate()
    kms.create_alias(AliasName="alias/shop", TargetKeyId=old.rpartition("/")[2])
    wrapped = wrap_checked(key)
    kms.disable_key(KeyId=old)
    with pytest.raises(KeyRefused, match="enable the key"):
        unwrap_ring(key, wrapped)
    kms.enable_key(KeyId=old)
    kms.update_alias(AliasName="alias/shop", TargetKeyId=new.rpartition("/")[2])
    assert unwrap_ring(key, wrapped).key_ids == wrapped.key_ids
    assert [each.version.split()[0] for each in (wrapped, wrap_checked(key))] == [old, new]
    with pytest.raises(KeyRefused):
        unwrap_ring(mount(new), wrapped)


@pytest.mark.long
def test_aws_tells_which_names_mean_the_same_key(aws, mount):
    """moto cannot decrypt under a multi-Region key, so no replica is among the names."""
    kms = aws.client("kms")
    primary, other = (kms.create_key()["KeyMetadata"] for _ in range(2))
    for alias, target in (("alias/same", primary), ("alias/other", other)):
        kms.create_alias(AliasName=alias, TargetKeyId=target["KeyId"])
    wrapped = wrap_checked(mount(primary["Arn"], **aws.settings))
    for name in (primary["Arn"], primary["KeyId"], "alias/same"):
        assert unwrap_if_same(mount(name), wrapped).key_ids == wrapped.key_ids, name
    assert [unwrap_if_same(mount(name), wrapped) for name in (other["Arn"], "alias/other")] == [None, None]


def test_the_remedy_for_a_cloud_identity_names_the_pods_and_no_secret(monkeypatch):
    with answering((400, json.dumps({"__type": "AccessDeniedException"}), JSON)) as url:
        for name, value in AwsServer(url).settings.items():
            monkeypatch.setenv(name, value)
        with pytest.raises(KeyRefused, match="delete any pod that is older than the binding") as refused:
            open_kms_key("alias/shop", None).generate()
    with pytest.raises(KmsUnreachable, match="delete any pod that is older than the binding") as unreachable:
        open_kms_key("alias/shop", None).generate()
    assert "kmsSecret" not in f"{refused.value} {unreachable.value}"


def test_only_a_verdict_of_aws_is_a_refusal(mount):
    answer = []
    with answering(answer) as url:
        key = mount("alias/shop", **AwsServer(url).settings)
        for status, code, error in (
            (400, "DisabledException", KeyRefused),
            (400, "AccessDeniedException", KeyRefused),
            (400, "ThrottlingException", KmsUnreachable),
            (400, "InvalidSignatureException", KmsUnreachable),
            (500, "KMSInternalException", KmsUnreachable),
            (200, "NoKms", KmsUnreachable),
        ):
            answer[:] = status, json.dumps({"__type": code}), JSON
            with pytest.raises(error):
                key.generate()
    with pytest.raises(KmsUnreachable, match="cannot be asked"):
        key.generate()
